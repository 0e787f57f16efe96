package operator

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A sampleView is the part of a pipelineView that follows the referee's checks.
type sampleView struct {
	spec   *eventv1.SampleSpec // nil if the pipeline has no sample
	stages []stageChecks
	voters map[chunkstate.Voter]bool // all workers on which an outcome has rested
	closed *eventv1.SampleReport     // the report of the last SampleClosed

	caught, recomputed, wrong uint32 // see SampleReport
	late                      int    // the number of corrections since the pipeline completed
	// lied says that the sample has exposed a worker, so that further corrections are likely.
	lied bool
	cost sample.Cost // the last result of estimate
	mark cachedMark  // the last result of pipelineDescriber.suspects
}

// stageChecks is the progress of one stage's checks.
type stageChecks struct {
	outputs, checked uint32
	recomputing      map[uint32]bool // the chunks that wait for a new job, because one of their workers was caught
}

func (s *sampleView) stage(n uint32) *stageChecks {
	for len(s.stages) <= int(n) {
		s.stages = append(s.stages, stageChecks{recomputing: map[uint32]bool{}})
	}
	return &s.stages[n]
}

// apply folds the part of a fact that concerns no single chunk.
func (s *sampleView) apply(f events.Fact) {
	switch f := f.(type) {
	case *eventv1.PipelineSubmitted:
		s.spec = f.Spec.GetSample()
	case *eventv1.WorkersDistrusted:
		s.caught += uint32(len(f.Workers))
		s.lied = true
	case *eventv1.PipelineRewound:
		s.stages = s.stages[:min(len(s.stages), int(f.Stage)+1)]
		s.lied = true
	case *eventv1.PipelineResumed: // The recomputations were cancelled when the pipeline stopped.
		for _, c := range s.stages {
			clear(c.recomputing)
		}
	case *eventv1.SampleClosed:
		s.closed = f.Report
		s.late = 0 // The report of a recheck includes them.
	}
}

// change follows a change that the rest of v has already applied.
func (s *sampleView) change(c chunkstate.Change, v *pipelineView) {
	stage := s.stage(c.Stage)
	stage.outputs = v.at(c.Stage).counts.Verified()
	delete(stage.recomputing, c.Chunk)
	if c.Kind == chunkstate.Recomputing {
		stage.recomputing[c.Chunk] = true
		s.recomputed++
	}
	for voter := range chunkstate.Voters(c.Outcome.GetVoters()).All() {
		s.voters[voter] = true
	}
	if c.ChecksOutput() {
		stage.checked++
	}
	if c.Outcome.GetCorrected() {
		s.wrong++
		s.lied = s.lied || c.Outcome.Checked // The correction can arrive before its workers are distrusted.
		if v.p.State == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED {
			s.late++
		}
	}
}

// recomputing reports whether a chunk of any stage is being computed again.
func (s *sampleView) recomputing() bool {
	return slices.ContainsFunc(s.stages, func(c stageChecks) bool { return len(c.recomputing) > 0 })
}

// progress returns the counts so far, without a bound. It is nil if the pipeline has no sample.
func (s *sampleView) progress() *eventv1.SampleReport {
	if s.spec == nil {
		return nil
	}
	r := &eventv1.SampleReport{
		CaughtWorkers:      s.caught,
		Recomputed:         s.recomputed,
		Wrong:              s.wrong,
		MaxWrongPerMillion: sample.Unbounded,
	}
	for _, c := range s.stages {
		r.Chunks += c.outputs
		r.Checked += min(c.checked, c.outputs) // The referee also checks failures.
	}
	return r
}

// describe sets the fields of p that say how well it was checked.
func (s *sampleView) describe(p *operatorv1.Pipeline, spec *eventv1.PipelineSpec) {
	p.RequestedMaxWrongPerMillion = s.spec.GetMaxWrongPerMillion()
	switch p.State {
	case operatorv1.PipelineState_PIPELINE_STATE_RUNNING:
		p.Sample = s.progress()
	case operatorv1.PipelineState_PIPELINE_STATE_COMPLETED:
		p.Statement = sample.StatementFor(spec, s.closed)
		if s.late > 0 {
			p.Statement += fmt.Sprintf("; after completion, replaced %s, which earlier downloads still have",
				phrase.Count(s.late, "wrong result"))
		}
		if s.closed != nil {
			p.Sample = proto.CloneOf(s.closed)
			p.Sample.Wrong += uint32(s.late)
		}
	default:
		p.Sample = s.progress()
		p.Statement = sample.Unfinished(p.Sample)
	}
}

// estimate returns the checks that the pipeline's bound needs. A watch calls it often, so it keeps the result.
func (v *pipelineView) estimate() sample.Cost {
	cost := &v.sample.cost
	if cost.Chunks > 0 || cost.Checks > 0 && v.p.MoreChunks {
		return *cost
	}
	chunks := uint32(pipeline.MaxStageChunks)
	if !v.p.MoreChunks {
		for _, part := range v.input {
			cost.Chunks += part.Chunks
		}
		chunks = cost.Chunks
	}
	cost.Stages = len(v.spec.Stages)
	cost.Checks = sample.Size(chunks, v.spec.Sample.MaxWrongPerMillion/uint32(cost.Stages), 1)
	return *cost
}
