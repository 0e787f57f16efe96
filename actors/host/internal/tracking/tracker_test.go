package tracking

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
)

// alone is a member that owns every job and has no peers.
type alone struct{}

func (alone) Send(string, any)              {}
func (alone) OwnsJob(string) bool           { return true }
func (alone) Deliver(actors.Task, bool)     {}
func (alone) Recall([]byte, uint64, string) {}

func attempt(slot uint32, worker string, token uint64) actors.Task {
	return actors.Task{Job: "job", Slot: slot, Worker: []byte(worker), Token: token}
}

func release(slot uint32, worker string) actors.Release {
	return actors.Release{Job: "job", Holder: actors.Holder{Slot: slot, Worker: []byte(worker)}}
}

// On a log that cannot fence, a replaced member may end an attempt and start the next. The owner then sees only the
// effects of the later attempt.
func TestAttemptThatAnotherMemberEndedIsForgotten(t *testing.T) {
	tr := New(t.Context(), alone{}, alone{}, nil)
	expect := func(when string, want int) {
		t.Helper()
		if tr.Len() != want || len(tr.holders) != want {
			t.Errorf("%s: %d attempts and %d holders, want %d", when, tr.Len(), len(tr.holders), want)
		}
	}
	for slot := range uint32(3) {
		tr.Deliver(attempt(slot, "first", uint64(slot)), false)
	}
	tr.Deliver(attempt(0, "second", 10), false)
	expect("after the next attempt of a slot", 3)
	tr.Release(release(0, "second"))
	expect("after the end of that attempt", 2)
	tr.Release(release(1, "second"))
	expect("after the end of an attempt that was never delivered here", 1)
	tr.DropJobs(func(string) bool { return true })
	expect("after the loss of the shard", 0)
}
