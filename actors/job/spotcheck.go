package job

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// SeedSize is the length in bytes of the seed that selects the parts of a chunk for a spot check.
const SeedSize = 32

// spotCheck asks the referee to compute some parts of a chunk whose verdict was decided by a
// quorum. A verdict is checked at most once. Jobs with an allowance are skipped, because they are
// sampled for full checks before their verdict is recorded.
func (s State) spotCheck(c *eventv1.ReviewJob) (actors.Decision, error) {
	if len(c.Spots) != SeedSize || c.Lie != "" {
		return actors.Decision{}, malformed("spots: must be a seed of %d bytes, and cannot be combined with lie", SeedSize)
	}
	if !s.hasUncheckedQuorum() || hasAllowance(s.Policy) {
		return actors.Decision{}, nil
	}
	return actors.Decision{Facts: []events.Fact{&eventv1.RefereeRequested{
		Why: "it was drawn for a check of some parts", Again: true, Spots: c.Spots,
	}}}, nil
}

// acceptedCandidate returns the verdict's result as the only candidate.
func (s *State) acceptedCandidate() []actors.Candidate {
	v := s.Verdict
	return []actors.Candidate{{
		Slots:   v.GetAgreeing(),
		Workers: s.round().workers(v.GetAgreeing()),
		Status:  eventv1.ResultStatus_RESULT_STATUS_OK,
		Fuel:    v.GetFuel(),
		Output:  v.GetOutput(),
	}}
}

// recordSpotCheck handles the result of a spot check. If a part is wrong, the referee is asked to
// compute the whole chunk to get the correct result. A spot check that had no budget or failed is
// not retried, because other jobs will be sampled.
func (ru *ruling) recordSpotCheck(c *eventv1.RecordReferee) (actors.Decision, error) {
	decided := &eventv1.RefereeDecided{Outcome: c.Outcome, Detail: c.Detail, Again: true}
	switch c.Outcome {
	case eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET, eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED:
		return actors.Decision{Facts: []events.Fact{decided}}, nil
	case eventv1.RefereeOutcome_REFEREE_OUTCOME_PART_RIGHT:
		decided.Confirms = true
		return actors.Decision{Facts: []events.Fact{decided}}, nil
	case eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED:
		if !slices.Equal(c.RefutedSlots, ru.verdict.GetAgreeing()) {
			return actors.Decision{}, malformed("refuted_slots: must be the slots whose result was accepted")
		}
		decided.RefutedSlots = c.RefutedSlots
		decided.Refutes = true
		return actors.Decision{Facts: []events.Fact{decided, &eventv1.RefereeRequested{
			Why: "a part of the accepted result is wrong", Again: true, Whole: true,
		}}}, nil
	}
	return actors.Decision{}, malformed("referee outcome: not a valid outcome of a spot check")
}

// withdrawVerdict returns the dead letter that revokes a verdict that is known to be wrong, when
// the referee could not compute the correct result.
func (ru *ruling) withdrawVerdict() events.Fact {
	f := noQuorum("a part of the accepted result is wrong, and the referee's run of the whole failed", ru.atUs)
	f.Contradicted = ru.round.refuted
	f.Corrects = true
	return f
}
