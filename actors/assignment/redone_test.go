package assignment_test

import (
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestFailureCountsOnlyIfTheNextWorkerSucceedsEasily(t *testing.T) {
	const failed = eventv1.StripReason_STRIP_REASON_WORKER_FAILED
	outOfMemory := stripped(1, failed, true)
	outOfMemory.Detail = "sandbox: out of memory"
	for name, c := range map[string]struct {
		lost   []events.Fact
		next   byte
		runMs  uint32
		blamed bool
	}{
		"timed out":          {[]events.Fact{stripped(1, ackTimeout, true)}, 2, 100, true},
		"failed":             {[]events.Fact{stripped(1, failed, true)}, 2, 100, true},
		"slow module":        {[]events.Fact{stripped(1, failed, true)}, 2, 2000, false},
		"greedy module":      {[]events.Fact{outOfMemory}, 2, 100, false},
		"connection lost":    {[]events.Fact{stripped(1, dropped, true)}, 2, 100, false},
		"taken back":         {[]events.Fact{stripped(1, eventv1.StripReason_STRIP_REASON_DRAINED, false)}, 2, 100, false},
		"no other worker":    {[]events.Fact{stripped(1, failed, true)}, 1, 100, false},
		"two workers failed": {[]events.Fact{stripped(1, failed, true), dispatched(2, 3), stripped(2, failed, true)}, 2, 100, false},
	} {
		result := returned(3)
		result.RunMs = c.runMs
		s := story.Of(t, &assignment.EntityType, slot).Given(dispatched(1, 1)).Given(c.lost...).Given(dispatched(3, c.next), result)
		blamed := slices.ContainsFunc(assignment.React(s.State().(assignment.State), []events.Fact{result}), func(e actors.Effect) bool {
			count, ok := e.(actors.CountWork)
			return ok && count.Delta.Redone == 1 && slices.Equal(count.Worker, key(1))
		})
		if blamed != c.blamed {
			t.Errorf("%s: blamed is %t", name, blamed)
		}
	}
}

func TestFailureDoesNotCountIfTheModuleTraps(t *testing.T) {
	trap := returned(2)
	trap.Status = eventv1.ResultStatus_RESULT_STATUS_TRAP
	s := story.Of(t, &assignment.EntityType, slot).Given(dispatched(1, 1), stripped(1, ackTimeout, true), dispatched(2, 2), trap)
	for _, e := range assignment.React(s.State().(assignment.State), []events.Fact{trap}) {
		if count, ok := e.(actors.CountWork); ok {
			t.Errorf("counted %v", count.Delta)
		}
	}
}
