package sample

import (
	"slices"
	"time"
)

// This file has the wait of a pipeline without a bound. The package comment states the rule.

const (
	// A pipeline waits for more checks for a twentieth of its run time, or for minWait if that is longer.
	waitDivisor = 20
	minWait     = 2 * time.Second
	// checkDeadline limits the wait for the minimum of checks. It is longer than minWait because a program often has
	// several short pipelines that end together, and the referee checks them one after another.
	checkDeadline = 10 * time.Second
	// A check that has begun is queued again after an interruption, and for each of its segments. After MaxQueueTime in
	// a queue, it no longer counts as a run in progress. The referee may be busy with the first checks of any number of
	// other pipelines, and no pipeline must have to wait for all of those.
	MaxQueueTime = time.Minute
)

// A waitClock measures how long the stages of a pipeline wait only for the referee.
type waitClock struct {
	active  bool          // the current stage is waiting
	began   time.Duration // valid if active is set
	earlier time.Duration // the sum of the waits that have ended

	running int // the runs that the referee has begun and not ended
	// left is the rest of checkDeadline at the time leftAt. It passes while a stage waits and no run is in progress.
	// All stages and draws share it, so that a pipeline which the referee cannot check spends it only once.
	left, leftAt time.Duration
}

// leftBy returns the time that the referee still has to begin a run.
func (w *waitClock) leftBy(now time.Duration) time.Duration {
	if w.active && w.running == 0 {
		return w.left - (now - w.leftAt)
	}
	return w.left
}

// advance MUST precede each change of active or running. It leaves at least minWait, so that the referee can begin
// the first check of a new draw, or repeat a failed one, even if the deadline has been used up.
func (w *waitClock) advance(now time.Duration) {
	w.left = max(w.leftBy(now), minWait)
	w.leftAt = now
}

func (w *waitClock) begin(now time.Duration) {
	if !w.active {
		w.advance(now)
		w.active = true
		w.began = now
	}
}

func (w *waitClock) end(now time.Duration) {
	if w.active {
		w.advance(now)
		w.active = false
		w.earlier += now - w.began
	}
}

// runTime returns the time that the pipeline would have taken so far without waiting for the referee.
func (w *waitClock) runTime(now time.Duration) time.Duration {
	if w.active {
		now = w.began
	}
	return now - w.earlier
}

// RunBegins reports that the referee has begun to compute a chunk. RunEnds MUST follow.
func (p *Planner) RunBegins(now time.Duration) {
	p.wait.advance(now)
	p.wait.running++
}

// RunEnds reports that the run has ended, or has been queued for MaxQueueTime. If the referee interrupts a check that
// has First set, the caller should repeat it before it reports the end.
func (p *Planner) RunEnds(now time.Duration) {
	p.wait.advance(now)
	p.wait.running--
}

// outOfTime reports whether the stage has waited for the referee as long as it may.
func (p *Planner) outOfTime(now time.Duration) bool {
	if !p.wait.active || p.view.Bound > 0 || now-p.wait.began < p.timeLimit(now) {
		return false
	}
	return p.view.Run.current().void || p.order == nil || !p.awaitsMinimum(now)
}

// timeLimit returns the current stage's share of the pipeline's wait.
func (p *Planner) timeLimit(now time.Duration) time.Duration {
	limit := max(minWait, p.wait.runTime(now)/waitDivisor)
	switch {
	case len(p.view.Run.distrusted) == 0:
		limit -= p.wait.earlier
	case !p.view.Run.current().void: // After a catch, each draw has a time of its own, and a valid one gets more.
		limit *= 2
	}
	if p.view.LaterStages > 0 {
		limit /= 2
	}
	return limit
}

// awaitsMinimum reports whether the sample lacks a check for which the stage waits beyond its time limit. That limit
// follows from the run time, which liars can make as short as they like.
func (p *Planner) awaitsMinimum(now time.Duration) bool {
	switch {
	case p.order.done < p.view.Run.current().wanted: // See Run.KeepSize.
		return true
	case p.lacksCheck(p.order.lowest.chunk) && (p.wait.running > 0 || p.wait.leftBy(now) > 0 || p.view.Run.current().deferred):
		return true
	}
	// The first check can use up the time limit even if the chunk is tiny, because the referee loads the module or waits
	// for a CPU. In a longer run, the second check might take as long again as the run, so it is not awaited.
	return now < checkDeadline && p.lacksCheck(p.order.second.chunk) && Bound(p.view.Chunks, 1, p.order.draw) > WeakestBound
}

// lacksCheck reports whether a chunk of the current stage has no check yet, but can get one.
func (p *Planner) lacksCheck(chunk uint32) bool {
	at := ref{Stage: p.stage(), Chunk: chunk}
	c := p.chunk(at)
	isChunk := func(f finishedCheck) bool { return f.stage == at.Stage && f.result.Chunk == chunk }
	return p.view.Run.current().covers(c) && !c.Checked && p.failures[at] < maxFailures && !slices.ContainsFunc(p.finished, isChunk)
}
