package job

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// maxChecks is how many times in total the referee is asked to check a verdict if its runs
	// fail.
	maxChecks = 3
	// refereeRetryUs is how long a job that was selected for a check waits before it asks again, if
	// the referee has no CPU budget left. It is in microseconds. Such a job is never accepted
	// unchecked.
	refereeRetryUs = 30_000_000
)

// acceptsAlone reports whether the round's only result comes from a known worker and may be
// accepted without a second one.
func (b ballot) acceptsAlone(v *quorum.Verdict, draw *eventv1.Draw) bool {
	if !draw.GetAlone() || !b.policy.GetKnownAlone() || len(v.Votes) != 1 {
		return false
	}
	w := &v.Votes[0]
	return len(w.Slots) == 1 && w.Status == eventv1.ResultStatus_RESULT_STATUS_OK && w.Misfit == 0
}

// drawCheck returns a request to the referee if the draw selects the verdict for a check, or nil.
// often is how many in a million such verdicts are checked.
func (b ballot) drawCheck(v *quorum.Verdict, draw *eventv1.Draw) (request events.Fact, often uint32) {
	if !hasAllowance(b.policy) {
		return nil, 0
	}
	drawn, price, often := allowance.Check(draw, allowance.Value(b.policy))
	if !drawn {
		return nil, often
	}
	backing := draw.GetBacking()
	if v.Mismatch() {
		backing = eventv1.Backing_BACKING_DISPUTED
	}
	return &eventv1.RefereeRequested{
		Why:   fmt.Sprintf("it was drawn, like %s verdicts that rest on the same", allowance.Often(often)),
		Drawn: true, Price: price, Backing: backing, Draw: draw,
	}, often
}

// recordSpared handles a check that the referee skipped because the balance of the job's allowance
// account grew while the check was queued. It concludes the wave again with the same random draw
// and the new balance. Without this, checks that wait for the referee would keep the balance low
// and so cause ever more checks.
//
// The check of a claim of fuel is skipped if other results have made the claim plausible. The wave is
// then concluded with its unchanged draw, and without a threshold.
func (ru *ruling) recordSpared(c *eventv1.RecordReferee) (actors.Decision, error) {
	draw := ru.referee.request.GetDraw()
	switch {
	case ru.purpose == forDraw && draw != nil:
		draw = proto.CloneOf(draw)
		draw.Balance = c.Balance
	case ru.purpose != forFuel:
		return actors.Decision{}, malformed("referee outcome: only a check that was selected by a draw can be spared")
	}
	return actors.Decision{Facts: ru.conclude([]events.Fact{&eventv1.RefereeDecided{Outcome: c.Outcome}}, draw)}, nil
}

// retryCheck returns the decision that retries a check that did not run or failed. ok is false if
// the check is not retried.
func (ru *ruling) retryCheck(c *eventv1.RecordReferee) (d actors.Decision, ok bool) {
	r := ru.referee.request
	// A check that enforces a bound on wrong results cannot be skipped, so it waits until the referee has a budget.
	boundedFailure := r.GetFailure() && ru.spec.Sampling == eventv1.Sampling_SAMPLING_BOUNDED
	selected := r.GetDrawn() || r.GetFuelClaim()
	required := selected || boundedFailure
	switch {
	case required && c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET:
		return retryRefereeLater(ru.atUs), true
	case selected && c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED && ru.referee.asked < maxChecks:
		return actors.Decision{Facts: []events.Fact{
			&eventv1.RefereeDecided{Outcome: c.Outcome, Detail: c.Detail},
			&eventv1.RefereeRequested{
				Why:       "the check failed",
				Drawn:     r.Drawn,
				FuelClaim: r.FuelClaim,
				Price:     r.Price,
				Backing:   r.Backing,
				Draw:      r.Draw,
			},
		}}, true
	}
	return actors.Decision{}, false
}

// retryRefereeLater records nothing, so the request stays outstanding, and sets a timer that repeats it.
func retryRefereeLater(atUs int64) actors.Decision {
	return actors.Decision{Effects: []actors.Effect{actors.Arm{
		AtUs: atUs + refereeRetryUs, LongestMs: refereeRetryUs / 1000,
		Command: &eventv1.Command{Kind: &eventv1.Command_ReopenJob{ReopenJob: &eventv1.ReopenJob{}}},
	}}}
}

// checkOutcome reports whether the referee's result confirms or refutes the result that leads the
// vote. Both are false if the votes did not decide, or the run produced no result.
func (ru *ruling) checkOutcome(c *eventv1.RecordReferee) (confirms, refutes bool) {
	if ru.purpose == forDispute || c.Outcome != eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED {
		return false, false
	}
	if ru.chain != nil { // An open chain asks only about a failure.
		return !succeeds(c), succeeds(c) && ru.chain.Outcome() != nil
	}
	v := ru.round.tally(ru.spec, ru.policy)
	confirms = len(v.Votes) > 0 && v.Votes[0].Checksum == quorum.Checksum(c.Status, c.Fuel, c.Output)
	return confirms, !confirms
}
