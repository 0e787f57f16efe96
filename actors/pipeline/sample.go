package pipeline

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file has the commands with which a sample.Planner drives a pipeline. The planner acts on a
// state that may be out of date, so a command that no longer applies does nothing.

// sampled reports whether the referee checks a sample of the pipeline.
func (s *State) sampled() bool { return s.Spec.GetSample() != nil }

// SampleView returns the input of the pipeline's planner. ok is false if the pipeline has no sample
// or has ended. It is meant for the host, and is not offered to other programs.
func (s *State) SampleView() (v sample.View, ok bool) {
	if s.checks.Stages() == 0 || Done(*s) {
		return v, false
	}
	return sample.View{
		Run:         s.checks.Run,
		Bound:       s.Spec.Sample.MaxWrongPerMillion,
		Chunks:      s.Chunks,
		MoreChunks:  s.InputDeadlineUs != 0,
		Complete:    s.complete(),
		LaterStages: s.position.later(),
		Window:      s.Window,
		Resumptions: s.Resumptions,
		IDs:         s.jobIDs(),
		Submission:  s.submissions(),
	}, true
}

// submissions returns a function that gives the effect which would submit a chunk of the current stage.
func (s *State) submissions() func(chunk uint32) actors.SubmitChunks {
	stage := *s
	return func(chunk uint32) actors.SubmitChunks {
		return stage.submitChunks(nil, Range{From: chunk, To: chunk + 1}, false)[0].(actors.SubmitChunks)
	}
}

// Suspects returns the number of outcomes that depend on any of the workers and that the referee has not computed, and
// the workers that have such an outcome. A pipeline without a sample does not know its workers.
func (s *State) Suspects(workers [][]byte) (chunks uint32, involved [][]byte) {
	return s.checks.Suspects(workers)
}

// recheck makes a completed pipeline distrust workers. It then runs until it has replaced their outcomes and has a new sample.
func (s State) recheck(c *eventv1.ResumePipeline) (actors.Decision, error) {
	if s.Phase != Completed || !s.sampled() || s.Resumptions >= MaxResumptions || c.Template != nil {
		return actors.Decision{}, fmt.Errorf("%w: only a completed pipeline with a sample can be checked again", ErrNotResumable)
	}
	d, err := s.checks.decideDistrust(&eventv1.DistrustWorkers{Workers: c.Distrusted})
	if len(d.Facts) > 0 {
		d.Facts = slices.Insert(d.Facts, 0, events.Fact(&eventv1.PipelineResumed{By: c.By, MaxFailures: s.MaxFailures}))
	}
	return d, err
}

// decideSample handles the planner's commands.
func (s State) decideSample(cmd *eventv1.Command) (actors.Decision, error) {
	if s.checks.Stages() == 0 {
		return actors.Decision{}, malformed("the pipeline has no sample")
	}
	if s.Phase != Running {
		return actors.Decision{}, nil
	}
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_DrawSample:
		return s.checks.decideDraw(k.DrawSample, s.Stage)
	case *eventv1.Command_RecordChecks:
		return s.recordChecks(k.RecordChecks)
	case *eventv1.Command_DistrustWorkers:
		return s.checks.decideDistrust(k.DistrustWorkers)
	case *eventv1.Command_RecomputeChunks:
		return s.checks.decideRecompute(k.RecomputeChunks), nil
	case *eventv1.Command_DeferCheck:
		return s.deferCheck(k.DeferCheck), nil
	}
	return s.closeSample(cmd.GetCloseSample()), nil
}

// recordChecks handles the referee's results for chunks of the sample.
func (s *State) recordChecks(c *eventv1.RecordChecks) (actors.Decision, error) {
	r := s.newRevision(c.Stage)
	for _, check := range c.Checks {
		outcome := &eventv1.SettledJob{
			Chunk:    check.GetChunk(),
			Verified: check.GetOutput() != nil,
			Output:   check.GetOutput(),
			Checked:  true,
		}
		if !outcome.Verified {
			outcome.Reason = eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED
		}
		if err := checkSettled(outcome); err != nil {
			return actors.Decision{}, err
		}
		r.addFinding(check.GetJob(), outcome)
	}
	facts, _, err := r.decide()
	return actors.Decision{Facts: facts}, err
}

// deferCheck offers the outputs unchecked, if only a sample without a bound keeps the pipeline from completing.
func (s *State) deferCheck(c *eventv1.DeferCheck) actors.Decision {
	final := c.GetStage() == s.Stage && s.position.next() == nil && s.complete()
	if !final || s.Spec.Sample.MaxWrongPerMillion > 0 || !s.checks.IsValidDraw(c.GetDraw()) || !s.checks.Trusted() {
		return actors.Decision{}
	}
	return decideFact(&eventv1.CheckDeferred{Stage: s.Stage, RemainingSeconds: c.RemainingSeconds})
}

// closeSample completes the stage if all outcomes are trusted and any requested bound is established.
// It derives the sample from the key, so a replay repeats the draw.
func (s State) closeSample(c *eventv1.CloseSample) actors.Decision {
	if c.GetStage() != s.Stage || !s.complete() || !s.checks.Trusted() {
		return actors.Decision{}
	}
	report := s.checks.Report(c.GetKey())
	if report == nil {
		return actors.Decision{}
	}
	stage := report.Stages[s.Stage]
	if bound := s.Spec.Sample.MaxWrongPerMillion; bound > 0 &&
		(stage.MaxWrongPerMillion > s.checks.Share(bound, s.position.later()) || report.UnconfirmedOmissions > 0) {
		return actors.Decision{}
	}
	s.checks.Close(s.Stage, stage)
	closed := &eventv1.SampleClosed{Stage: s.Stage, Key: c.GetKey(), Report: report}
	return actors.Decision{Facts: append([]events.Fact{closed}, s.conclude(false)...)}
}

// applySample applies a fact that only a pipeline with a sample has.
func (s State) applySample(fact events.Fact) (State, error) {
	if !s.checks.hasSubject(fact) {
		return s, fmt.Errorf("pipeline %s: %w: %s concerns a stage or chunk that it lacks",
			s.ID, events.ErrMalformed, events.TypeOf(fact))
	}
	if f, ok := fact.(*eventv1.PipelineRewound); ok {
		return s.rewoundTo(f.Stage), nil
	}
	s.checks.apply(fact)
	s.changeChunks(fact)
	return s, nil
}
