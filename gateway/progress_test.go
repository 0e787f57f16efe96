package gateway_test

import (
	"cmp"
	"crypto/ed25519"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// slowUplink is a rate just above the minimum, in bytes per second.
const slowUplink = 20 << 10

func TestUploadOfARecalledTask(t *testing.T) {
	t.Parallel()
	output := make([]byte, 25*slowUplink)
	for name, c := range map[string]struct {
		maxOutput uint64
		before    func(*scriptedWorker, *workerv1.TaskAssign)
		timeouts  int
	}{
		"crosses the recall": {},
		"too large":          {maxOutput: 100, timeouts: 1},
		"long after":         {before: func(w *scriptedWorker, _ *workerv1.TaskAssign) { w.keepAlive(2 * time.Minute) }, timeouts: 1},
		"repeated": {before: func(w *scriptedWorker, m *workerv1.TaskAssign) {
			w.sendResult(w.result(m, output), output)
			w.outcome(m.GetToken())
		}, timeouts: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, l := newTimedRig(t), new(link)
				r.dialer = l.dialer(t, r)
				w, _ := r.join(t, nil)
				spec := r.spec(t, []byte("a"))
				spec.Output = &eventv1.OutputSpec{MaxBytes: c.maxOutput}
				r.host.enforceDeadlines.Store(false)
				m, _ := w.assign("recalled", spec)
				w.ack(m)
				synctest.Wait()
				r.host.enforceDeadlines.Store(true)
				r.gw.Recall(w.public(), m.GetToken(), "a spare has won")
				if c.before != nil {
					c.before(w, m)
				}
				w.holdTask()
				l.up.rate.Store(slowUplink)
				w.sendResult(w.result(m, output), output)
				time.Sleep(20 * time.Second)
				if n := countFacts[*eventv1.ExecutionTimedOut](r.host); n != c.timeouts {
					t.Errorf("%d tasks timed out, want %d", n, c.timeouts)
				}
			})
		})
	}
}

// keepAlive lets time pass, during which the worker sends a message every second.
func (w *scriptedWorker) keepAlive(d time.Duration) {
	for range d / time.Second {
		time.Sleep(time.Second)
		w.barrier()
	}
}

// The session has no task when the upload is first checked. The new task's acknowledgement would
// arrive after the upload.
func TestUploadExcusesATaskThatArrivesDuringIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, l, output := newTimedRig(t), new(link), make([]byte, 25*slowUplink)
		r.dialer = l.dialer(t, r)
		w, _ := r.join(t, nil)
		m := w.holdTask()
		l.up.rate.Store(slowUplink)
		w.sendResult(w.result(m, output), output)
		time.Sleep(time.Second)
		r.gw.Recall(w.public(), m.GetToken(), "a spare has won")
		time.Sleep(time.Second)
		r.start(t, "new", 10, w.public())
		time.Sleep(20 * time.Second)
		if _, held, _ := r.gw.Live(w.public()); held != 1 {
			t.Errorf("the worker holds %d tasks, want 1", held)
		}
	})
}

func TestUploadOfAnOrphan(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		claim     string
		maxOutput uint64
		keptFor   time.Duration // 0 if the other task is kept throughout
	}{
		"adopted":            {claim: "adopt"},
		"recalled":           {claim: "recall"},
		"adopted, too large": {claim: "adopt", maxOutput: 100, keptFor: 15 * time.Second},
		"never claimed":      {keptFor: 15 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, l := newPipeRig(t, func(_ *gateway.Config, d *gateway.Deps) { d.Elsewhere = noRemoteTasks }), new(link)
				r.dialer = l.dialer(t, r)
				public, key, _ := ed25519.GenerateKey(nil)
				spec, output := r.spec(t, []byte("a")), make([]byte, 70*slowUplink)
				spec.Output = &eventv1.OutputSpec{MaxBytes: c.maxOutput}
				token := r.host.seedSlot(t, "job", spec, public)
				w, _ := r.join(t, key, token)
				r.host.executionTimeout = 10 * time.Second
				r.host.enforceDeadlines.Store(true)
				w.holdTask()
				l.up.rate.Store(slowUplink)
				m := &workerv1.TaskAssign{Token: token, Job: "job", Module: spec.GetModule(), InputSha256: spec.GetInput().GetSha256()}
				w.sendResult(w.result(m, output), output)
				time.Sleep(3 * time.Second)
				switch c.claim {
				case "adopt":
					r.gw.Restore(restoredTask(r, "job", public, spec, token))
				case "recall":
					r.gw.Recall(public, token, "decided")
				}
				time.Sleep(cmp.Or(c.keptFor, time.Minute) - 3*time.Second)
				lost := countFacts[*eventv1.ExecutionTimedOut](r.host) > 0
				if n := r.gw.Stats().Sessions; lost != (c.keptFor > 0) || n != 1 {
					t.Errorf("a task timed out: %t; %d sessions", lost, n)
				}
			})
		})
	}
}
