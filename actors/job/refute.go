package job

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Candidates returns the results that the referee may refute by computing only a part of the chunk.
// In a dispute these are the differing results; in a spot check it is the accepted result.
//
// It returns nil if the referee must compute the whole chunk. That is so for a job with an
// allowance, which relies on the referee's own result, whereas the result that survives a partial
// run is backed only by votes. It is also so for a dispute that a partial run did not settle.
func (s State) Candidates() []actors.Candidate {
	r := s.referee.request
	if len(r.GetSpots()) > 0 {
		return s.acceptedCandidate()
	}
	dispute := s.Phase == Open && !r.GetDrawn() && !r.GetFailure() && !r.GetFuelClaim()
	if !dispute || r.GetWhole() || hasAllowance(s.Policy) {
		return nil
	}
	v := s.Tally()
	if !v.Mismatch() {
		return nil
	}
	list := make([]actors.Candidate, len(v.Votes))
	for i := range v.Votes {
		w := &v.Votes[i]
		list[i] = actors.Candidate{
			Slots:   w.Slots,
			Workers: s.round().workers(w.Slots),
			Status:  w.Status,
			Fuel:    w.Fuel,
			Output:  w.Output,
		}
	}
	return list
}

// refute drops the results that a partial run contradicts and counts the others by the job's quorum
// rule. If too few remain, it asks the referee to compute the whole chunk.
func (ru *ruling) refute(c *eventv1.RecordReferee) (actors.Decision, error) {
	v, err := ru.tallyWithout(c.RefutedSlots)
	if err != nil {
		return actors.Decision{}, err
	}
	facts := []events.Fact{
		&eventv1.RefereeDecided{Outcome: c.Outcome, Detail: c.Detail, RefutedSlots: c.RefutedSlots, Evidence: c.Evidence},
	}
	switch w := v.Winner(); {
	case w == nil:
		facts = append(facts, &eventv1.RefereeRequested{Whole: true, Why: fmt.Sprintf(
			"a part of the chunk refuted %s, and the lead of the others is %d of %d",
			phrase.Count(len(c.RefutedSlots), "result"), v.Lead, v.Rule.Margin,
		)})
	case v.Outcome == quorum.Failed:
		facts = append(facts, ru.agreedFailure(w, agreeingText(w.Slots), c.RefutedSlots))
	default:
		facts = append(facts, verified(w, c.RefutedSlots, eventv1.VerdictBasis_VERDICT_BASIS_REFEREE, ru.atUs))
	}
	return actors.Decision{Facts: facts}, nil
}

// tallyWithout counts the results without the refuted slots. The remaining results must agree,
// because of two different results at least one is wrong and should have been refuted.
func (ru *ruling) tallyWithout(refuted []uint32) (v quorum.Verdict, err error) {
	if !ru.refutable {
		return v, malformed("referee outcome: the job has no disputed results to refute")
	}
	results, failed := ru.round.results(nil)
	before := len(results)
	results = slices.DeleteFunc(results, func(r quorum.Result) bool { return slices.Contains(refuted, r.Slot) })
	if len(refuted) == 0 || before-len(results) != len(refuted) || !slices.IsSorted(refuted) {
		return v, malformed("refuted_slots: must list slots that returned a result, in ascending order")
	}
	v = quorum.Decide(results, failed, quorumRule(ru.policy))
	if v.Mismatch() {
		return v, malformed("refuted_slots: the remaining results still differ")
	}
	return v, nil
}
