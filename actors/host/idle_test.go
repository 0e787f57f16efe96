package host

import (
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestWorkerWithLongTasksIsNotReloaded checks that a result does not cost a read of the worker's
// whole history, and that workers without results do not occupy memory.
func TestWorkerWithLongTasksIsNotReloaded(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	inBubble(t, "job-", func(c *Config) { c.Rooms = rooms.Of }, func(f *fixture, log *heldLog) {
		do := func(cmd *eventv1.Command) {
			if _, err := f.host.Do(f.t.Context(), actors.WorkerAddress(key(0)), cmd); err != nil {
				f.t.Fatal(err)
			}
		}
		expectAfter := func(d time.Duration, entities int) {
			f.t.Helper()
			time.Sleep(d)
			if s, err := f.host.Stats(f.t.Context()); err != nil || s.Entities != entities {
				f.t.Fatalf("%d entities after %s, want %d (error: %v)", s.Entities, d, entities, err)
			}
		}
		do(&eventv1.Command{Kind: &eventv1.Command_ConnectWorker{
			ConnectWorker: &eventv1.ConnectWorker{Key: key(0), Session: make([]byte, worker.SessionSize)},
		}})
		expectAfter(10*time.Second, 0)
		before := log.reads.Load()
		for range 5 {
			do(&eventv1.Command{Kind: &eventv1.Command_RecordWork{RecordWork: &eventv1.RecordWork{Delta: &eventv1.Tally{Agreed: 1}}}})
			expectAfter(5*time.Minute, 1)
		}
		if n := log.reads.Load() - before; n != 1 {
			f.t.Errorf("five results read %d streams, want 1", n)
		}
		expectAfter(time.Hour, 0)
	})
}
