package job

import (
	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Caught returns the workers whose results the referee has found wrong in these facts. Such workers
// may have returned wrong results before, so earlier verdicts that depend on them should be
// reviewed.
func (s *State) Caught(facts []events.Fact) (workers [][]byte) {
	ruled := false
	for _, fact := range facts {
		var wrong []uint32
		switch f := fact.(type) {
		case *eventv1.RefereeDecided:
			ruled = f.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED
		case *eventv1.TaskVerified:
			wrong = f.Contradicted
		case *eventv1.JobDeadLettered:
			wrong = f.Contradicted
		}
		for _, n := range wrong {
			if slot := s.round().slot(n); ruled && slot != nil {
				workers = append(workers, slot.Result.Worker)
			}
		}
	}
	return workers
}

// review handles every request to check a result that has been accepted. The fields of the command select the
// kind of check. If the referee computes the whole chunk, ruling.recordReview handles its result.
func (s State) review(c *eventv1.ReviewJob, atUs int64) (actors.Decision, error) {
	switch {
	case c.Sample != "":
		return s.reviewWithRuling(c, atUs)
	case c.Outvoted:
		return s.reviewContradiction(c)
	case len(c.Spots) > 0:
		return s.spotCheck(c)
	}
	return s.lookBack(c)
}

// lookBack asks the referee to recompute a verdict that was decided by votes, because a worker that
// agreed to it returned a wrong result in the job c.Lie. It applies only to jobs with an allowance,
// and a verdict is reviewed at most once.
func (s State) lookBack(c *eventv1.ReviewJob) (actors.Decision, error) {
	if events.CheckEntityID(c.Lie) != nil {
		return actors.Decision{}, malformed("lie: must be the id of a job")
	}
	// The review of a contradiction is dropped if the referee has no budget or fails, whereas this one is retried.
	// Such a review therefore does not count while it is pending, and this request replaces it.
	reviewed := s.referee.reviewed && s.purpose() != forOutvoted
	if s.Phase != Verified || reviewed || !hasAllowance(s.Policy) || !mayAskReferee(s.Policy) {
		return actors.Decision{}, nil
	}
	switch s.Verdict.Basis {
	case eventv1.VerdictBasis_VERDICT_BASIS_QUORUM, eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_WORKER:
		return actors.Decision{Facts: []events.Fact{&eventv1.RefereeRequested{
			Why: "a worker that agreed was caught with a wrong result in job " + c.Lie, Again: true,
		}}}, nil
	}
	return actors.Decision{}, nil
}

// reviewContradiction asks the referee to recompute a verdict in which the votes contradicted a
// worker, because only the referee's finding counts towards a quarantine.
func (s State) reviewContradiction(c *eventv1.ReviewJob) (actors.Decision, error) {
	if c.Lie != "" || len(c.Spots) > 0 {
		return actors.Decision{}, malformed("outvoted: cannot be combined with lie or spots")
	}
	if !s.hasUncheckedContradiction() {
		return actors.Decision{}, nil
	}
	return actors.Decision{Facts: []events.Fact{&eventv1.RefereeRequested{
		Why:      "the votes contradicted a worker, which counts against it only if the referee agrees",
		Again:    true,
		Outvoted: true,
	}}}, nil
}

// hasUncheckedQuorum reports whether a quorum has decided the verdict, and the referee may still check it.
func (s *State) hasUncheckedQuorum() bool {
	byQuorum := s.Phase == Verified && s.Verdict.Basis == eventv1.VerdictBasis_VERDICT_BASIS_QUORUM
	return byQuorum && !s.referee.reviewed && mayAskReferee(s.Policy)
}

// hasUncheckedContradiction reports whether the verdict contradicts a worker by votes alone, and the
// referee may still check it.
func (s *State) hasUncheckedContradiction() bool {
	return s.hasUncheckedQuorum() && len(s.Verdict.Contradicted) > 0
}

// countRefuted appends the effects that record the results which the referee has just found wrong.
func (rd round) countRefuted(effects []actors.Effect, f *eventv1.RefereeDecided) []actors.Effect {
	for _, n := range rd.refutedBy(f) {
		if slot := rd.slot(n); slot != nil {
			effects = append(effects, actors.CountWork{Worker: slot.Result.Worker, Delta: &eventv1.Tally{Refuted: 1}})
		}
	}
	return effects
}

// recordReview handles the referee's result for a job that already has a verdict. A different
// result replaces the verdict.
func (ru *ruling) recordReview(c *eventv1.RecordReferee) actors.Decision {
	switch {
	case ru.purpose == forOutvoted && c.Outcome != eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED:
		// Any worker can cause such a review by returning a wrong result. If it were retried, dishonest workers
		// could build up a backlog for the referee.
		return actors.Decision{
			Facts: []events.Fact{&eventv1.RefereeDecided{Outcome: c.Outcome, Detail: c.Detail, Again: true}},
		}
	case c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET:
		return retryRefereeLater(ru.atUs)
	case c.Outcome != eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED:
		facts := []events.Fact{&eventv1.RefereeDecided{Outcome: c.Outcome, Detail: c.Detail, Again: true}}
		switch {
		case ru.referee.asked < maxChecks:
			facts = append(facts, &eventv1.RefereeRequested{
				Why:   "the run failed",
				Again: true,
				Whole: ru.referee.request.GetWhole(),
			})
		case len(ru.round.refuted) > 0 || ru.chain != nil: // A chain is reviewed only if a segment was wrong.
			facts = append(facts, ru.withdrawVerdict())
		}
		return actors.Decision{Facts: facts}
	}
	right := quorum.Checksum(c.Status, c.Fuel, c.Output) == [32]byte(ru.verdict.Checksum)
	facts := []events.Fact{&eventv1.RefereeDecided{
		Outcome: c.Outcome, Status: c.Status, Output: c.Output, Fuel: c.Fuel, Detail: c.Detail, Misfit: c.Misfit,
		Confirms: right, Refutes: !right && len(ru.round.refuted) == 0, Again: true, Diagnosis: c.Diagnosis,
	}}
	if right {
		return actors.Decision{Facts: facts}
	}
	verdict := ru.refereeVerdict(c)
	switch f := verdict.(type) {
	case *eventv1.TaskVerified:
		f.Corrects = true
		f.Backing = eventv1.Backing_BACKING_UNSPECIFIED
	case *eventv1.JobDeadLettered:
		f.Corrects = true
	}
	return actors.Decision{Facts: append(facts, verdict)}
}
