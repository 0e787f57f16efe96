package pipeline

import (
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/x/sample"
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
	names := &State{ID: s.ID, Spec: s.Spec}
	return sample.View{
		Run:         s.checks,
		Bound:       s.Spec.Sample.MaxWrongPerMillion,
		Chunks:      s.Chunks,
		MoreChunks:  s.InputDeadlineUs != 0,
		Complete:    s.complete(),
		LaterStages: s.laterStages(),
		Window:      s.Window,
		Resumptions: s.Resumptions,
		JobID:       names.jobID,
	}, true
}

// jobID returns the ID of a job that is named as in a report.
func (s *State) jobID(stage, chunk uint32, job string) string {
	return s.jobOf(Claim{Job: job}, stage, chunk)
}

// laterStages returns the number of stages that are known to follow the current one.
func (s *State) laterStages() uint32 {
	n := uint32(max(len(s.Spec.GetStages())-s.specIndex-1, 0))
	if s.repeats {
		n++
	}
	return n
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
		return s.drawSample(k.DrawSample)
	case *eventv1.Command_RecordChecks:
		return s.recordChecks(k.RecordChecks)
	case *eventv1.Command_DistrustWorkers:
		return s.distrust(k.DistrustWorkers)
	case *eventv1.Command_RecomputeChunks:
		return s.recompute(k.RecomputeChunks), nil
	}
	return s.closeSample(cmd.GetCloseSample()), nil
}

func (s *State) drawSample(c *eventv1.DrawSample) (actors.Decision, error) {
	switch {
	case c.Stage != s.Stage || c.Draw != s.checks.Draws()+1:
		return actors.Decision{}, nil
	case len(c.Commitment) != sha256.Size:
		return actors.Decision{}, malformed("commitment: want %d bytes, got %d", sha256.Size, len(c.Commitment))
	case len(c.LastKey) > 0 && !s.checks.IsKey(c.LastKey):
		return actors.Decision{}, malformed("last_key: does not match the commitment of the previous draw")
	}
	return decideFact(&eventv1.SampleDrawn{Stage: c.Stage, Draw: c.Draw, Commitment: c.Commitment, LastKey: c.LastKey}), nil
}

func (s *State) recordChecks(c *eventv1.RecordChecks) (actors.Decision, error) {
	r := s.newRevision(c.Stage)
	for _, check := range c.Checks {
		outcome := &eventv1.SettledJob{Chunk: check.GetChunk(), Verified: check.GetOutput() != nil, Output: check.GetOutput(), Checked: true}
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

func (s *State) distrust(c *eventv1.DistrustWorkers) (actors.Decision, error) {
	if slices.ContainsFunc(c.Workers, func(key []byte) bool { return len(key) != ed25519.PublicKeySize }) {
		return actors.Decision{}, malformed("workers: want keys of %d bytes", ed25519.PublicKeySize)
	}
	workers := slices.DeleteFunc(slices.Clone(c.Workers), s.checks.Distrusts)
	if len(workers) == 0 {
		return actors.Decision{}, nil
	}
	return decideFact(&eventv1.WorkersDistrusted{Workers: workers}), nil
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
	if bound := s.Spec.Sample.MaxWrongPerMillion; bound > 0 && stage.MaxWrongPerMillion > s.checks.Share(bound, s.laterStages()) {
		return actors.Decision{}
	}
	s.checks.Close(s.Stage, stage)
	closed := &eventv1.SampleClosed{Stage: s.Stage, Key: c.GetKey(), Report: report}
	return actors.Decision{Facts: append([]events.Fact{closed}, s.conclude(false)...)}
}

// applySample applies a fact that only a pipeline with a sample has.
func (s State) applySample(fact events.Fact) (State, error) {
	if !s.hasSubject(fact) {
		return s, fmt.Errorf("pipeline %s: %w: %s concerns a stage or chunk that it lacks", s.ID, events.ErrMalformed, events.TypeOf(fact))
	}
	switch f := fact.(type) {
	case *eventv1.SampleDrawn:
		s.checks.Draw(f)
	case *eventv1.ChunksChecked:
		s.checks.Confirm(f.Stage, f.Chunks)
	case *eventv1.WorkersDistrusted:
		s.checks.Distrust(f.Workers)
	case *eventv1.RecomputationStarted:
		s.checks.Recompute(f.Stage, f.Chunks, func(chunk, nth uint32) string { return s.recomputationID(f.Stage, chunk, nth) })
	case *eventv1.RecomputationEnded:
		s.checks.Abandon(f.Stage, f.Undecided)
		s.checks.Settle(f.Stage, f.Jobs)
	case *eventv1.SampleClosed:
		s.checks.Close(f.Stage, cmp.Or(f.Report.Stages[f.Stage], new(eventv1.StageSample)))
	case *eventv1.PipelineRewound:
		return s.rewoundTo(f.Stage), nil
	}
	return s, nil
}

// hasSubject reports whether the stage of a fact has started, and its chunks are settled.
func (s *State) hasSubject(fact events.Fact) bool {
	var stage uint32
	if f, ok := fact.(interface{ GetStage() uint32 }); ok {
		stage = f.GetStage()
	}
	var chunks []uint32
	switch f := fact.(type) {
	case interface{ GetChunks() []uint32 }:
		chunks = f.GetChunks()
	case *eventv1.RecomputationEnded:
		chunks = slices.Clone(f.Undecided)
		for _, j := range f.Jobs {
			chunks = append(chunks, j.GetChunk())
		}
	case *eventv1.SampleClosed:
		if uint32(len(f.Report.GetStages())) <= stage {
			return false
		}
	}
	return stage < s.checks.Stages() && !slices.ContainsFunc(chunks, func(n uint32) bool { return !s.checks.Chunk(stage, n).Settled })
}
