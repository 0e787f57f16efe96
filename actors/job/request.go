package job

import (
	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// refereeState records what the referee has been asked in the current round, and what it has found.
type refereeState struct {
	request   *eventv1.RefereeRequested // the latest one; it is outstanding if State.Refereeing is set
	asked     uint32                    // the number of requests in the round or, if reviewed is set, in the review
	reviewed  bool                      // the referee is reviewing the verdict, or has reviewed it
	confirmed bool                      // it has computed the whole chunk, and agreed with the votes
	diagnosis *eventv1.Diagnosis        // of its latest run
}

// mayAskReferee reports whether a policy allows requests to the referee.
func mayAskReferee(p *eventv1.JobPolicy) bool {
	return p.GetReferee() != eventv1.RefereeMode_REFEREE_MODE_NEVER
}

// A purpose says why a job waits for the referee. It determines what happens if there is no result.
type purpose uint8

const (
	notAsked    purpose = iota
	forDispute          // The votes did not decide.
	forDraw             // The allowance has selected the votes for a check before they take effect.
	forFailure          // The votes say that the module fails.
	forFuel             // The fuel that the votes claim is checked before they take effect.
	forReview           // The verdict is in doubt, or is in a pipeline's sample.
	forOutvoted         // The verdict contradicts a worker.
	forSpots            // Some parts of the verdict are checked.
)

// purpose returns the purpose of the outstanding request.
func (s *State) purpose() purpose {
	r := s.referee.request
	switch {
	case !s.Refereeing:
		return notAsked
	case len(r.GetSpots()) > 0:
		return forSpots
	case r.GetOutvoted():
		return forOutvoted
	case s.Phase != Open:
		return forReview
	case r.GetDrawn():
		return forDraw
	case r.GetFailure():
		return forFailure
	case r.GetFuelClaim():
		return forFuel
	}
	return forDispute
}

// afterRequest returns the state after a request. pending is the purpose of the request that it replaces.
//
// A review has its own limit on runs, so the count starts again with its first request. The review of a
// contradiction is never retried, so a request that replaces it begins a new review.
func (r refereeState) afterRequest(f *eventv1.RefereeRequested, pending purpose) refereeState {
	beginsReview := f.Again && (!r.reviewed || pending == forOutvoted)
	if beginsReview {
		r.reviewed = true
		r.asked = 0
	}
	r.request = f
	r.asked++
	return r
}

// afterFinding returns the state after the answer to a request with the given purpose.
func (r refereeState) afterFinding(f *eventv1.RefereeDecided, answered purpose) refereeState {
	computed := f.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED
	if answered == forOutvoted && !computed {
		r.reviewed = false // The review is not retried, so the verdict is still unchecked.
	}
	r.confirmed = f.Confirms && computed
	r.diagnosis = f.Diagnosis
	return r
}

func (s *State) applyRequest(f *eventv1.RefereeRequested) {
	s.setReferee(s.referee.afterRequest(f, s.purpose()))
	s.Refereeing = true
}

func (s *State) applyFinding(f *eventv1.RefereeDecided) {
	s.setReferee(s.referee.afterFinding(f, s.purpose()))
	s.Refereeing = false
	if f.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED {
		s.Refuted = f.RefutedSlots
	}
}

// askReferee returns the effect for the outstanding request.
func (s *State) askReferee() actors.Referee {
	r := s.referee.request
	ask := actors.Referee{Job: s.ID, Spec: s.Spec, Candidates: s.Candidates(), Again: s.Phase > Open, Spots: r.GetSpots()}
	switch s.purpose() {
	case forDraw:
		ask.Check = &actors.Check{Policy: s.Policy, Price: r.Price, Backing: r.Backing, Draw: r.Draw}
	case forFailure:
		ask.Failure = true
		ask.Brief = s.Spec.Sampling != eventv1.Sampling_SAMPLING_BOUNDED
	case forFuel:
		if votes := s.Tally().Votes; len(votes) > 0 {
			ask.ClaimedFuel = votes[0].Fuel
		}
	}
	return ask
}
