package job

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// SeedSize is the length in bytes of what draws the parts of a chunk.
const SeedSize = 32

// spotCheck has the referee compute some parts of a chunk whose verdict rests on votes, once. Jobs with an allowance are drawn for
// checks of the whole before their verdict counts.
func (s State) spotCheck(c *eventv1.ReviewJob) (actors.Decision, error) {
	if len(c.Spots) != SeedSize || c.Lie != "" {
		return actors.Decision{}, malformed("spots: want a seed of %d bytes, and no lie", SeedSize)
	}
	if s.Phase != Verified || s.Again || s.Policy.GetMaxWrongPerMillion() > 0 || s.Policy.Referee == eventv1.RefereeMode_REFEREE_MODE_NEVER ||
		s.Verdict.Basis != eventv1.VerdictBasis_VERDICT_BASIS_QUORUM {
		return actors.Decision{}, nil
	}
	return actors.Decision{Facts: []events.Fact{&eventv1.RefereeRequested{
		Why: "it was drawn for a check of some parts", Again: true, Spots: c.Spots,
	}}}, nil
}

// accepted is the result that the verdict has.
func (s *State) acceptedCandidate() []actors.Candidate {
	v := s.Verdict
	return []actors.Candidate{{
		Slots: v.GetAgreeing(), Workers: s.workers(v.GetAgreeing()), Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: v.GetFuel(), Output: v.GetOutput(),
	}}
}

// spotted takes the referee's answer about the parts. One that is wrong has the whole chunk run, for the right result. A check for
// which there was no time, or that failed, is given up: there are others.
func (s *State) recordSpotCheck(c *eventv1.RecordReferee) (actors.Decision, error) {
	decided := &eventv1.RefereeDecided{Outcome: c.Outcome, Detail: c.Detail, Again: true}
	switch c.Outcome {
	case eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET, eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED:
		return actors.Decision{Facts: []events.Fact{decided}}, nil
	case eventv1.RefereeOutcome_REFEREE_OUTCOME_PART_RIGHT:
		decided.Confirms = true
		return actors.Decision{Facts: []events.Fact{decided}}, nil
	case eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED:
		if !slices.Equal(c.RefutedSlots, s.Verdict.GetAgreeing()) {
			return actors.Decision{}, malformed("refuted_slots: want those whose result was accepted")
		}
		decided.RefutedSlots, decided.Refutes = c.RefutedSlots, true
		return actors.Decision{Facts: []events.Fact{decided, &eventv1.RefereeRequested{
			Why: "a part of the accepted result is wrong", Again: true, Whole: true,
		}}}, nil
	}
	return actors.Decision{}, malformed("referee outcome: parts of the chunk were to be checked")
}

// withdrawn takes back a verdict that is known to be wrong where nobody could compute the right one.
func (s *State) withdrawVerdict(atUs int64) events.Fact {
	f := noQuorum("a part of the accepted result is wrong, and the referee's run of the whole failed", atUs)
	f.Contradicted, f.Corrects = s.Refuted, true
	return f
}
