package job

import (
	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// recordReferee handles the result of the referee's own run of the chunk. If an open job's run did
// not happen or did not finish, and is not retried, the job is dead-lettered for lack of a quorum.
// Only results that an earlier partial run refuted then count as contradicted.
func (s State) recordReferee(c *eventv1.RecordReferee, atUs int64) (actors.Decision, error) {
	if s.Phase != Open && !s.Refereeing {
		return actors.Decision{}, ErrDecided
	}
	if !s.Refereeing {
		return actors.Decision{}, ErrNotRefereed
	}
	if err := checkReferee(c); err != nil {
		return actors.Decision{}, err
	}
	switch {
	case s.purpose() == forSpots:
		return s.recordSpotCheck(c)
	case c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_PART_RIGHT:
		return actors.Decision{}, malformed("referee outcome: no spot check was requested")
	case c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_SPARED:
		return s.recordSpared(c, atUs)
	case c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED:
		return s.refute(c, atUs)
	}
	if s.Phase != Open {
		return s.recordReview(c, atUs), nil
	}
	if d, ok := s.retryCheck(c, atUs); ok {
		return d, nil
	}
	confirms, refutes := s.checkOutcome(c)
	facts := []events.Fact{&eventv1.RefereeDecided{
		Outcome: c.Outcome, Status: c.Status, Output: c.Output, Fuel: c.Fuel, Detail: c.Detail, Misfit: c.Misfit, Confirms: confirms, Refutes: refutes,
		Diagnosis: c.Diagnosis,
	}}
	switch {
	case s.purpose() == forFailure && !refutes:
		facts = append(facts, s.votedFailure(new(s.Tally()), atUs))
	case c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED:
		facts = append(facts, s.refereeVerdict(c, atUs))
	case c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET:
		facts = append(facts, s.undecidedByReferee("the referee had no budget", atUs))
	default:
		facts = append(facts, s.undecidedByReferee("the referee's run failed", atUs))
	}
	return actors.Decision{Facts: facts}, nil
}

func (s *State) undecidedByReferee(why string, atUs int64) events.Fact {
	f := noQuorum(why, atUs)
	f.Contradicted = s.Refuted
	return f
}

func (s *State) refereeVerdict(c *eventv1.RecordReferee, atUs int64) events.Fact {
	w := quorum.Vote{
		Checksum: quorum.Checksum(c.Status, c.Fuel, c.Output), Status: c.Status, Misfit: c.Misfit, Fuel: c.Fuel, Output: c.Output,
	}
	var contradicted []uint32
	w.Slots, contradicted = s.partitionSlots(w.Checksum)
	if c.Status == eventv1.ResultStatus_RESULT_STATUS_OK && c.Misfit == 0 {
		fact := verified(&w, contradicted, eventv1.VerdictBasis_VERDICT_BASIS_REFEREE, atUs)
		fact.Backing = s.referee.request.GetBacking()
		return fact
	}
	return s.agreedFailure(&w, "the referee computed", contradicted, atUs)
}
