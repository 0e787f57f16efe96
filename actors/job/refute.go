package job

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/quorum"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Candidates are the values that a dispute is about, if it may be enough to refute some. What is left then rests on votes: so an
// allowance, which counts on the referee's own result, wants the whole chunk to be run. So does a dispute that was not settled. Of a
// verdict whose parts are checked there is one.
func (s State) Candidates() []actors.Candidate {
	if len(s.Spots) > 0 {
		return s.acceptedCandidate()
	}
	if s.Phase != Open || s.Drawn || s.Whole || s.Policy.GetMaxWrongPerMillion() > 0 {
		return nil
	}
	v := s.Tally()
	if !v.Mismatch() {
		return nil
	}
	list := make([]actors.Candidate, len(v.Votes))
	for i := range v.Votes {
		w := &v.Votes[i]
		list[i] = actors.Candidate{Slots: w.Slots, Workers: s.workers(w.Slots), Status: w.Status, Fuel: w.Fuel, Output: w.Output}
	}
	return list
}

func (s *State) workers(slots []uint32) [][]byte {
	list := make([][]byte, len(slots))
	for i, n := range slots {
		if slot := s.slot(n); slot != nil {
			list[i] = slot.Result.Worker
		}
	}
	return list
}

// refute leaves out the results that a part of the chunk contradicts, and counts the others by the job's own rule. If they are too
// few, the referee has to run the whole chunk.
func (s State) refute(c *eventv1.RecordReferee, atUs int64) (actors.Decision, error) {
	v, err := s.tallyWithout(c.RefutedSlots)
	if err != nil {
		return actors.Decision{}, err
	}
	facts := []events.Fact{&eventv1.RefereeDecided{Outcome: c.Outcome, Detail: c.Detail, RefutedSlots: c.RefutedSlots, Evidence: c.Evidence}}
	switch w := v.Winner(); {
	case w == nil:
		facts = append(facts, &eventv1.RefereeRequested{Whole: true, Why: fmt.Sprintf(
			"a part of the chunk refuted %s, and the lead of the others is %d of %d", phrase.Count(len(c.RefutedSlots), "result"), v.Lead, v.Rule.Margin,
		)})
	case v.Outcome == quorum.Failed:
		facts = append(facts, s.agreedFailure(w, agreeingText(w.Slots), c.RefutedSlots, atUs))
	default:
		facts = append(facts, verified(w, c.RefutedSlots, eventv1.VerdictBasis_VERDICT_BASIS_REFEREE, atUs))
	}
	return actors.Decision{Facts: facts}, nil
}

// rest counts the results without those that were refuted. They have to agree: of two that differ one is wrong.
func (s *State) tallyWithout(refuted []uint32) (v quorum.Verdict, err error) {
	if len(s.Candidates()) == 0 {
		return v, malformed("referee outcome: nothing was to be refuted")
	}
	results, failed := s.results(nil)
	before := len(results)
	results = slices.DeleteFunc(results, func(r quorum.Result) bool { return slices.Contains(refuted, r.Slot) })
	if len(refuted) == 0 || before-len(results) != len(refuted) || !slices.IsSorted(refuted) {
		return v, malformed("refuted_slots: want slots that returned a result, in their order")
	}
	v = quorum.Decide(results, failed, quorum.Rule{Margin: s.Policy.GetMargin(), MaxReplicas: s.Policy.GetMaxReplicas()})
	if v.Mismatch() {
		return v, malformed("refuted_slots: the other results differ")
	}
	return v, nil
}
