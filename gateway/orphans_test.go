package gateway_test

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"net"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func noRemoteTasks(context.Context, []byte, []byte, []uint64) []actors.Task { return nil }

// joinWithOrphan connects a worker that holds a task whose slot was owned by a cluster member that
// has died.
func joinWithOrphan(t *testing.T, edit func(*gateway.Config, *gateway.Deps)) (r *rig, w *scriptedWorker, m *workerv1.TaskAssign, task actors.Task) {
	t.Helper()
	r = newRig(t, func(c *gateway.Config, d *gateway.Deps) {
		d.Elsewhere = noRemoteTasks
		if edit != nil {
			edit(c, d)
		}
	})
	public, key, _ := ed25519.GenerateKey(nil)
	spec := r.spec(t, []byte("a"))
	token := r.host.seedSlot(t, "job", spec, public)
	w, resume := r.join(t, key, token)
	if !slices.Equal(resume, []uint64{token}) {
		t.Fatalf("resumed %v, want %d", resume, token)
	}
	task = restoredTask(r, "job", public, spec, token)
	task.Acked = false // The acknowledgement was lost with the dead owner.
	m = &workerv1.TaskAssign{Token: token, Job: "job", Attempt: 1, Module: spec.GetModule(), InputSha256: spec.GetInput().GetSha256()}
	return r, w, m, task
}

// expectNothingSent checks that no task was sent again or stripped.
func (r *rig) expectNothingSent(t *testing.T) {
	t.Helper()
	if n := r.gw.Stats().Delivered; n != 0 {
		t.Errorf("%d tasks were sent, want 0", n)
	}
	r.expectStripCount(t, 0)
}

func (w *scriptedWorker) barrier() {
	w.t.Helper()
	empty := sha256.Sum256(nil)
	w.sendResult(&workerv1.TaskResult{Token: 4711, OutputSha256: empty[:]}, nil)
	w.outcome(4711)
}

// A worker's messages about a task are buffered until the slot's new owner restores it.
func TestAnOrphanedTaskIsAdopted(t *testing.T) {
	t.Parallel()
	t.Run("running", func(t *testing.T) {
		r, w, m, task := joinWithOrphan(t, nil)
		w.sendAck(m.GetToken())
		w.barrier()
		if !r.gw.Restore(task) {
			t.Fatal("Restore = false, want true")
		}
		factOf[*eventv1.TaskAcked](t, r.host, actors.SlotAddress("job", 0), nil)
		w.expectRecorded(m)
		r.expectNothingSent(t)
	})
	t.Run("finished", func(t *testing.T) {
		r, w, m, task := joinWithOrphan(t, nil)
		w.sendResult(w.result(m, []byte("x")), []byte("x"))
		w.barrier()
		if n := countFacts[*eventv1.ResultReturned](r.host); n != 0 {
			t.Fatalf("%d results were recorded before Restore", n)
		}
		for range 2 { // The second call has nothing left to do.
			if !r.gw.Restore(task) {
				t.Fatal("Restore = false, want true")
			}
		}
		if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
			t.Fatalf("outcome %s", o)
		}
		r.expectNothingSent(t)
	})
	t.Run("finished, over budget", func(t *testing.T) {
		r, w, m, task := joinWithOrphan(t, func(c *gateway.Config, _ *gateway.Deps) {
			c.MaxFrame, c.MaxFrameTier3, c.SessionBytesInFlight, c.MaxBytesInFlight = 1<<20, 1<<20, 1<<20, 1<<20
			c.MaxTempBytes = 1 << 20
		})
		out := make([]byte, 1<<20)
		w.sendResult(w.result(m, out), out)
		w.barrier()
		if !r.gw.Restore(task) {
			t.Fatal("Restore = false, want true")
		}
		if again, _ := w.await("the resent task", isAssign); again.GetTaskAssign().GetToken() != m.GetToken() {
			t.Fatalf("sent %v", again)
		}
		w.sendResult(w.result(m, out), out)
		if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
			t.Fatalf("outcome %s", o)
		}
		r.expectStripCount(t, 0)
	})
	t.Run("failed", func(t *testing.T) {
		r, w, m, task := joinWithOrphan(t, nil)
		w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskFailed{TaskFailed: &workerv1.TaskFailed{Token: m.GetToken(), Detail: "no memory"}}})
		w.barrier()
		if !r.gw.Restore(task) {
			t.Fatal("Restore = false, want true")
		}
		r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_WORKER_FAILED)
	})
	t.Run("recalled", func(t *testing.T) {
		r, w, m, _ := joinWithOrphan(t, nil)
		r.gw.Recall(w.public(), m.GetToken(), "decided")
		got, _ := w.await("cancel", func(m *workerv1.FromOrchestrator) bool { return m.GetTaskCancel() != nil })
		if !slices.Equal(got.GetTaskCancel().GetTokens(), []uint64{m.GetToken()}) {
			t.Fatalf("cancelled %v", got)
		}
		r.expectNothingSent(t)
	})
}

// A task that a worker brought from another member, and that no slot's owner claims within 30
// seconds, is cancelled and discarded.
func TestUnclaimedOrphanIsCancelled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := &instantHost{done: make(chan struct{}), gate: make(chan struct{})}
		_, key, _ := ed25519.GenerateKey(nil)
		gw, err := gateway.New(gateway.Config{Key: key, GroupKey: make([]byte, 16)}, gateway.Deps{
			Orchestrator: m, Blobs: &fakeBlobs{}, Challenges: &fakeChallenges{}, Log: discardLogger(),
			Admission: func() *eventv1.AdmissionPolicy { return nil },
			Elsewhere: func(ctx context.Context, _, _ []byte, _ []uint64) []actors.Task {
				<-ctx.Done() // The other members do not answer.
				return nil
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		m.gw = gw
		listener := &pipeListener{conns: make(chan net.Conn), done: make(chan struct{})}
		server := &http.Server{Handler: gw}
		served := make(chan struct{})
		go func() {
			_ = server.Serve(listener)
			close(served)
		}()
		_, worker, _ := ed25519.GenerateKey(nil)
		c := listener.dial()
		begin := time.Now()
		if err := bareHandshake(c, worker, 7, 8); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(begin); took != time.Second {
			t.Fatalf("the handshake took %s", took)
		}
		public := worker.Public().(ed25519.PublicKey)
		if !gw.Restore(actors.Task{Job: "job", Token: 8, Worker: public}) {
			t.Fatal("Restore = false, want true")
		}
		for r := bufio.NewReader(c); ; {
			message, err := readBareMessage(r)
			if err != nil {
				t.Fatal(err)
			}
			if message.GetTaskCancel() == nil {
				continue
			}
			if took := time.Since(begin); took != 31*time.Second || !slices.Equal(message.GetTaskCancel().GetTokens(), []uint64{7}) {
				t.Fatalf("after %s: %v", took, message)
			}
			break
		}
		if _, held, _ := gw.Live(public); held != 1 {
			t.Fatalf("the worker holds %d tasks, want only the restored one", held)
		}
		close(m.gate)
		_ = c.Close()
		_ = gw.Close()
		_ = server.Close()
		<-served
	})
}
