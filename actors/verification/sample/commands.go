package sample

import (
	"slices"
	"time"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file has the planner's commands for its pipeline.

const (
	// maxRecomputations is how often workers compute a chunk again before it is left to the referee.
	maxRecomputations = 3
	// maxBatch limits the chunks or workers in one command.
	maxBatch = 512
	// minRedrawGap is the least number of new outputs between two draws of a stage that is still running.
	minRedrawGap = 64
)

// Command returns the next command for the pipeline, or nil. The caller MUST observe its effect
// before it asks again. CloseSample is an exception: the caller should first report the latest
// catches, ask again, and send the command only if it is still returned.
func (p *Planner) Command(now time.Duration) *eventv1.Command {
	switch {
	case p.view.Run.Closed():
		return nil
	case p.mustRecord(now):
		return p.recordChecks()
	case p.failed != "":
		return failure(p.failed)
	case p.view.Bound > 0 && p.cfg.Referees == 0:
		return failure("the requested bound needs the referee, which has no CPU budget and no trusted workers")
	case len(p.suspects.pending) > 0:
		workers := slices.Clone(p.suspects.pending[:min(len(p.suspects.pending), maxBatch)])
		return &eventv1.Command{
			Kind: &eventv1.Command_DistrustWorkers{DistrustWorkers: &eventv1.DistrustWorkers{Workers: workers}},
		}
	}
	if c := p.recompute(); len(c.Chunks) > 0 {
		return &eventv1.Command{Kind: &eventv1.Command_RecomputeChunks{RecomputeChunks: c}}
	}
	s := p.view.Run.current()
	chunks, checked := s.covered()
	switch {
	case p.wait.active && p.cfg.Referees == 0:
		return p.close(nil)
	case p.wait.active && checked == chunks:
		return p.close(p.key())
	case p.needsDraw(now):
		return p.draw()
	case p.wait.active && !s.void && len(p.early.byChunk) == 0 && (p.outOfTime(now) || p.idle(now)):
		return p.close(p.key())
	}
	return nil
}

func failure(detail string) *eventv1.Command {
	return &eventv1.Command{Kind: &eventv1.Command_FailPipeline{FailPipeline: &eventv1.FailPipeline{Detail: detail}}}
}

// idle reports whether no check is running or wanted.
func (p *Planner) idle(now time.Duration) bool {
	_, drawn := p.nextDrawn(now)
	return len(p.busy) == len(p.finished) && !drawn && !p.hasSuspect(now)
}

func (p *Planner) hasSuspect(now time.Duration) bool {
	_, ok := p.nextSuspect(now)
	return ok
}

func (p *Planner) mustRecord(now time.Duration) bool {
	if len(p.finished) == 0 {
		return false
	}
	return len(p.finished) >= maxBatch || now >= p.finished[0].due || len(p.suspects.pending) > 0 ||
		p.view.Complete && (p.outOfTime(now) || p.idle(now))
}

func (p *Planner) recordChecks() *eventv1.Command {
	c := &eventv1.RecordChecks{Stage: p.finished[0].stage}
	var rest []finishedCheck
	for _, f := range p.finished {
		if f.stage != c.Stage || len(c.Checks) == maxBatch {
			rest = append(rest, f)
			continue
		}
		c.Checks = append(c.Checks, f.result)
		// The pipeline ignores the result if the chunk has another job by now, and it then needs another check.
		p.release(ref{Stage: f.stage, Chunk: f.result.Chunk})
	}
	p.finished = rest
	return &eventv1.Command{Kind: &eventv1.Command_RecordChecks{RecordChecks: c}}
}

func (p *Planner) mayRecompute(at ref) bool {
	h := p.chunk(at).History()
	return p.suspects.distrusted[at] && h.Next == "" && (h.Recomputations < maxRecomputations || p.cfg.Referees == 0)
}

// recompute takes distrusted chunks of one stage from their queue, as far as the window allows.
func (p *Planner) recompute() *eventv1.RecomputeChunks {
	space := int(p.view.Window)
	for _, s := range p.view.Run.stages {
		space -= int(s.Recomputing)
	}
	c := new(eventv1.RecomputeChunks)
	for len(c.Chunks) < min(space, maxBatch) {
		at, ok := p.suspects.forWorkers.first(p.mayRecompute)
		if !ok || len(c.Chunks) > 0 && at.Stage != c.Stage {
			break
		}
		p.suspects.forWorkers = p.suspects.forWorkers[1:]
		c.Stage = at.Stage
		c.Chunks = append(c.Chunks, at.Chunk)
	}
	return c
}

// needsDraw reports whether the stage lacks a valid draw, and it is time for one. Each draw has a
// smaller risk than the last and needs a larger sample, so a void one serves to catch workers for a while.
func (p *Planner) needsDraw(now time.Duration) bool {
	s := p.view.Run.current()
	switch {
	case p.cfg.Referees == 0:
		return false
	case p.order == nil:
		return true
	case !s.void:
		return false
	case p.wait.active && p.view.Bound > 0:
		return p.idle(now)
	case p.wait.active:
		return p.outOfTime(now) || !p.hasSuspect(now)
	}
	gap := p.drawnAt
	if p.view.Bound == 0 {
		gap /= 8 // Only the checks for the last draw count, and there is little time for them at the end.
	}
	return !p.view.Complete && s.Verified() >= p.drawnAt+gap+minRedrawGap && !p.hasSuspect(now)
}

// key returns the key of the stage's draw, or nil if the planner does not know it.
func (p *Planner) key() []byte {
	if p.order == nil {
		return nil
	}
	return slices.Clone(p.order.key[:])
}

func (p *Planner) draw() *eventv1.Command {
	c := &eventv1.DrawSample{Stage: p.stage(), Draw: p.view.Run.draws + 1, LastKey: p.key()}
	c.Commitment = KeyOf(p.cfg.Secret, p.cfg.Pipeline, c.Draw).Commitment()
	return &eventv1.Command{Kind: &eventv1.Command_DrawSample{DrawSample: c}}
}

func (p *Planner) close(key []byte) *eventv1.Command {
	return &eventv1.Command{
		Kind: &eventv1.Command_CloseSample{CloseSample: &eventv1.CloseSample{Stage: p.stage(), Key: key}},
	}
}
