package sample

import (
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxEarlyBytes limits the outputs that a planner keeps for chunks without an outcome. An output is needed only to
// correct a wrong one, and without it the referee computes that chunk again.
const maxEarlyBytes = 32 << 20

// maxEarlyResults limits their number, which would otherwise grow while a pipeline waits for workers.
const maxEarlyResults = 10_000

// An Early is the referee's result for a chunk that had no outcome yet. It waits in the planner's memory,
// and becomes a check when the outcome arrives.
type Early struct {
	Spec   *eventv1.JobSpec
	Ruling *eventv1.RecordReferee
	Store  func() error // see Answer.Store; nil if the output was dropped
}

// Decides reports whether the result is also that of a job, which may be an edited one or a reused one with other limits.
func (e *Early) Decides(job *eventv1.JobSpec, verdict *eventv1.TaskVerified) bool {
	work := func(s *eventv1.JobSpec) *eventv1.JobSpec {
		return &eventv1.JobSpec{Module: s.GetModule(), Shared: s.GetShared(), Input: s.GetInput()}
	}
	sameLimits := e.Spec.FuelLimit == job.GetFuelLimit() && proto.Equal(e.Spec.Output, job.GetOutput())
	return proto.Equal(work(e.Spec), work(job)) && (sameLimits || e.Confirms(verdict) && e.Ruling.Fuel <= job.FuelLimit)
}

// Confirms reports whether the result equals a verdict, which may be nil.
func (e *Early) Confirms(verdict *eventv1.TaskVerified) bool {
	r := e.Ruling
	return verdict != nil && r.Status == eventv1.ResultStatus_RESULT_STATUS_OK && r.Misfit == 0 &&
		r.Fuel == verdict.Fuel && proto.Equal(r.Output, verdict.Output)
}

func (e *Early) size() uint64 {
	if e == nil || e.Store == nil {
		return 0
	}
	return e.Ruling.GetOutput().GetSize()
}

// earlyResults holds those of a pipeline. No stage can close while there are any, because they may refute an outcome.
type earlyResults struct {
	byChunk map[ref]*Early
	bytes   uint64
	ready   queue[ref] // chunks that may have an outcome by now
}

func newEarlyResults() earlyResults { return earlyResults{byChunk: map[ref]*Early{}} }

func (e *earlyResults) remove(at ref) {
	e.bytes -= e.byChunk[at].size()
	delete(e.byChunk, at)
}

// note follows a change of a chunk.
func (e *earlyResults) note(at ref, c chunkstate.Record) {
	switch {
	case e.byChunk[at] == nil:
	case c.Checked:
		e.remove(at)
	case c.Settled:
		e.ready.push(at)
	}
}

// Hold reports the result of a check that had Submission set.
func (p *Planner) Hold(c Check, result Early) {
	if c.Submission.Resumption == p.view.Resumptions {
		if p.early.bytes+result.size() > maxEarlyBytes {
			result.Store = nil
		}
		p.early.byChunk[c.Ref] = &result
		p.early.bytes += result.size()
	}
	p.turn = !p.turn
	p.release(c.Ref)
}

// NextEarly is like [Planner.Next] for the checks whose results the referee already has.
func (p *Planner) NextEarly() (check Check, ok bool) {
	at, ok := p.early.ready.first(func(at ref) bool { return p.early.byChunk[at] != nil && p.chunk(at).Settled && !p.busy[at] })
	if !ok {
		return check, false
	}
	return p.begin(at), true
}
