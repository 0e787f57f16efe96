package pipeline

import (
	"fmt"
	"maps"
	"slices"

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
	return correction{
		stage:  stage,
		chunk:  j.Chunk,
		round:  round,
		job:    j.Job,
		reused: j.Reused,
		output: string(j.Output.GetSha256()),
	}
}

// A correctionSet holds the corrections that a pipeline has applied, and filters out the reports that they make
// obsolete. It is copied on write, because an older State may still be in use.
type correctionSet map[correction]bool

// with returns the set with the corrections that a fact records. It returns a copy if there are any.
func (cs correctionSet) with(f *eventv1.JobsSettled) correctionSet {
	isCorrection := func(j *eventv1.SettledJob) bool { return j.GetCorrectedInRound() > 0 }
	if !slices.ContainsFunc(f.Jobs, isCorrection) {
		return cs
	}
	next := correctionSet{}
	maps.Copy(next, cs)
	for _, j := range f.Jobs {
		if isCorrection(j) {
			next[correctionOf(f.Stage, j.CorrectedInRound, j)] = true
		}
	}
	return next
}

// withoutKnown returns the reports without the corrections that the pipeline has applied.
func (cs correctionSet) withoutKnown(c *eventv1.SettleJobs) *eventv1.SettleJobs {
	if len(cs) == 0 {
		return c
	}
	return &eventv1.SettleJobs{
		Stage: c.Stage,
		Jobs: slices.DeleteFunc(slices.Clone(c.Jobs), func(j *eventv1.SettledJob) bool {
			return j.Corrected && cs[correctionOf(c.Stage, max(j.Round, 1), j)]
		}),
	}
}

// withoutWithdrawn returns the reports without the verdicts that their jobs have withdrawn. When a
// job moves to another member, its correction can overtake the report of the wrong verdict, which
// would then fill the hole that the correction has left.
func (cs correctionSet) withoutWithdrawn(c *eventv1.SettleJobs) *eventv1.SettleJobs {
	if len(cs) == 0 {
		return c
	}
	withdrawn := func(j *eventv1.SettledJob) bool {
		if !j.GetVerified() || j.Corrected {
			return false
		}
		withdrawal := correctionOf(c.Stage, max(j.Round, 1), j)
		withdrawal.output = "" // A withdrawal is a correction without an output.
		return cs[withdrawal]
	}
	return &eventv1.SettleJobs{Stage: c.Stage, Jobs: slices.DeleteFunc(slices.Clone(c.Jobs), withdrawn)}
}

// consumed reports whether the outputs of a stage have been passed on as the input of the next one.
func (s *State) consumed(stage uint32) bool { return stage != s.Stage || s.Phase == Gathering }

// correct appends to facts what follows from new or changed outcomes. It also returns
// the state after all the facts.
//
// An output that nothing has consumed is replaced, even in the result of a completed pipeline. Otherwise later
// stages have used the wrong output. They run again if canRewind is set, and else the pipeline fails.
func (s *State) correct(
	facts []events.Fact, changed *eventv1.JobsSettled, canRewind bool,
) ([]events.Fact, State, error) {
	concludes := false
	switch {
	case len(changed.Jobs) == 0:
	case !s.consumed(changed.Stage):
		facts = append(facts, changed)
		concludes = !s.stopped()
	case canRewind:
		facts = append(facts, s.rewindFact(changed.Stage), changed)
		concludes = true
	default:
		detail := fmt.Sprintf(
			"chunk %d of stage %d had a wrong output, which was found when it had been used: submit the pipeline again",
			changed.Jobs[0].Chunk, changed.Stage,
		)
		facts = append(facts, &eventv1.PipelineFailed{Tainted: s.underRules4(), Detail: detail})
	}
	after, err := s.with(facts)
	if err != nil || !concludes {
		return facts, after, err
	}
	end := after.conclude(anyFailed(changed.Jobs))
	after, err = after.with(end)
	return append(facts, end...), after, err
}
