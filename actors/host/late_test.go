package host

import (
	"crypto/sha256"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A lateScene is a job whose first slot has lapsed, because worker 0 of the network "home" has left.
type lateScene struct {
	*fixture
	tasks  chan actors.Task
	lapsed actors.Task
}

func runLateScene(t *testing.T, test func(*testing.T, *lateScene)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &lateScene{fixture: newFixture(t, memlog.New(), nil), tasks: make(chan actors.Task, 8)}
		defer s.closeInBubble()
		s.onDeliver = func(task actors.Task) { s.tasks <- task }
		s.host.Start(t.Context(), Open{})
		id := s.submit(1)
		s.connect(0, "home")
		s.lapsed = <-s.tasks
		s.lose(s.lapsed)

		test(t, s)

		<-s.decided
		synctest.Wait()
		if j := s.state(id); j.Phase != job.Verified || len(j.Slots) != 2 || len(s.tasks) > 0 {
			t.Errorf("the job is %v with %d slots, and %d further tasks were delivered", j.Phase, len(j.Slots), len(s.tasks))
		}
		if stats, err := s.host.Stats(t.Context()); err != nil || stats.Dispatch.Jobs != 0 {
			t.Errorf("the dispatcher has kept the job: %+v, %v", stats.Dispatch, err)
		}
	})
}

// lose ends an attempt because its worker has left.
func (s *lateScene) lose(task actors.Task) {
	s.host.WorkerGone(task.Worker)
	s.host.Tell(actors.SlotAddress(task.Job, task.Slot), story.Command(0, &eventv1.StripSlot{
		Token:     task.Token,
		Reason:    eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED,
		Departure: new(eventv1.Departure),
	}), nil)
	synctest.Wait()
}

func (s *lateScene) connect(n int, group string) {
	w := anyWorker(n)
	w.Group = group
	s.host.WorkerReady(w)
	synctest.Wait()
}

func (s *lateScene) returnLate(want error) {
	s.t.Helper()
	sum := sha256.Sum256([]byte("right"))
	_, err := s.host.Do(s.t.Context(), actors.SlotAddress(s.lapsed.Job, 0), story.Command(0, &eventv1.ReturnResult{
		Token:       s.lapsed.Token,
		Status:      eventv1.ResultStatus_RESULT_STATUS_OK,
		Fuel:        7,
		Output:      &eventv1.BlobRef{Sha256: sum[:], Size: 5},
		Attestation: make([]byte, 64),
	}))
	if !errors.Is(err, want) {
		s.t.Fatalf("the late result: %v, want %v", err, want)
	}
	synctest.Wait()
}

func TestLateResultExcludesItsNetworkFromTheOtherSlot(t *testing.T) {
	runLateScene(t, func(t *testing.T, s *lateScene) {
		s.returnLate(nil)
		s.connect(1, "home")
		s.connect(2, "office")
		task := <-s.tasks
		if task.Group != "office" || task.Slot != 1 {
			t.Fatalf("slot %d went to the network %q", task.Slot, task.Group)
		}
		s.finish(task, "right")
	})
}

func TestLateResultFreesTheSlotsNextWorker(t *testing.T) {
	runLateScene(t, func(t *testing.T, s *lateScene) {
		s.connect(1, "office")
		overtaken := <-s.tasks
		s.returnLate(nil)
		s.mu.Lock()
		if !slices.Contains(s.recalled, overtaken.Token) {
			t.Error("the second attempt was not recalled")
		}
		s.mu.Unlock()
		s.finish(<-s.tasks, "right")
	})
}

func TestLateResultIsRefusedIfItsNetworkHasTheOtherSlot(t *testing.T) {
	runLateScene(t, func(_ *testing.T, s *lateScene) {
		s.connect(1, "office")
		first := <-s.tasks
		s.connect(2, "home")
		second := <-s.tasks
		s.returnLate(assignment.ErrStaleToken)
		s.finish(second, "right")
		synctest.Wait()
		s.returnLate(assignment.ErrStaleToken)
		s.finish(first, "right")
	})
}

func TestLostSlotReturnsToItsNetwork(t *testing.T) {
	for name, returning := range map[string]int{"the same worker": 2, "its neighbour": 3} {
		t.Run(name, func(t *testing.T) {
			runLateScene(t, func(t *testing.T, s *lateScene) {
				s.connect(1, "office")
				s.connect(2, "school")
				s.lose(<-s.tasks)
				s.lose(<-s.tasks)
				s.connect(returning, "school")
				task := <-s.tasks
				if task.Slot != 1 {
					t.Fatalf("the network that has lost slot 1 received slot %d", task.Slot)
				}
				s.returnLate(nil)
				s.finish(task, "right")
			})
		})
	}
}
