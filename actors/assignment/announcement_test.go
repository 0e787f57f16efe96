package assignment_test

import (
	"bytes"
	"testing"

	"github.com/shardy-network/orchestrator/actors/assignment"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func announce(attempt uint32, commitment byte) *eventv1.AnnounceResult {
	return &eventv1.AnnounceResult{Token: token(attempt), Commitment: bytes.Repeat([]byte{commitment}, 32)}
}

// committed returns a result in blocks that the slot would also accept late.
func committed(attempt uint32, commitment byte) *eventv1.ReturnResult {
	r := result(attempt)
	r.Commitment = announce(attempt, commitment).Commitment
	r.Attestation = make([]byte, 64)
	r.Late = true
	return r
}

func TestAttemptReturnsOnlyItsAnnouncedResult(t *testing.T) {
	longTask(t).When(announce(2, 'a')).Refuses(assignment.ErrStaleToken).
		When(&eventv1.AnnounceResult{Token: token(1)}).Refuses(assignment.ErrInvalid).
		When(announce(1, 'a')).ThenTypes("ResultAnnounced").
		When(announce(1, 'a')).Nothing().
		When(announce(1, 'b')).Refuses(assignment.ErrSecondResult).
		When(committed(1, 'b')).Refuses(assignment.ErrSecondResult).
		When(result(1)).Refuses(assignment.ErrSecondResult).
		When(committed(1, 'a')).ThenTypes("ResultReturned").
		When(announce(1, 'a')).Refuses(assignment.ErrDuplicate)
}

func TestAnnouncementOutlastsALapse(t *testing.T) {
	lapse := func(attempt uint32) *eventv1.StripSlot {
		return &eventv1.StripSlot{Token: token(attempt), Reason: notResumed}
	}
	longTask(t).When(announce(1, 'a')).ThenTypes("ResultAnnounced").
		When(lapse(1)).ThenTypes("AssignmentStripped").
		When(dispatch(2)).ThenTypes("AssignmentDispatched").
		When(lapse(2)).ThenTypes("AssignmentStripped").
		When(announce(2, 'b')).ThenTypes("ResultAnnounced").
		When(announce(1, 'b')).Refuses(assignment.ErrSecondResult).
		When(committed(1, 'b')).Refuses(assignment.ErrSecondResult).
		When(committed(2, 'a')).Refuses(assignment.ErrSecondResult).
		When(committed(1, 'a')).ThenTypes("AssignmentDispatched", "ResultReturned")
}
