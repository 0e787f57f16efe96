package gateway_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func TestDepartureUsesNoAttemptAndKeepsResultsValid(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *gateway.Config, _ *gateway.Deps) { c.DropGrace = time.Millisecond })
	w, _ := r.join(t, nil)
	jobs := []string{"a", "b", "c", "d", "e", "f", "g", "h", "i"}
	var tokens []uint64
	for _, job := range jobs {
		m, _ := w.assign(job, r.spec(t, []byte(job)))
		tokens = append(tokens, m.GetToken())
	}
	_ = w.conn.Close()
	var started []bool
	for _, job := range jobs {
		f := factOf[*eventv1.AssignmentStripped](t, r.host, actors.SlotAddress(job, 0), nil)
		if f.Counts || f.Departure == nil {
			t.Errorf("job %s: %v", job, f)
		}
		started = append(started, f.Departure.GetStarted())
	}
	if queued := slices.Index(started, false); queued < 1 || slices.Contains(started[queued:], true) {
		t.Errorf("started: %v, want only the oldest tasks", started)
	}

	if _, resume := r.join(t, nil, tokens...); len(resume) > 0 {
		t.Errorf("another worker has resumed %v", resume)
	}
	r.gw.Recall(w.public(), tokens[0], "the slot has closed")
	if _, resume := r.join(t, w.key, tokens...); !slices.Equal(resume, tokens[1:]) {
		t.Errorf("resumed %v, want %v", resume, tokens[1:])
	}
}

// A slot recalls a stripped task only after a write to the log, by which time the worker may have returned.
func TestResumedTaskSurvivesTheRecallOfItsStrip(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		moves bool
		next  string // the reason of a later recall, which must take effect
	}{
		"same member":    {next: "the slot has closed"},
		"another member": {moves: true, next: "the slot has closed"},
		"timeout":        {next: "not returned in time"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newPipeRig(t, func(c *gateway.Config, _ *gateway.Deps) { c.DropGrace = time.Millisecond })
				second := r
				if c.moves {
					second = newPipeRig(t, func(_ *gateway.Config, d *gateway.Deps) {
						d.Elsewhere = func(_ context.Context, worker, session []byte, held []uint64) []actors.Task {
							return r.gw.Yield(worker, session, held)
						}
					})
					r.host.other = second.gw
				}
				w, _ := r.join(t, nil)
				task, _ := w.assign("job", r.spec(t, []byte("a")))
				w.ack(task)
				written := make(chan struct{})
				r.host.Observe(func(to actors.Address, _ []events.Fact) { // Observers run before the effects.
					if to == actors.SlotAddress("job", 0) {
						<-written
					}
				})
				_ = w.conn.Close()
				r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
				w, _ = second.join(t, w.key, task.GetToken())
				close(written)
				synctest.Wait()
				second.gw.Recall(w.public(), task.GetToken(), "not resumed in time") // An absence after a restart.
				second.gw.Recall(w.public(), task.GetToken(), c.next)
				m, _ := w.await("cancel", func(m *workerv1.FromOrchestrator) bool { return m.GetTaskCancel() != nil })
				if reason := m.GetTaskCancel().GetReason(); reason != c.next {
					t.Errorf("the task was cancelled with the reason %q", reason)
				}
			})
		})
	}
}

func TestTaskThatWasSentAgainIsRecalledForAnAbsence(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		w, _ := r.join(t, nil)
		r.gw.Restore(actors.Task{Job: "job", Worker: w.public(), Token: 1, Spec: r.spec(t, []byte("a")), Acked: true})
		w.await("task", func(m *workerv1.FromOrchestrator) bool { return m.GetTaskAssign() != nil })
		synctest.Wait()
		r.gw.Recall(w.public(), 1, "not resumed in time")
		m, _ := w.await("cancel", func(m *workerv1.FromOrchestrator) bool { return m.GetTaskCancel() != nil })
		if reason := m.GetTaskCancel().GetReason(); reason != "not resumed in time" {
			t.Errorf("the task was cancelled with the reason %q", reason)
		}
	})
}

func TestTaskThatCrossesADrainIsHandedBack(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*scriptedWorker){
		"close frame": func(w *scriptedWorker) { w.conn.End(wire.CloseCode(0), "drained", time.Second) },
		"reset":       func(w *scriptedWorker) { _ = w.conn.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, nil)
			w, _ := r.join(t, nil)
			w.assign("job", r.spec(t, []byte("a")))
			w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Drain{Drain: &workerv1.Drain{}}})
			r.host.eventually(t, "draining", func() bool { return r.host.draining[string(w.public())] })
			end(w)
			r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_DRAINED)
		})
	}
}

func TestResultAfterATimeoutIsAcceptedInTheSameSession(t *testing.T) {
	t.Parallel()
	f := newFlakyWorker(t, 0)
	m, _ := f.w.assign("job", f.rig.spec(t, []byte("a")))
	f.expire(m)
	f.finish(m)
}

func TestResumedLapsedTaskIsRecalledAfterItsTimeLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, func(c *gateway.Config, _ *gateway.Deps) {
			c.DropGrace = time.Millisecond
			c.SettleTimeout = time.Second
			c.PingInterval = time.Second
		})
		r.host.executionTimeout = 20 * time.Second
		w, _ := r.join(t, nil)
		w = w.returnWithLapsedTasks()
		begin := time.Now()
		var cancelled []uint64
		for len(cancelled) < 2 {
			m, _ := w.await("cancel", func(m *workerv1.FromOrchestrator) bool { return m.GetTaskCancel() != nil })
			cancelled = append(cancelled, m.GetTaskCancel().GetTokens()...)
			if waited := time.Since(begin); waited < 20*time.Second || waited > 23*time.Second {
				t.Errorf("a task was recalled after %s", waited)
			}
		}
		_ = w.conn.Close()
		if _, resumed := r.join(t, w.key, cancelled...); len(resumed) > 0 {
			t.Errorf("resumed %v again", resumed)
		}
	})
}

func TestLapsedTasksDoNotDelayABenchmarkForEver(t *testing.T) {
	t.Parallel()
	for _, cause := range []string{"recheck", "expiry"} {
		t.Run(cause, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) {
					c.DropGrace = time.Millisecond
					c.SettleTimeout = 4 * time.Second
					policy := proto.CloneOf(d.Admission())
					if cause == "expiry" {
						policy.ProofTtlS = 1
					}
					d.Admission = func() *eventv1.AdmissionPolicy { return policy }
				})
				r.host.executionTimeout = 5 * time.Second
				var w *scriptedWorker
				if cause == "recheck" {
					w = r.joinBelowClaim(t, 0)
				} else {
					w, _ = r.join(t, nil)
				}
				w = w.returnWithLapsedTasks()
				begin := time.Now() // The time limit of a resumed task starts here.
				if cause == "expiry" {
					w.failRemeasurementAfter(2 * time.Second)
				}
				w.expectTier(2) // The benchmark is due within 2 s, and then waits for the time limit and SettleTimeout.
				if waited := time.Since(begin); waited < 9*time.Second || waited > 12*time.Second {
					t.Errorf("the benchmark waited for %s, want between 9 and 12 s", waited)
				}
			})
		})
	}
}

// returnWithLapsedTasks loses a task for each core by disconnecting, and resumes them in a new session.
func (w *scriptedWorker) returnWithLapsedTasks() *scriptedWorker {
	w.t.Helper()
	r := w.rig
	r.host.waitReady(w.t, w.public())
	a, _ := w.assign("a", r.spec(w.t, []byte("a")))
	b, _ := w.assign("b", r.spec(w.t, []byte("b")))
	_ = w.conn.Close()
	r.expectStripped(w.t, "a", eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
	r.expectStripped(w.t, "b", eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
	next, resumed := r.join(w.t, w.key, a.GetToken(), b.GetToken())
	if len(resumed) != 2 {
		w.t.Fatalf("resumed %v, want both tasks", resumed)
	}
	return next
}
