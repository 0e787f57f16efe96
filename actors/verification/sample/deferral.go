package sample

import (
	"math"
	"time"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file has the estimate of a long first check, and the decision to defer it. The package comment states the rule.

const (
	// minDeferred is the least remaining time of a check that is deferred.
	minDeferred = 2 * time.Hour
	// estimateInterval is the time between two estimates that a pipeline records.
	estimateInterval = time.Hour
	// A speed is measured over at least minPaceSpan. Progress counts for one to two times paceWindow, because the
	// speed changes with the machine's load, and drops when a check may no longer exceed the budget.
	minPaceSpan = time.Minute
	paceWindow  = 30 * time.Minute
	// maxEstimate keeps the estimate of a check that hardly advances within the range of its types.
	maxEstimate = 10 * 365 * 24 * time.Hour
)

// Progress says how far the referee has computed a chunk.
type Progress struct {
	Fuel    uint64 // used since the chunk's input
	Differs bool   // the workers' result is already known to be wrong
}

// A reading is the fuel that a check had used at some time.
type reading struct {
	fuel uint64
	at   time.Duration
}

// A pace measures the speed of a check between from and last. middle replaces from once it is paceWindow old.
type pace struct{ from, middle, last reading }

func (p pace) with(r reading) pace {
	if r.at-p.middle.at >= paceWindow {
		p.from = p.middle
		p.middle = r
	}
	p.last = r
	return p
}

func (p pace) measured() bool { return p.last.at-p.from.at >= minPaceSpan && p.last.fuel > p.from.fuel }

// remaining returns the time that a measured check needs to reach the total fuel. It is negative if that is overdue.
func (p pace) remaining(total uint64, now time.Duration) time.Duration {
	perFuel := float64(p.last.at-p.from.at) / float64(p.last.fuel-p.from.fuel)
	rest := perFuel * float64(total-min(p.last.fuel, total))
	return time.Duration(min(rest, float64(maxEstimate))) - (now - p.last.at)
}

// Advance reports the progress of a running check. The measurement begins with the first report, so it does not include
// the time for which the check was queued or its module was compiled.
func (p *Planner) Advance(c Check, progress Progress, now time.Duration) {
	r := reading{fuel: progress.Fuel, at: now}
	old, known := p.paces[c.Ref]
	switch {
	case progress.Differs || !p.busy[c.Ref]:
		delete(p.paces, c.Ref)
	case !known || r.fuel < old.last.fuel: // The run has begun, or has begun again.
		p.paces[c.Ref] = pace{from: r, middle: r, last: r}
	default:
		p.paces[c.Ref] = old.with(r)
	}
}

// Deferrable returns the job of the chunk whose check [Planner.Deferral] would consider now, if there is one.
func (p *Planner) Deferrable(now time.Duration) (job string, ok bool) {
	v := &p.view
	if !p.wait.active || v.Bound > 0 || v.LaterStages > 0 || p.order == nil || v.Run.current().void || now < p.deferAt {
		return "", false
	}
	// Any finding that the pipeline does not have yet may refute an outcome.
	if len(p.early.byChunk) > 0 || len(p.finished) > 0 || len(p.suspects.pending) > 0 {
		return "", false
	}
	at := p.firstChunk()
	if !p.lacksCheck(at.Chunk) || !p.paces[at].measured() {
		return "", false
	}
	return v.IDs.Resolve(at.Stage, at.Chunk, p.chunk(at).Job), true
}

// Deferral returns the command that defers the first check or renews its estimate, or nil. total is the fuel that workers
// have used for the job that Deferrable has returned. The caller should report the latest catches first.
func (p *Planner) Deferral(job string, total uint64, now time.Duration) *eventv1.Command {
	if current, ok := p.Deferrable(now); !ok || current != job {
		return nil
	}
	remaining := p.paces[p.firstChunk()].remaining(total, now)
	if remaining <= 0 || remaining < minDeferred && p.deferAt == 0 {
		return nil
	}
	c := &eventv1.DeferCheck{Stage: p.stage(), Draw: p.order.draw, RemainingSeconds: uint32(math.Ceil(remaining.Seconds()))}
	return &eventv1.Command{Kind: &eventv1.Command_DeferCheck{DeferCheck: c}}
}

// Deferred reports that the pipeline has received the command of Deferral.
func (p *Planner) Deferred(now time.Duration) { p.deferAt = now + estimateInterval }

func (p *Planner) firstChunk() ref { return ref{Stage: p.stage(), Chunk: p.order.lowest.chunk} }
