package assignment

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// An attempt has lapsed if it was revoked because its worker could not be reached. That worker may still
// finish the task, and its signed result is accepted while the slot is open. The first result closes the
// slot, so a worker gains no choice that it would not have had by keeping the task.

// maxLapsed is the number of lapsed attempts that a slot remembers.
const maxLapsed = 8

// lapseReasons are the ways in which an attempt lapses.
var lapseReasons = []eventv1.StripReason{
	eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED,
	eventv1.StripReason_STRIP_REASON_NOT_RESUMED,
	eventv1.StripReason_STRIP_REASON_ACK_TIMEOUT,
	eventv1.StripReason_STRIP_REASON_EXECUTION_TIMEOUT,
}

// AcceptsLateResult reports whether a slot that has recalled an attempt with this reason still accepts
// its result. If so, the slot recalls the attempt once more when it closes.
func AcceptsLateResult(recallReason string) bool {
	return slices.ContainsFunc(lapseReasons, func(r eventv1.StripReason) bool { return RecallText(r) == recallReason })
}

// A LateError refuses the result of a lapsed attempt. Its worker, or one of the same owner or network,
// may have received another slot of the job since, which the slot cannot know. If that is not so, the
// command may be repeated with its field late set.
type LateError struct {
	Job    string
	Holder actors.Holder
}

func (e *LateError) Error() string { return ErrStaleToken.Error() }

// Unwrap returns ErrStaleToken.
func (e *LateError) Unwrap() error { return ErrStaleToken }

// noteRevoked updates the lapsed attempts after the current one was revoked. A worker that has failed
// in another way, for example with an invalid result, does not get a second try through an earlier token.
func (s *State) noteRevoked(reason eventv1.StripReason) {
	s.outgrown = s.outgrown || reason == eventv1.StripReason_STRIP_REASON_OUTPUT_TOO_LARGE
	switch {
	case s.current == nil:
	case reason == eventv1.StripReason_STRIP_REASON_LATE_RESULT:
		s.overtaken = s.current
	case slices.Contains(lapseReasons, reason):
		excess := max(len(s.lapsed)+1-maxLapsed, 0)
		s.lapsed = append(slices.Clip(s.lapsed[excess:]), s.current) // It copies, because an older State may be in use.
	case countsAsAttempt(reason):
		s.lapsed = slices.DeleteFunc(slices.Clone(s.lapsed), func(a *eventv1.AssignmentDispatched) bool {
			return bytes.Equal(a.Worker, s.Worker)
		})
	}
}

// returnLate handles a result for an open slot whose token is not the current one. The result is recorded
// under a new attempt, so that in the log a result always belongs to the slot's latest attempt.
func (s State) returnLate(c *eventv1.ReturnResult) (actors.Decision, error) {
	i := slices.IndexFunc(s.lapsed, func(a *eventv1.AssignmentDispatched) bool { return a.Token == c.Token })
	rejected := c.Reject != eventv1.RejectReason_REJECT_REASON_UNSPECIFIED
	signed := len(c.Attestation) > 0
	if i < 0 || rejected || !signed {
		return actors.Decision{}, ErrStaleToken
	}
	if err := s.checkCommitment(s.lapsed[i], c.Commitment); err != nil {
		return actors.Decision{}, err
	}
	if !c.Late {
		return actors.Decision{}, &LateError{Job: s.Job, Holder: s.holderOf(s.lapsed[i])}
	}
	if err := checkReturn(c); err != nil {
		return actors.Decision{}, err
	}
	var facts []events.Fact
	if s.InFlight() {
		facts = append(facts, &eventv1.AssignmentStripped{
			Attempt: s.Attempt,
			Reason:  eventv1.StripReason_STRIP_REASON_LATE_RESULT,
		})
	}
	resumed := proto.CloneOf(s.lapsed[i])
	resumed.Resumes = resumed.Attempt
	resumed.Attempt = s.Attempt + 1
	// The time since the acknowledgement includes the outage, so it says nothing about the worker's speed.
	facts = append(facts, resumed, returned(c, resumed.Attempt, 0))
	return actors.Decision{Facts: facts, Reply: ReturnReply{Accepted: true}}, nil
}

func (s *State) holderOf(a *eventv1.AssignmentDispatched) actors.Holder {
	return actors.Holder{Slot: s.Slot, Worker: a.Worker, Group: a.Group}
}

// lateEffects returns the effects of a late result, other than the report to the job.
func (s *State) lateEffects() []actors.Effect {
	var effects []actors.Effect
	if a := s.overtaken; a != nil {
		effects = append(
			effects,
			actors.Disarm{},
			actors.Release{Job: s.Job, Holder: s.holderOf(a)},
			actors.Recall{Worker: a.Worker, Token: a.Token, Reason: "an earlier attempt has returned a result"},
		)
	}
	return append(effects, actors.Withdraw{Job: s.Job, Slot: s.Slot})
}

// recallLapsed appends the effects that stop the lapsed attempts of a slot that has closed.
func (s *State) recallLapsed(effects []actors.Effect) []actors.Effect {
	for _, a := range s.lapsed {
		gaveResult := s.Phase == Returned && a.Token == s.Token
		if !gaveResult {
			effects = append(effects, actors.Recall{Worker: a.Worker, Token: a.Token, Reason: "the result is no longer needed"})
		}
	}
	return effects
}
