package gateway_test

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// missAckDeadline receives a task and lets its acknowledgement deadline pass. It needs synctest's
// fake clock.
func (w *scriptedWorker) missAckDeadline(job string) *workerv1.TaskAssign {
	w.t.Helper()
	const timeout = 5 * time.Millisecond
	w.rig.host.submit(job, w.rig.spec(w.t, []byte("a")))
	w.rig.host.assign(w.t, job, 0, w.public(), timeout)
	m, _ := w.await("task", isAssign)
	time.Sleep(2 * timeout)
	return m.GetTaskAssign()
}

// expireAck fires the timer of a task's acknowledgement deadline, which recalls the task.
func (r *rig) expireAck(t *testing.T, m *workerv1.TaskAssign) error {
	_, err := r.host.Do(t.Context(), actors.SlotAddress(m.GetJob(), 0), &eventv1.Command{Kind: &eventv1.Command_ExpireAck{
		ExpireAck: &eventv1.ExpireAck{Attempt: 1},
	}})
	return err
}

// expectCredits waits until all goroutines of the synctest bubble are idle, and then checks the
// credits that the dispatcher has for the worker.
func (w *scriptedWorker) expectCredits(want uint32) {
	w.t.Helper()
	synctest.Wait()
	h := w.rig.host
	h.mu.Lock()
	got := h.ready[string(w.public())].Credits
	h.mu.Unlock()
	if got != want {
		w.t.Fatalf("the dispatcher has %d credits for the worker, want %d", got, want)
	}
}

// A worker that does not acknowledge a task gets no new tasks until it sends a message.
func TestUnresponsiveWorkerGetsNoNewTasks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		w, _ := r.join(t, nil)
		m := w.missAckDeadline("unanswered")
		if err := r.expireAck(t, m); err != nil {
			t.Fatal(err)
		}
		w.expectCredits(0)
		r.host.submit("next", r.spec(t, []byte("b")))
		r.host.dispatch(t, "next", 0, w.public()) // This simulates a dispatch that was already in progress.
		r.expectStripped(t, "next", eventv1.StripReason_STRIP_REASON_UNDELIVERED)
		w.sendAck(m.GetToken())
		w.expectCredits(8)
		w.completeTask("awake")
	})
}

// logHook is a log handler that calls a function with each message.
type logHook func(message string)

func (logHook) Enabled(context.Context, slog.Level) bool { return true }
func (h logHook) WithAttrs([]slog.Attr) slog.Handler     { return h }
func (h logHook) WithGroup(string) slog.Handler          { return h }

func (h logHook) Handle(_ context.Context, r slog.Record) error {
	h(r.Message)
	return nil
}

// A worker gets its credits back if it responds while the gateway is still reporting it as
// unresponsive. An idle worker sends no further message, so it would otherwise never get a task again.
func TestWorkerRespondsWhileItIsReportedAsUnresponsive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var whileLogging func()
		r := newPipeRig(t, func(_ *gateway.Config, d *gateway.Deps) {
			d.Log = slog.New(logHook(func(message string) {
				if message == "worker is unresponsive" {
					whileLogging()
				}
			}))
		})
		w, _ := r.join(t, nil)
		m := w.missAckDeadline("late")
		whileLogging = func() {
			w.sendAck(m.GetToken())
			synctest.Wait()
		}
		if err := r.expireAck(t, m); err != nil {
			t.Fatal(err)
		}
		w.expectCredits(8)
	})
}

// However a late acknowledgement and the recall of its task interleave, the worker ends up with its
// credits.
func TestLateAckRacesWithRecall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		w, _ := r.join(t, nil)
		for i := range soaktest.Size(100, 1000, 5000) {
			m := w.missAckDeadline(fmt.Sprint("job ", i))
			w.sendAck(m.GetToken())
			r.gw.Recall(w.public(), m.GetToken(), "late")
			w.expectCredits(8)
		}
	})
}

// A drain and a reinstatement take effect in the order in which they were recorded. The worker is
// told to reconnect, which is the only way to end a drain.
func TestDrainThatIsRevokedAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		for range 20 {
			w, _ := r.join(t, nil)
			r.host.announce(actors.WorkerAddress(w.public()), &eventv1.WorkerDrained{By: "operator", Reason: "maintenance"})
			r.host.announce(actors.WorkerAddress(w.public()), &eventv1.WorkerReinstated{By: "operator", Reason: "a mistake"})
			w.expectClose(workerv1.ErrorCode_ERROR_CODE_DRAINING)
		}
	})
}
