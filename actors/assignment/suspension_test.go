package assignment_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/story"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const hourUs = 3600 * 1_000_000

var (
	save    = &eventv1.RecordSave{Token: token(1)}
	leaving = &eventv1.StripSlot{Token: token(1), Reason: dropped, Departure: &eventv1.Departure{Started: true}, MayReturn: true}
	expire  = &eventv1.ExpireExecution{Attempt: 1}
)

// longTask returns a slot whose worker has acknowledged a task with a time limit of 100 hours.
func longTask(t *testing.T) *story.Story {
	long := dispatched(1, 1)
	long.ExecutionTimeoutMs = 100 * hourUs / 1000
	return story.Of(t, &assignment.EntityType, slot).Given(long).When(&eventv1.AckTask{Token: token(1)}).ThenTypes("TaskAcked")
}

func suspended(sinceUs, untilUs int64) *eventv1.AttemptSuspended {
	return &eventv1.AttemptSuspended{Attempt: 1, SinceUs: story.Start + sinceUs, UntilUs: story.Start + untilUs, Departure: leaving.Departure}
}

func TestSlotWaitsForASavedTask(t *testing.T) {
	longTask(t).When(save).Then(&eventv1.ProgressSaved{Attempt: 1}).
		When(save).Nothing().
		At(3 * hourUs).When(leaving).Then(suspended(3*hourUs, 27*hourUs)).
		Effects(actors.Arm{AtUs: story.Start + 27*hourUs, LongestMs: 24*hourUs/1000 + 1, Command: story.Command(0, expire)}).
		At(4 * hourUs).When(leaving).Nothing().
		When(dispatch(2)).Refuses(assignment.ErrNotWaiting).
		At(2 * hourUs).When(&eventv1.AckTask{Token: token(1)}).Nothing().
		At(8 * hourUs).When(&eventv1.AckTask{Token: token(1)}).Then(&eventv1.AttemptResumed{Attempt: 1, ExecutionDeadlineUs: story.Start + 105*hourUs}).
		At(104 * hourUs).When(expire).Then().
		When(result(1)).Then(returned(1))
}

func TestSlotDoesNotWaitWithoutASave(t *testing.T) {
	longTask(t).At(hourUs).When(leaving).ThenTypes("AssignmentStripped")
	longTask(t).When(save).ThenTypes("ProgressSaved").
		At(hourUs).When(leaving).ThenTypes("AttemptSuspended").
		When(&eventv1.StripSlot{Token: token(1), Reason: notResumed}).Then(stripped(1, notResumed, false)).
		When(dispatch(2)).ThenTypes("AssignmentDispatched").
		When(&eventv1.StripSlot{Token: token(2), Reason: notResumed, MayReturn: true}).Then(stripped(2, notResumed, false))
}

func TestClaimedSaveEarnsOnlyAProportionalWait(t *testing.T) {
	const second = 1_000_000
	longTask(t).When(save).ThenTypes("ProgressSaved").
		At(second).When(leaving).Then(suspended(second, 31*second)).
		At(21 * second).When(save).ThenTypes("AttemptResumed").
		When(leaving).Then(suspended(21*second, 31*second)).
		At(31 * second).When(save).ThenTypes("AttemptResumed").
		When(leaving).ThenTypes("AssignmentStripped")
}

func TestAttemptLapsesWhenItsWaitEnds(t *testing.T) {
	takeBack := &eventv1.TakeBackSlot{Lateness: &eventv1.Lateness{Worker: key(1), ElapsedMs: 5000, Groups: 1, Absent: true}}
	late := result(1)
	late.Attestation = make([]byte, 64)
	late.Late = true
	start := func() *story.Story {
		return longTask(t).When(save).ThenTypes("ProgressSaved").
			When(takeBack).Refuses(assignment.ErrStaleToken).
			At(hourUs).When(leaving).ThenTypes("AttemptSuspended")
	}
	for _, s := range []*story.Story{start().At(25 * hourUs).When(expire), start().When(takeBack)} {
		if state := s.ThenTypes("AssignmentStripped").State().(assignment.State); state.Counted > 0 {
			t.Error("the absence has used an attempt")
		}
		s.When(late).ThenTypes("AssignmentDispatched", "ResultReturned")
	}
}
