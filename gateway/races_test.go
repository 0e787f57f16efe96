package gateway_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func isCancel(m *workerv1.FromOrchestrator) bool { return m.GetTaskCancel() != nil }

// The gateway repeats the acknowledgement with growing pauses, so the result overtakes it.
func TestRunTimeOfATaskThatIsAcknowledgedDuringAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		w, _ := r.join(t, nil)
		m, _ := w.assign("job", r.spec(t, []byte("a")))
		r.host.unavailable.Store(true)
		w.sendAck(m.GetToken())
		time.Sleep(3 * time.Second)
		r.host.unavailable.Store(false)
		w.expectRecorded(m)
		if f := factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("job", 0), nil); f.RunMs != 3000 {
			t.Errorf("a task of 3000 ms ran for %d ms", f.RunMs)
		}
	})
}

func TestReconnectingDoesNotRenewTheTimeLimitOfALapsedTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, func(c *gateway.Config, _ *gateway.Deps) {
			c.DropGrace = time.Millisecond
			c.SettleTimeout = time.Second
		})
		r.host.executionTimeout = 20 * time.Second
		w, _ := r.join(t, nil)
		m, _ := w.assign("job", r.spec(t, []byte("a")))
		var resumed []uint64
		for range 4 {
			_ = w.conn.Close()
			time.Sleep(time.Second) // The task lapses.
			w, resumed = r.join(t, w.key, m.GetToken())
			if len(resumed) == 0 {
				return
			}
			w.keepAlive(8 * time.Second)
		}
		t.Error("a task with a time limit of 20 s was resumed after 24 s of work")
	})
}

// The slot's owner is another member, which has not heard of the worker's return.
func TestReturningWorkerKeepsItsTaskWhileItsAbsenceIsRecorded(t *testing.T) {
	t.Parallel()
	const absence = "not resumed in time"
	t.Run("unacknowledged", func(t *testing.T) {
		r, w, m, task := joinWithOrphan(t, nil)
		r.gw.Restore(task)
		r.gw.Recall(w.public(), m.GetToken(), absence)
		if _, held, _ := r.gw.Live(w.public()); held != 1 {
			t.Errorf("the worker holds %d tasks, want 1", held)
		}
		w.expectRecorded(m)
	})
	t.Run("unclaimed", func(t *testing.T) {
		r, w, m, task := joinWithOrphan(t, nil)
		r.gw.Recall(w.public(), m.GetToken(), absence)
		r.gw.Restore(task)
		w.expectRecorded(m)
		r.expectNothingSent(t)
	})
	t.Run("during the handshake", func(t *testing.T) {
		var r *rig
		var task actors.Task
		r = newRig(t, func(_ *gateway.Config, d *gateway.Deps) {
			d.Elsewhere = func(_ context.Context, worker, _ []byte, _ []uint64) []actors.Task {
				r.gw.Recall(worker, task.Token, absence)
				return []actors.Task{task}
			}
		})
		public, key, _ := ed25519.GenerateKey(nil)
		task = restoredTask(r, "job", public, r.spec(t, []byte("a")), 1)
		w, resumed := r.join(t, key, task.Token)
		if _, held, _ := r.gw.Live(w.public()); held != 1 || len(resumed) != 1 {
			t.Errorf("the worker resumes %v and holds %d tasks, want one", resumed, held)
		}
	})
}

// raceWithHandshake restores many tasks of an absent worker. It then calls act for each of them while the worker
// connects and reports them all. The two start at the same time, and the tasks spread the calls over the whole
// handshake. check receives the tokens of the tasks, and those that the worker may resume.
func raceWithHandshake(
	t *testing.T, act func(*rig, actors.Task), check func(w *scriptedWorker, tokens, resumed []uint64),
) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const grace = time.Second
		r := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) {
			withoutTrials(c, d)
			c.ReconnectGrace = grace
		})
		spec := r.spec(t, []byte("a"))
		for round := range soaktest.Size(4, 10, 400) {
			w, _ := r.join(t, nil)
			_ = w.conn.Close()
			synctest.Wait()
			var tasks []actors.Task
			var tokens []uint64
			for token := uint64(1); token <= 200; token++ {
				tasks = append(tasks, restoredTask(r, fmt.Sprint("job", round), w.public(), spec, token))
				tokens = append(tokens, token)
				r.gw.Deliver(tasks[token-1], true)
			}
			w = r.dial(t, w.key)
			w.hello()
			time.Sleep(grace * time.Duration(round%2)) // In every other round, the grace period ends at this instant.
			var acting sync.WaitGroup
			acting.Go(func() {
				for _, task := range tasks {
					act(r, task)
					for range round % 20 * 10 { // Vary the moment at which the two meet.
						r.gw.Live(task.Worker)
					}
				}
			})
			resumed := w.prove(tokens...)
			acting.Wait()
			w.profile(honestProfile())
			synctest.Wait()
			check(w, tokens, resumed)
			_ = w.conn.Close()
			time.Sleep(time.Second) // This keeps the handshakes below the gateway's rate limit.
		}
	})
}

func expectAllResumed(w *scriptedWorker, tokens, resumed []uint64) {
	w.t.Helper()
	_, held, _ := w.rig.gw.Live(w.public())
	sent := w.rig.gw.Stats().Delivered
	if !slices.Equal(resumed, tokens) || int(held) != len(tokens) || sent != 0 {
		w.t.Fatalf("of %d tasks, %d were resumed, %d are in flight and %d were sent again", len(tokens), len(resumed), held, sent)
	}
}

func TestGracePeriodEndsDuringTheHandshake(t *testing.T) {
	raceWithHandshake(t, func(*rig, actors.Task) {}, expectAllResumed)
}

func TestRestoreRacesWithTheHandshake(t *testing.T) {
	raceWithHandshake(t, func(r *rig, task actors.Task) { r.gw.Restore(task) }, expectAllResumed)
}

func TestRecallForAbsenceRacesWithTheHandshake(t *testing.T) {
	recall := func(r *rig, task actors.Task) { r.gw.Recall(task.Worker, task.Token, "not resumed in time") }
	raceWithHandshake(t, recall, expectAllResumed)
}

// Each task is either missing from Welcome or cancelled afterwards.
func TestRecallRacesWithTheHandshake(t *testing.T) {
	recall := func(r *rig, task actors.Task) { r.gw.Recall(task.Worker, task.Token, "decided") }
	raceWithHandshake(t, recall, func(w *scriptedWorker, _, resumed []uint64) {
		if _, held, _ := w.rig.gw.Live(w.public()); held != 0 {
			w.t.Fatalf("%d recalls were lost", held)
		}
		for _, token := range resumed {
			if m, _ := w.await("cancel", isCancel); m.GetTaskCancel().GetTokens()[0] != token {
				w.t.Fatalf("got %v, want the cancellation of task %d", m, token)
			}
		}
	})
}

// A worker ignores the cancellation of a task that it does not have, so the task must never arrive second. Each input
// is read in the background, and each recall meets that read at another moment.
func TestNoTaskFollowsItsCancellation(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	cancelled := map[uint64]bool{}
	for token := uint64(1); token <= soaktest.Size[uint64](200, 2000, 100_000); token++ {
		task := restoredTask(r, "job", w.public(), r.spec(t, fmt.Append(nil, token)), token)
		r.gw.Deliver(task, false)
		if token%8 == 0 { // Waiting for this task reads the messages about the earlier ones.
			w.await("task", func(m *workerv1.FromOrchestrator) bool {
				for _, c := range m.GetTaskCancel().GetTokens() {
					cancelled[c] = true
				}
				got := m.GetTaskAssign().GetToken()
				if cancelled[got] {
					t.Fatalf("task %d arrived after its own cancellation", got)
				}
				return got == token
			})
		}
		for range token % 500 {
			r.gw.Live(task.Worker)
		}
		r.gw.Recall(task.Worker, token, "the result is no longer needed")
		if token%5 == 0 { // A search for the task's worker has crossed the recall.
			r.gw.Restore(task)
		}
	}
}

// returnWhileStoring returns a worker that has reconnected while its result waits for the blob store.
func returnWhileStoring(t *testing.T, output []byte) (*rig, *scriptedWorker, *workerv1.TaskAssign) {
	r := newPipeRig(t, func(c *gateway.Config, _ *gateway.Deps) {
		c.MaxFrame = 1 << 20
		c.SettleTimeout = 5 * time.Second
	})
	w, _ := r.join(t, nil)
	spec := r.spec(t, []byte("a"))
	spec.Output = &eventv1.OutputSpec{MaxBytes: uint64(len(output))}
	m, _ := w.assign("job", spec)
	r.blobs.unavailable.Store(true)
	w.sendResult(w.result(m, output), output)
	synctest.Wait()
	_ = w.conn.Close()
	synctest.Wait()
	w, resumed := r.join(t, w.key, m.GetToken())
	if len(resumed) != 1 {
		t.Fatalf("the worker resumes %v, want its task", resumed)
	}
	return r, w, m
}

// The result is above the limit of the worker's tier, but its task allows it.
func TestLargeResultMayBeSentAgainWhileItIsStored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		output := make([]byte, 2<<20)
		r, w, m := returnWhileStoring(t, output)
		w.sendResult(w.result(m, output), output)
		synctest.Wait()
		r.blobs.unavailable.Store(false)
		if got := w.outcome(m.GetToken()).GetOutcome(); got != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
			t.Errorf("the outcome is %s, want that the result was recorded", got)
		}
	})
}

// A worker drops its result on any reply, so it must get none while the gateway may still lose its own copy.
func TestReturningWorkerKeepsItsResultUntilItIsStored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		output := []byte("x")
		r, w, m := returnWhileStoring(t, output)
		w.sendResult(w.result(m, output), output)
		w.await("request to reconnect", func(m *workerv1.FromOrchestrator) bool { return m.GetError() != nil })
		_ = w.conn.Close()
		r.blobs.unavailable.Store(false)
		if len(w.settled) > 0 {
			t.Fatalf("the worker got the reply %v to a result that was not stored", w.settled)
		}
		w, _ = r.join(t, w.key, m.GetToken())
		w.expectRecorded(m)
		r.expectStripCount(t, 0)
	})
}
