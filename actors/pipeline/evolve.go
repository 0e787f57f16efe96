package pipeline

import (
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Evolve applies a fact to the state. It returns an error for facts of other entity types and for
// chunk numbers that are out of range.
func Evolve(s State, fact events.Fact) (State, error) {
	switch f := fact.(type) {
	case *eventv1.PipelineSubmitted:
		s.submittedUs = f.AtUs
		if s.sampled() {
			return s, fmt.Errorf("pipeline %s: %w: submitted twice", s.ID, events.ErrMalformed)
		}
		s.Spec = f.Spec
		s.position = position{stages: f.Spec.GetStages()}
		s.Window = Window
		s.MaxFailures = f.Spec.GetMaxFailures()
	case *eventv1.PipelineRestricted: // It only repeats the spec's pool.
	case *eventv1.StageStarted:
		if err := s.startChecks(f.Stage); err != nil {
			return s, err
		}
		s.Work = s.position.advance(f)
		s.Phase = Running
		s.Stage = f.Stage
		s.Manifest = f.Manifest
		s.InputDeadlineUs = f.InputDeadlineUs
		s.Results = Results{}
		s.Reopened = nil
		s.Settled = 0
		s.Parts = nil
		s.Chunks = 0
		s.Submitted = 0
		s.addPart(f.Manifest, f.Chunks)
		s.fillWindow()
	case *eventv1.ChunksAdded:
		return s.applyAdded(f)
	case *eventv1.WindowChanged:
		s.Window = min(f.Window, MaxWindow)
		s.fillWindow()
	case *eventv1.JobsSettled:
		return s.applySettled(f)
	case *eventv1.ChunksReopened:
		return s.applyReopened(f)
	case *eventv1.StageCompleted:
		s.Phase = Gathering
	case *eventv1.PipelineCompleted:
		s.Phase = Completed
		s.OutputBytes = f.OutputBytes
	case *eventv1.PipelineFailed:
		s.Phase = Failed
		s.Detail = f.Detail
		s.Tainted = f.Tainted
	case *eventv1.PipelineResumed:
		return s.applyResumed(f), nil
	case *eventv1.PipelineCancelled:
		s.Phase = Cancelled
		s.By = f.By
		s.Detail = f.Reason
	case *eventv1.ContentDeleted:
		s.Deleted = f
	case *eventv1.SampleDrawn, *eventv1.ChunksChecked, *eventv1.WorkersDistrusted, *eventv1.RecomputationStarted,
		*eventv1.RecomputationEnded, *eventv1.SampleClosed, *eventv1.PipelineRewound, *eventv1.CheckDeferred:
		return s.applySample(f)
	default:
		return s, fmt.Errorf("pipeline %s: %w: %s", s.ID, actors.ErrUnknownFact, events.TypeOf(fact))
	}
	return s, nil
}

// with returns the state after the facts.
func (s State) with(facts []events.Fact) (_ State, err error) {
	for _, fact := range facts {
		s, err = Evolve(s, fact)
		if err != nil {
			break
		}
	}
	return s, err
}

// applySettled records a batch of job outcomes.
func (s State) applySettled(f *eventv1.JobsSettled) (State, error) {
	for _, j := range f.Jobs {
		if j.GetChunk() >= MaxStageChunks || j.GetVerified() && !isBlob(j.Output) {
			return s, fmt.Errorf("pipeline %s: %w: chunk %d", s.ID, events.ErrMalformed, j.GetChunk())
		}
	}
	s.retried = nil
	s.corrections = s.corrections.with(f)
	s.changeChunks(f)
	s.fillWindow()
	return s, nil
}

// applyReopened removes the recorded outcomes of chunks whose jobs were requeued or replaced, and
// records the job that is now responsible for each.
func (s State) applyReopened(f *eventv1.ChunksReopened) (State, error) {
	for _, c := range f.Chunks {
		if c.GetChunk() >= MaxStageChunks || c.GetRound() == 0 || events.CheckEntityID(c.GetJob()) != nil {
			return s, fmt.Errorf("pipeline %s: %w: reopened chunk %d", s.ID, events.ErrMalformed, c.GetChunk())
		}
	}
	s.changeChunks(f)
	return s, nil
}
