package pipeline

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// rewindState lets a pipeline with a sample return to a stage that has completed.
type rewindState struct {
	earlier []State // the state at the end of each earlier stage, without its records
	count   uint32
	// resumptions is the value of State.Resumptions after the latest rewind. A rewind changes the inputs of the
	// later stages, so a verdict that one of their chunks reused before it may belong to another input.
	resumptions uint32
	cancels     []actors.Effect // for the jobs of the stages that the latest rewind has discarded
}

// atStage returns the state whose fields describe a stage, which must have started.
func (s *State) atStage(stage uint32) *State {
	if stage == s.Stage {
		return s
	}
	return &s.rewind.earlier[stage]
}

// startChecks keeps the state of the stage that has ended, and begins the checks of the next one.
func (s *State) startChecks(stage uint32) error {
	switch {
	case !s.sampled():
		return nil
	case stage != s.checks.Stages():
		return fmt.Errorf("pipeline %s: %w: stage %d starts out of order", s.ID, events.ErrMalformed, stage)
	case stage > 0:
		ended := *s
		ended.checks = checks{}
		ended.Results = Results{}
		s.rewind.earlier = append(slices.Clip(s.rewind.earlier), ended)
	}
	s.checks.StartStage(s.Spec.Sample)
	return nil
}

func (s *State) rewindFact(stage uint32) events.Fact {
	at := s.atStage(stage)
	return &eventv1.PipelineRewound{
		Stage:    stage,
		Chunks:   at.Chunks,
		Stages:   stage + 1 + at.position.later(),
		Failures: at.Failures,
	}
}

// rewoundTo returns the state in which a completed stage waits for its sample again.
func (s State) rewoundTo(stage uint32) State {
	const reason = "an earlier stage of the pipeline had a wrong output"
	next := *s.atStage(stage)
	next.Phase = Running
	next.Window = s.Window
	next.MaxFailures = s.MaxFailures
	next.Resumptions = s.Resumptions + 1
	next.corrections = s.corrections
	next.position.stages = s.position.stages
	next.Results.table = s.checks.Chunks(stage)
	next.checks = s.checks
	next.checks.Reopen(stage)
	next.rewind = rewindState{
		earlier:     s.rewind.earlier[:stage],
		count:       s.rewind.count + 1,
		resumptions: next.Resumptions,
		cancels:     append(s.cancelStageJobs(reason), s.cancelJobs(s.checks.openJobs(stage+1), reason)...),
	}
	return next
}
