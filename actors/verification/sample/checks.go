package sample

import (
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file has the planner's choice of what the referee computes.

const (
	// A sample without a bound has at most baseSize chunks for each of the referee's machines, and
	// sizePerSecond more for each second of the run. The referee's budget is usually the tighter limit.
	// This one keeps the records of the checks from slowing down a run of tiny chunks.
	baseSize      = 350
	sizePerSecond = 50
	// wholeSize is the number of chunks up to which a stage may be checked completely in any case.
	wholeSize = 600
	// growthAfterCatch multiplies that limit once one of the pipeline's workers has been caught.
	growthAfterCatch = 4
	// If the referee has to wait for a CPU, it may be taking time from workers on the same machine. After
	// freeCPU it then checks only one chunk in busyDivisor, which adds a twentieth to the work of two replicas.
	freeCPU     = 2 * time.Second
	busyDivisor = 10

	// recomputePatience is the time without progress after which the referee computes distrusted
	// chunks itself, because no other workers may be left.
	recomputePatience = 5 * time.Second
	// recordDelay is the time for which the results of checks are batched.
	recordDelay = time.Second
	// maxFailures is the number of failed runs after which the referee gives up on a chunk.
	maxFailures = 3
)

// A Check asks the referee to compute a chunk.
type Check struct {
	chunkstate.Ref
	// Jobs are the jobs whose verdicts the result confirms or refutes. They have the same computation,
	// and the first is the one on which the chunk's outcome rests.
	Jobs []string
	// Submission is set if the chunk has no outcome yet. Its job may not exist, and the result goes to [Planner.Hold].
	Submission *actors.SubmitChunks
	Early      *Early // the result of such a check, if there was one
	First      bool   // the chunk is the first of the draw
}

// Next returns the most urgent check, if there is one. The caller MUST pass it to Done, Hold, Postpone or Fail.
func (p *Planner) Next(now time.Duration) (check Check, ok bool) {
	if p.cfg.Referees == 0 || p.view.Run.Closed() || p.outOfTime(now) {
		return check, false
	}
	// The two kinds take turns, so that workers cannot displace the sample by making themselves suspects.
	at, ok := p.nextSuspect(now)
	if drawn, found := p.nextDrawn(now); found && (!ok || p.turn && !p.view.Run.current().void) {
		at = drawn
		ok = true
	}
	if !ok {
		return check, false
	}
	return p.begin(at), true
}

func (p *Planner) begin(at ref) Check {
	p.busy[at] = true
	c := p.chunk(at)
	ids := p.view.IDs
	check := Check{Ref: at, Early: p.early.byChunk[at]}
	check.First = p.order != nil && at.Chunk == p.order.lowest.chunk
	if !c.Settled {
		check.Submission = new(p.view.Submission(at.Chunk))
		check.Jobs = []string{ids.Submitted(p.view.Resumptions, at.Stage, at.Chunk)}
		return check
	}
	check.Jobs = []string{ids.Resolve(at.Stage, at.Chunk, c.Job)}
	if h := c.History(); h.Replaced {
		check.Jobs = append(check.Jobs, ids.Resolve(at.Stage, at.Chunk, h.Previous))
	}
	return check
}

// Done reports the referee's output, which is nil if the module fails. The check's jobs have recorded it.
func (p *Planner) Done(c Check, output *eventv1.BlobRef, now time.Duration) {
	if c.Early == nil {
		p.turn = !p.turn
	}
	p.early.remove(c.Ref)
	if p.order != nil {
		p.order.done++
	}
	for v := range p.chunk(c.Ref).History().Dissenters.All() {
		p.suspects.worker(v).disputes++
	}
	result := &eventv1.ChunkCheck{Chunk: c.Chunk, Job: c.Jobs[0], Output: output}
	p.finished = append(p.finished, finishedCheck{stage: c.Stage, result: result, due: now + recordDelay})
}

// Spend reports what a run has cost on the orchestrator's machine.
func (p *Planner) Spend(a Answer) {
	p.cpuUsed += a.Used
	p.cpuWait += a.Delayed
}

// Postpone returns a check that has not run.
func (p *Planner) Postpone(c Check) {
	for v := range p.chunk(c.Ref).Voters.All() {
		if p.view.Run.wrong > 0 && !p.suspects.worker(v).screened {
			p.suspects.unscreened.push(v)
		}
	}
	p.release(c.Ref)
}

// Fail returns a check whose run has failed. If that keeps happening, the sample ends at this chunk,
// and a pipeline that cannot do without the check fails.
func (p *Planner) Fail(c Check, why string) {
	at := c.Ref
	p.failures[at]++
	if p.failures[at] >= maxFailures {
		p.early.remove(at)
	}
	refuted := c.Early != nil // The chunk runs again only if that result differs.
	needed := p.view.Bound > 0 || refuted || p.suspects.distrusted[at] && !p.mayRecompute(at) && p.chunk(at).History().Next == ""
	if p.failures[at] >= maxFailures && needed {
		p.failed = fmt.Sprintf("the referee cannot compute chunk %d of stage %d: %.200q", c.Chunk, c.Stage, why)
	}
	p.release(at)
}

func (p *Planner) release(at ref) {
	delete(p.busy, at)
	delete(p.paces, at)
	p.enqueue(at)
}

// mayCheck reports whether a chunk that is not distrusted is worth a check.
func (p *Planner) mayCheck(at ref) bool {
	c := p.chunk(at)
	return p.view.Run.current().covers(c) && !c.Checked && !p.suspects.distrusted[at] && p.mayRun(at)
}

// mayCheckEarly reports whether a drawn chunk is computed before it has an outcome. A void draw only serves to catch
// workers, which checks of their present results do sooner. An edited job may have another input.
func (p *Planner) mayCheckEarly(at ref) bool {
	c := p.chunk(at)
	return !c.Settled && !c.Claimed() && !p.view.Run.current().void && p.failures[at] == 0 && p.mayRun(at) &&
		len(p.early.byChunk) < maxEarlyResults
}

func (p *Planner) mayRun(at ref) bool {
	return !p.busy[at] && p.early.byChunk[at] == nil && p.failures[at] < maxFailures
}

// nextSuspect returns a chunk that deserves a check outside the draw.
func (p *Planner) nextSuspect(now time.Duration) (at ref, ok bool) {
	s := &p.suspects
	if p.view.Complete && now-p.progressed >= recomputePatience {
		at, ok = s.forReferee.first(func(at ref) bool { return s.distrusted[at] && !p.busy[at] })
	}
	if !ok {
		at, ok = s.disputed.first(p.worthResolving)
	}
	if !ok {
		at, ok = s.omitted.first(func(at ref) bool { return p.chunk(at).Failed() && p.mayCheck(at) })
	}
	if !ok && p.view.Run.wrong > 0 {
		// After a lie, one check of each worker finds those that always lie far sooner than the draw would.
		s.unscreened.first(func(v voter) bool {
			at, ok = p.screening(v)
			return ok
		})
	}
	return at, ok
}

// worthResolving reports whether checking a disputed chunk can catch a worker, or lead to its quarantine.
func (p *Planner) worthResolving(at ref) bool {
	return p.mayCheck(at) && p.chunk(at).History().Dissenters.Any(func(v voter) bool {
		_, caught := p.caught[v]
		return !caught || p.suspects.worker(v).disputes+1 < p.cfg.WrongResults
	})
}

// screening chooses one result of a worker that has had no check.
func (p *Planner) screening(v voter) (chosen ref, ok bool) {
	w := p.suspects.worker(v)
	if w.screened {
		return chosen, false
	}
	key := KeyOf(p.cfg.Secret, p.cfg.Pipeline, 0) // No draw has this number.
	first := int(key.Rank(uint32(v)) % uint64(len(w.chunks)))
	for i := range w.chunks {
		at := w.chunks[(first+i)%len(w.chunks)]
		if p.busy[at] {
			return chosen, false
		}
		if p.mayCheck(at) {
			return at, true
		}
	}
	return chosen, false
}

// nextDrawn returns the first chunk of the sample that needs a check.
func (p *Planner) nextDrawn(now time.Duration) (ref, bool) {
	if p.order == nil || p.skipsVoidSample() {
		return ref{}, false
	}
	stage := p.stage()
	chunk, ok := p.order.first(p.lastRank(now), func(n uint32) bool {
		at := ref{Stage: stage, Chunk: n}
		return p.mayCheck(at) || p.mayCheckEarly(at)
	})
	return ref{Stage: stage, Chunk: chunk}, ok
}

// skipsVoidSample reports whether a stage with a bound gives up its void draw without checking the rest
// of the sample. It does so once, at its end, because the checks of suspects may find every liar.
func (p *Planner) skipsVoidSample() bool {
	return p.view.Bound > 0 && p.view.Complete && p.view.Run.current().void && !p.drawnAtEnd
}

// lastRank returns the highest rank in the sample that the planner aims for.
func (p *Planner) lastRank(now time.Duration) uint64 {
	v := &p.view
	s := v.Run.current()
	switch {
	case v.MoreChunks:
		// The sample of a longer stage is a smaller share of it, so many early checks would be wasted.
		return expectedRank(v.Chunks, wholeSize/6+v.Chunks/100)
	case v.Bound == 0:
		return expectedRank(v.Chunks, p.timedSize(now))
	case !p.wait.active:
		return expectedRank(v.Chunks, p.boundedSize(v.Chunks))
	}
	chunks, _ := s.covered()
	return p.order.nthRank(s, p.boundedSize(chunks))
}

func (p *Planner) timedSize(now time.Duration) uint32 {
	size := (baseSize + sizePerSecond*uint64(p.wait.runTime(now)/time.Second)) * uint64(p.cfg.Referees)
	if p.view.Chunks <= wholeSize {
		size = wholeSize
	}
	switch busy := p.cpuWait > p.cpuUsed/4; {
	case len(p.view.Run.distrusted) > 0:
		size *= growthAfterCatch
	case busy && p.cpuUsed > freeCPU && !p.wait.active && p.cfg.Referees == 1:
		size = min(size, uint64(p.view.Chunks/busyDivisor+1))
	}
	return uint32(min(max(size, uint64(p.view.Run.current().wanted)), uint64(p.view.Chunks)))
}

// A sizeCache holds the latest result of boundedSize.
type sizeCache struct{ chunks, draw, size uint32 }

func (p *Planner) boundedSize(chunks uint32) uint32 {
	if p.size.chunks != chunks || p.size.draw != p.order.draw {
		share := p.view.Run.Share(p.view.Bound, p.view.LaterStages)
		p.size = sizeCache{chunks: chunks, draw: p.order.draw, size: Size(chunks, share, p.order.draw)}
	}
	return p.size.size
}
