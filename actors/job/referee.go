package job

import (
	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A ruling decides what follows from the referee's answer to the outstanding request. It includes the ballot,
// because the votes still decide if the referee skips a check or computes only a part of the chunk.
type ruling struct {
	ballot
	referee   refereeState
	purpose   purpose
	open      bool                  // the job has no outcome yet
	refutable bool                  // the referee was allowed to compute only a part; see State.Candidates
	verdict   *eventv1.TaskVerified // the verdict under review; nil if the job is open
	chain     *segment.Chain
}

// recordReferee handles the result of the referee's own run of the chunk.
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
	ru := ruling{
		ballot:    s.ballot(atUs),
		referee:   s.referee,
		purpose:   s.purpose(),
		open:      s.Phase == Open,
		refutable: len(s.Candidates()) > 0,
		verdict:   s.Verdict,
		chain:     s.chain,
	}
	return ru.decide(c)
}

// decide returns the decision for the referee's result. If an open job's run did not happen or did not finish,
// and is not retried, the job is dead-lettered for lack of a quorum. Only results that an earlier partial run
// refuted then count as contradicted.
func (ru *ruling) decide(c *eventv1.RecordReferee) (actors.Decision, error) {
	switch {
	case ru.purpose == forSpots:
		return ru.recordSpotCheck(c)
	case c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_PART_RIGHT:
		return actors.Decision{}, malformed("referee outcome: no spot check was requested")
	case c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_SPARED:
		return ru.recordSpared(c)
	case c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED:
		return ru.refute(c)
	}
	if !ru.open {
		return ru.recordReview(c), nil
	}
	if d, ok := ru.retryCheck(c); ok {
		return d, nil
	}
	confirms, refutes := ru.checkOutcome(c)
	facts := []events.Fact{&eventv1.RefereeDecided{
		Outcome:   c.Outcome,
		Status:    c.Status,
		Output:    c.Output,
		Fuel:      c.Fuel,
		Detail:    c.Detail,
		Misfit:    c.Misfit,
		Confirms:  confirms,
		Refutes:   refutes,
		Diagnosis: c.Diagnosis,
	}}
	switch {
	case ru.chain != nil && c.Outcome != eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED:
		facts = append(facts, ru.chainVerdict(*ru.chain))
	case ru.chain == nil && ru.purpose == forFailure && !refutes:
		facts = append(facts, ru.votedFailure(new(ru.round.tally(ru.spec, ru.policy))))
	case c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED:
		facts = append(facts, ru.refereeVerdict(c))
	case c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET:
		facts = append(facts, ru.undecidedByReferee("the referee had no budget"))
	default:
		facts = append(facts, ru.undecidedByReferee("the referee's run failed"))
	}
	return actors.Decision{Facts: facts}, nil
}

// undecidedByReferee returns the dead letter for an open job for which the referee has no result.
func (ru *ruling) undecidedByReferee(why string) events.Fact {
	f := noQuorum(why, ru.atUs)
	f.Contradicted = ru.round.refuted
	return f
}

// refereeVerdict returns the fact that makes the referee's own result the job's outcome.
func (ru *ruling) refereeVerdict(c *eventv1.RecordReferee) events.Fact {
	w := voteOf(c)
	var contradicted []uint32
	w.Slots, contradicted = ru.round.partitionSlots(w.Checksum)
	if succeeds(c) {
		fact := verified(&w, contradicted, eventv1.VerdictBasis_VERDICT_BASIS_REFEREE, ru.atUs)
		fact.Backing = ru.referee.request.GetBacking()
		return fact
	}
	return ru.agreedFailure(&w, "the referee computed", contradicted)
}

func voteOf(c *eventv1.RecordReferee) quorum.Vote {
	return quorum.Vote{
		Checksum: quorum.Checksum(c.Status, c.Fuel, c.Output),
		Status:   c.Status,
		Misfit:   c.Misfit,
		Fuel:     c.Fuel,
		Output:   c.Output,
	}
}
