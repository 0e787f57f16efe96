package gateway

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// goneIgnorer is the part of an Orchestrator that a gateway without sessions needs.
type goneIgnorer struct{ Orchestrator }

func (goneIgnorer) WorkerGone([]byte) {}

func TestOldestLapsedTasksAndEmptyTablesAreDropped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := &Gateway{ctx: t.Context(), cfg: Config{ReconnectGrace: time.Hour}, deps: Deps{Orchestrator: goneIgnorer{}}}
		key := func(i byte) []byte { return append(make([]byte, 31), i) }
		tables := func() (n int) {
			g.workers.each(func(*workerEntry) { n++ })
			return n
		}
		for i := range byte(20) {
			g.Deliver(actors.Task{Worker: key(i), Token: 1}, true)
			g.Recall(key(i), 1, assignment.RecallText(eventv1.StripReason_STRIP_REASON_ACK_TIMEOUT))
			time.Sleep(time.Second)
		}
		g.workers.trimLapsed(8)
		if n := tables(); n != 7 || g.workers.lapsed.Load() != 7 || g.workers.find([32]byte(key(13)), nil) == nil {
			t.Errorf("%d tables with %d lapsed tasks are left, want the newest 7", n, g.workers.lapsed.Load())
		}
		for i := range byte(20) {
			g.Recall(key(i), 1, "the result is no longer needed")
		}
		time.Sleep(2 * time.Minute)
		if n := tables(); n != 0 || g.workers.lapsed.Load() != 0 || g.workers.awaited.Load() != 0 {
			t.Errorf("%d tables are left after all slots have closed", n)
		}
	})
}
