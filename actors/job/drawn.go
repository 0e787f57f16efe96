package job

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// maxChecks bounds how often a drawn check is begun whose runs fail.
	maxChecks = 3
	// askAgainUs is how long a drawn job waits when the referee has no time for it. It is never accepted unchecked.
	refereeRetryUs = 30_000_000
)

// alone reports whether the only result is that of a known worker, and needs no other one.
func (s *State) acceptsAlone(v *quorum.Verdict, draw *eventv1.Draw) bool {
	if !draw.GetAlone() || !s.Policy.GetKnownAlone() || len(v.Votes) != 1 {
		return false
	}
	w := &v.Votes[0]
	return len(w.Slots) == 1 && w.Status == eventv1.ResultStatus_RESULT_STATUS_OK && w.Misfit == 0
}

// check is the request for a check when the draw wants one; otherwise it says how often such a verdict is checked.
func (s *State) drawCheck(v *quorum.Verdict, draw *eventv1.Draw) (request events.Fact, often uint32) {
	if s.Policy.GetMaxWrongPerMillion() == 0 {
		return nil, 0
	}
	drawn, price, often := allowance.Check(draw, allowance.Value(s.Policy))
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

// spared lets the votes decide by the same draw, as if they had come now that the account holds more. Otherwise checks that
// wait for the referee would keep the balance low, and bring ever more checks.
func (s *State) recordSpared(c *eventv1.RecordReferee, atUs int64) (actors.Decision, error) {
	if !s.Drawn || s.DrawnBy == nil || s.Phase != Open {
		return actors.Decision{}, malformed("referee outcome: a check that was not drawn cannot be spared")
	}
	draw := proto.CloneOf(s.DrawnBy)
	draw.Balance = c.Balance
	return actors.Decision{Facts: s.conclude([]events.Fact{&eventv1.RefereeDecided{Outcome: c.Outcome}}, draw, atUs)}, nil
}

func (s *State) askReferee() actors.Referee {
	ask := actors.Referee{Job: s.ID, Spec: s.Spec, Candidates: s.Candidates(), Again: s.Phase > Open, Spots: s.Spots}
	if s.Drawn {
		ask.Check = &actors.Check{Policy: s.Policy, Price: s.Price, Backing: s.Backing, Draw: s.DrawnBy}
	}
	return ask
}

// checkAgain is what follows from a check that did not take place; ok is false when it is given up.
func (s *State) retryCheck(c *eventv1.RecordReferee, atUs int64) (d actors.Decision, ok bool) {
	switch {
	case c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET:
		return retryRefereeLater(atUs), true
	case c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED && s.Asked < maxChecks:
		return actors.Decision{Facts: []events.Fact{
			&eventv1.RefereeDecided{Outcome: c.Outcome, Detail: c.Detail},
			&eventv1.RefereeRequested{Why: "the check failed", Drawn: true, Price: s.Price, Backing: s.Backing, Draw: s.DrawnBy},
		}}, true
	}
	return actors.Decision{}, false
}

func retryRefereeLater(atUs int64) actors.Decision {
	return actors.Decision{Effects: []actors.Effect{actors.Arm{
		AtUs: atUs + refereeRetryUs, LongestMs: refereeRetryUs / 1000,
		Command: &eventv1.Command{Kind: &eventv1.Command_ReopenJob{ReopenJob: &eventv1.ReopenJob{}}},
	}}}
}

// checked tells what the referee's answer means for the votes that it checked; nothing when they had not decided.
func (s *State) checkOutcome(c *eventv1.RecordReferee) (confirms, refutes bool) {
	if !s.Drawn || c.Outcome != eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED {
		return false, false
	}
	v := s.Tally()
	confirms = len(v.Votes) > 0 && v.Votes[0].Checksum == quorum.Checksum(c.Status, c.Fuel, c.Output)
	return confirms, !confirms
}
