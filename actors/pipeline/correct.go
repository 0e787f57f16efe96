package pipeline

import (
	"fmt"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A correction identifies a job's report that its earlier outcome was wrong. The job repeats the report
// whenever it is loaded. By then the pipeline may have retried the chunk or started its next stage.
type correction struct {
	stage, chunk, round uint32
	job, reused, output string
}

func correctionOf(stage, round uint32, j *eventv1.SettledJob) correction {
	return correction{stage, j.Chunk, round, j.Job, j.Reused, string(j.Output.GetSha256())}
}

// withCorrections returns s.corrections, or a copy of it with those that a fact records.
func (s *State) withCorrections(f *eventv1.JobsSettled) map[correction]bool {
	isCorrection := func(j *eventv1.SettledJob) bool { return j.GetCorrectedInRound() > 0 }
	if !slices.ContainsFunc(f.Jobs, isCorrection) {
		return s.corrections
	}
	next := map[correction]bool{}
	maps.Copy(next, s.corrections)
	for _, j := range f.Jobs {
		if isCorrection(j) {
			next[correctionOf(f.Stage, j.CorrectedInRound, j)] = true
		}
	}
	return next
}

// withoutKnownCorrections returns the reports without the corrections that the pipeline has applied.
func (s *State) withoutKnownCorrections(c *eventv1.SettleJobs) *eventv1.SettleJobs {
	if len(s.corrections) == 0 {
		return c
	}
	return &eventv1.SettleJobs{Stage: c.Stage, Jobs: slices.DeleteFunc(slices.Clone(c.Jobs), func(j *eventv1.SettledJob) bool {
		return j.Corrected && s.corrections[correctionOf(c.Stage, max(j.Round, 1), j)]
	})}
}

// withoutWithdrawn returns the reports without the verdicts that their jobs have withdrawn. When a
// job moves to another member, its correction can overtake the report of the wrong verdict, which
// would then fill the hole that the correction has left.
func (s *State) withoutWithdrawn(c *eventv1.SettleJobs) *eventv1.SettleJobs {
	if len(s.corrections) == 0 {
		return c
	}
	withdrawn := func(j *eventv1.SettledJob) bool {
		if !j.GetVerified() || j.Corrected {
			return false
		}
		withdrawal := correctionOf(c.Stage, max(j.Round, 1), j)
		withdrawal.output = ""
		return s.corrections[withdrawal]
	}
	return &eventv1.SettleJobs{Stage: c.Stage, Jobs: slices.DeleteFunc(slices.Clone(c.Jobs), withdrawn)}
}

// applyLateCorrection handles outcomes that are found to be wrong after their stage has ended. The
// result of a completed pipeline can still be corrected. An earlier stage cannot, because the next
// stage has consumed the wrong output, so the pipeline fails. The result ok is false if there is
// nothing to correct.
func (s State) applyLateCorrection(c *eventv1.SettleJobs) (d actors.Decision, ok bool, err error) {
	wrong := slices.IndexFunc(c.Jobs, func(j *eventv1.SettledJob) bool { return j.Corrected })
	if wrong < 0 || s.stopped() && !s.keepsOutputs() || c.Stage > s.Stage {
		return d, false, nil
	}
	if s.Phase != Completed || c.Stage != s.Stage {
		return decideFact(s.consumedWrongOutput(c.Stage, c.Jobs[wrong].Chunk)), true, nil
	}
	fact := &eventv1.JobsSettled{Stage: s.Stage, Jobs: s.newOutcomes(c.Jobs)}
	if len(fact.Jobs) == 0 {
		return d, false, nil
	}
	after, err := Evolve(s, fact)
	if err != nil {
		return d, false, err
	}
	return actors.Decision{Facts: append([]events.Fact{fact}, after.conclude(false)...)}, true, nil
}

func (s *State) consumedWrongOutput(stage, chunk uint32) events.Fact {
	return &eventv1.PipelineFailed{Tainted: s.underRules4(), Detail: fmt.Sprintf(
		"chunk %d of stage %d had a wrong output, which was found when it had been used: submit the pipeline again", chunk, stage,
	)}
}
