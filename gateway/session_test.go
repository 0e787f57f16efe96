package gateway_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func TestTaskAckIsRecorded(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	a, _ := w.assign("a", r.spec(t, []byte("a")))
	b, _ := w.assign("b", r.spec(t, []byte("b")))
	w.sendAck(a.GetToken(), b.GetToken())
	factOf[*eventv1.TaskAcked](t, r.host, actors.SlotAddress("a", 0), nil)
	factOf[*eventv1.TaskAcked](t, r.host, actors.SlotAddress("b", 0), nil)
}

// A task's run time is recorded whether or not its result arrives before its acknowledgement is
// forwarded.
func TestQuickTasksAreMeasured(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	m, input := w.assign("quick", r.spec(t, []byte("input")))
	w.ack(m)
	time.Sleep(10 * time.Millisecond) // This is the task's run time.
	w.sendResult(w.result(m, input), input)
	f := factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("quick", 0), nil)
	if f.RunMs == 0 {
		t.Errorf("recorded %v", f)
	}
}

func TestWorkerMayFailATask(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	m, _ := w.assign("job", r.spec(t, []byte("a")))
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskFailed{TaskFailed: &workerv1.TaskFailed{Token: m.GetToken(), Detail: "out of memory"}}})
	f := factOf[*eventv1.AssignmentStripped](t, r.host, actors.SlotAddress("job", 0), nil)
	if f.GetReason() != eventv1.StripReason_STRIP_REASON_WORKER_FAILED || f.GetDetail() != "out of memory" {
		t.Fatalf("stripped %v", f)
	}
}

func TestRecallCancelsTaskOnWorker(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	m, _ := w.assign("job", r.spec(t, []byte("a")))
	if _, err := r.host.Do(t.Context(), actors.SlotAddress("job", 0), &eventv1.Command{Kind: &eventv1.Command_CancelSlot{
		CancelSlot: &eventv1.CancelSlot{Reason: "decided"},
	}}); err != nil {
		t.Fatal(err)
	}
	got, _ := w.await("cancel", func(m *workerv1.FromOrchestrator) bool { return m.GetTaskCancel() != nil })
	if !slices.Equal(got.GetTaskCancel().GetTokens(), []uint64{m.GetToken()}) {
		t.Fatalf("cancelled %v", got)
	}
	w.sendResult(w.result(m, []byte("x")), []byte("x"))
	if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_STALE {
		t.Fatalf("result of a cancelled task: %s", o)
	}
}

// A worker that connects again with the same key keeps exactly the tasks that it still holds.
func TestSameKeyConnectsAgain(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	old, _ := r.join(t, nil)
	kept, _ := old.assign("kept", r.spec(t, []byte("a")))
	lost, _ := old.assign("lost", r.spec(t, []byte("b")))
	old.ack(lost)
	w, resume := r.join(t, old.key, kept.GetToken(), 4711)
	if !slices.Equal(resume, []uint64{kept.GetToken()}) {
		t.Fatalf("resumed %v, want %d", resume, kept.GetToken())
	}
	old.expectClose(workerv1.ErrorCode_ERROR_CODE_REPLACED)
	r.host.mu.Lock()
	if n := r.host.gone[string(w.public())]; n != 0 { // WorkerGone would make the dispatcher forget the worker's tasks.
		t.Errorf("WorkerGone was called %d times, want 0", n)
	}
	r.host.mu.Unlock()
	r.expectStripped(t, "lost", eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
	w.sendResult(w.result(kept, []byte("x")), []byte("x"))
	if o := w.outcome(kept.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
		t.Fatalf("resumed task: %s", o)
	}
	if n := countFacts[*eventv1.AssignmentStripped](r.host); n != 1 {
		t.Fatalf("%d tasks were stripped, want 1", n)
	}
}

// A worker whose earlier benchmark results are still valid is not benchmarked again.
func TestValidProofSkipsBenchmark(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	_ = w.conn.Close()
	r.host.eventually(t, "gone", func() bool { _, ok := r.host.ready[string(w.public())]; return !ok })
	taken := r.challenges.n.Load()
	r.join(t, w.key)
	if n := r.challenges.n.Load(); n != taken {
		t.Fatalf("the worker got %d more challenges, want 0", n-taken)
	}
}

func restoredTask(r *rig, job string, key []byte, spec *eventv1.JobSpec, token uint64) actors.Task {
	return actors.Task{
		Job: job, Token: token, Attempt: 1, Worker: key, ExecutionTimeoutMs: 10_000, Acked: true,
		Spec: spec, Policy: &eventv1.JobPolicy{RequireAttestation: true},
	}
}

// seedSlot puts a slot into the dispatched state without delivering its task, as after a restart.
func (h *fakeHost) seedSlot(t *testing.T, job string, spec *eventv1.JobSpec, key []byte) (token uint64) {
	t.Helper()
	h.submit(job, spec)
	seed := bytes.Repeat([]byte{1}, 16)
	h.mu.Lock()
	defer h.mu.Unlock()
	e := h.entity(actors.SlotAddress(job, 0))
	d, err := e.Decide(actors.Rules, &eventv1.Command{AtUs: 1, Kind: &eventv1.Command_DispatchSlot{DispatchSlot: &eventv1.DispatchSlot{
		Worker: key, AckTimeoutMs: 5000, ExecutionTimeoutMs: 10_000, MaxAttempts: 5, Seed: seed, Candidates: [][]byte{key[:8]},
	}}})
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range d.Facts {
		if err := e.Evolve(f); err != nil {
			t.Fatal(err)
		}
	}
	return d.Facts[0].(*eventv1.AssignmentDispatched).GetToken()
}

func TestTasksFromBeforeARestart(t *testing.T) {
	t.Parallel()
	t.Run("resumed", func(t *testing.T) {
		r := newRig(t, nil)
		public, key, _ := ed25519.GenerateKey(nil)
		spec := r.spec(t, []byte("a"))
		token := r.host.seedSlot(t, "job", spec, public)
		r.gw.Deliver(restoredTask(r, "job", public, spec, token), true)
		w, resume := r.join(t, key, token)
		if !slices.Equal(resume, []uint64{token}) {
			t.Fatalf("resumed %v", resume)
		}
		sum := []byte("out")
		assign := &workerv1.TaskAssign{Token: token, Job: "job", Module: spec.GetModule(), InputSha256: spec.GetInput().GetSha256()}
		w.sendResult(w.result(assign, sum), sum)
		if o := w.outcome(token).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
			t.Fatalf("outcome %s", o)
		}
	})
	t.Run("forgotten by the worker", func(t *testing.T) {
		r := newRig(t, nil)
		public, key, _ := ed25519.GenerateKey(nil)
		spec := r.spec(t, []byte("a"))
		token := r.host.seedSlot(t, "job", spec, public)
		r.gw.Deliver(restoredTask(r, "job", public, spec, token), true)
		r.join(t, key)
		r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_NOT_RESUMED)
	})
	t.Run("worker does not reconnect", func(t *testing.T) {
		r := newRig(t, func(c *gateway.Config, _ *gateway.Deps) {
			c.ReconnectGrace, c.PingInterval = 50*time.Millisecond, 200*time.Millisecond
		})
		public, _, _ := ed25519.GenerateKey(nil)
		spec := r.spec(t, []byte("a"))
		token := r.host.seedSlot(t, "job", spec, public)
		r.gw.Deliver(restoredTask(r, "job", public, spec, token), true)
		r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_NOT_RESUMED)
	})
	t.Run("worker connects before the task is restored", func(t *testing.T) {
		r := newRig(t, nil)
		w, _ := r.join(t, nil)
		spec := r.spec(t, []byte("a"))
		token := r.host.seedSlot(t, "job", spec, w.public())
		r.gw.Deliver(restoredTask(r, "job", w.public(), spec, token), true)
		m, payload := w.await("task", func(m *workerv1.FromOrchestrator) bool { return m.GetTaskAssign() != nil })
		if m.GetTaskAssign().GetToken() != token || string(payload) != "a" {
			t.Fatalf("got %v", m)
		}
	})
}

func TestUndeliverable(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	public, _, _ := ed25519.GenerateKey(nil)
	r.host.submit("job", r.spec(t, []byte("a")))
	r.host.dispatch(t, "job", 0, public)
	r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_UNDELIVERED)
}

func TestBannedWorkerIsClosed(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	w.assign("job", r.spec(t, []byte("a")))
	address := actors.WorkerAddress(w.public())
	if _, err := r.host.Do(t.Context(), address, &eventv1.Command{Kind: &eventv1.Command_BanWorker{BanWorker: &eventv1.BanWorker{By: "op", Reason: "lies"}}}); err != nil {
		t.Fatal(err)
	}
	w.expectClose(workerv1.ErrorCode_ERROR_CODE_BANNED)
	r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_BANNED)
	again := r.dial(t, w.key)
	again.hello()
	again.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Proof{Proof: again.proof()}})
	m, _ := again.await("rejected", func(m *workerv1.FromOrchestrator) bool { return m.GetRejected() != nil })
	if m.GetRejected().GetReason() != eventv1.RejectionReason_REJECTION_REASON_BANNED {
		t.Fatalf("got %v", m)
	}
}

func TestDemotedWorkerIsTestedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		w, _ := r.join(t, nil)
		before := r.challenges.n.Load()
		address := actors.WorkerAddress(w.public())
		r.host.announce(address, &eventv1.TierChanged{From: 2, To: 0, Why: "drift"})
		if m := w.answerChallenges(rightAnswer); m.GetAdmitted().GetTier() != 2 {
			t.Fatalf("got %v", m)
		}
		if r.challenges.n.Load() == before {
			t.Fatal("the worker was admitted again without a benchmark")
		}
		r.host.waitReady(t, w.public())
		m, _ := w.assign("job", r.spec(t, []byte("a")))
		w.sendResult(w.result(m, []byte("x")), []byte("x"))
		if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
			t.Fatalf("outcome %s", o)
		}
	})
}

func TestDrainWaitsForTasksAndRefusesNewWorkers(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	m, _ := w.assign("job", r.spec(t, []byte("a")))
	ended := make(chan error, 1)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	go func() { ended <- r.gw.Drain(ctx) }()
	w.await("drain", func(m *workerv1.FromOrchestrator) bool { return m.GetDrain() != nil })
	r.host.eventually(t, "draining", func() bool { return r.host.draining[string(w.public())] })
	select {
	case err := <-ended:
		t.Fatalf("drained with a task in flight: %v", err)
	default:
	}
	resp, err := http.Get(r.url + "/ws/worker")
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusServiceUnavailable || resp.Header.Get("Shardy-Error") != "DRAINING" {
		t.Fatalf("a new worker got %s %v", resp.Status, resp.Header)
	}
	w.sendResult(w.result(m, []byte("x")), []byte("x"))
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	go r.gw.Close()
	w.expectClose(workerv1.ErrorCode_ERROR_CODE_DRAINING)
	if n := countFacts[*eventv1.AssignmentStripped](r.host); n != 0 {
		t.Fatalf("%d tasks were stripped, want 0", n)
	}
}

// Tasks that are in flight when the gateway closes stay assigned, so that their workers can resume
// them.
func TestCloseKeepsTasksAssigned(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	w.assign("job", r.spec(t, []byte("a")))
	go r.gw.Close()
	w.expectClose(workerv1.ErrorCode_ERROR_CODE_DRAINING)
	factOf[*eventv1.WorkerDisconnected](t, r.host, actors.WorkerAddress(w.public()), nil)
	if n := countFacts[*eventv1.AssignmentStripped](r.host); n != 0 {
		t.Fatalf("%d tasks were stripped, want 0", n)
	}
}

func TestWorkerDrainStopsNewWork(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Drain{Drain: &workerv1.Drain{}}})
	r.host.eventually(t, "draining", func() bool { return r.host.draining[string(w.public())] })
	r.host.submit("job", r.spec(t, []byte("a")))
	r.host.dispatch(t, "job", 0, w.public())
	r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_UNDELIVERED)
}

// A brief outage of the store does not lose a result.
func TestResultWaitsForTheStore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		w, _ := r.join(t, nil)
		m, _ := w.assign("job", r.spec(t, []byte("a")))
		r.blobs.unavailable.Store(true)
		w.sendResult(w.result(m, []byte("x")), []byte("x"))
		w.sendResult(w.result(m, []byte("x")), []byte("x"))
		if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_DUPLICATE {
			t.Fatalf("second: %s", o)
		}
		r.host.unavailable.Store(true)
		r.blobs.unavailable.Store(false)
		time.AfterFunc(50*time.Millisecond, func() { r.host.unavailable.Store(false) })
		if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
			t.Fatalf("first: %s", o)
		}
	})
}

// A store that is unreadable for a second does not make a delivery fail.
func TestInputWaitsForTheStore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		w, _ := r.join(t, nil)
		spec := r.spec(t, []byte("a"))
		r.blobs.failingReads.Store(10)
		if _, input := w.assign("job", spec); string(input) != "a" {
			t.Fatalf("got %q", input)
		}
		if n := countFacts[*eventv1.AssignmentStripped](r.host); n != 0 || r.blobs.failingReads.Load() >= 0 {
			t.Fatalf("%d tasks were stripped and %d failing reads remain, want none", n, r.blobs.failingReads.Load())
		}
	})
}

func TestSlowReader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, func(c *gateway.Config, _ *gateway.Deps) { c.MessagesPerSecond = 1 << 20 })
		w, _ := r.join(t, nil)
		m, _ := w.assign("job", r.spec(t, []byte("a")))
		stale := w.result(m, nil)
		stale.Token++
		w.sendResult(stale, nil)
		synctest.Wait() // The gateway's writer blocks, because the worker reads no replies.
		w.send(slices.Repeat([][]byte{w.encode(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskResult{TaskResult: stale}}), nil}, 17_000)...)
		r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
		eventually(t, "closed as a slow reader", func() bool { return r.gw.Stats().Closed["SLOW_READER"] == 1 })
	})
}

func TestSilentWorkerTimesOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// Until this is set, silence is ignored, because the handshake may be slow on a busy machine.
		var watched atomic.Bool
		r := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) {
			c.PingInterval = 100 * time.Millisecond
			d.Paused = func() (woke, forgiven time.Time) {
				if !watched.Load() {
					woke = time.Now()
				}
				return woke, forgiven
			}
		})
		w, _ := r.join(t, nil)
		w.assign("job", r.spec(t, []byte("a"))) // After this the worker does not even answer pings.
		watched.Store(true)
		r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
		eventually(t, "counted as a timeout", func() bool { return r.gw.Stats().Closed["TIMEOUT"] == 1 })
	})
}

func TestPayloadThatNeverComes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, func(c *gateway.Config, _ *gateway.Deps) {
			c.PayloadTimeout, c.PingInterval, c.Silence = 50*time.Millisecond, 100*time.Millisecond, testTimeout
		})
		w, _ := r.join(t, nil)
		m, _ := w.assign("job", r.spec(t, []byte("a")))
		w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskResult{TaskResult: w.result(m, []byte("x"))}})
		w.expectClose(workerv1.ErrorCode_ERROR_CODE_PAYLOAD_MISSING)
		r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_PROTOCOL)
	})
}

func TestTooManyMessages(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *gateway.Config, _ *gateway.Deps) { c.MessagesPerSecond = 100 })
	w, _ := r.join(t, nil)
	credits := w.encode(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Credits{Credits: &workerv1.Credits{Credits: 1}}})
	w.send(slices.Repeat([][]byte{credits}, 1000)...) // This is ten times the limit.
	w.expectClose(workerv1.ErrorCode_ERROR_CODE_RATE)
}

// A flood of handshakes is refused before the upgrade and does not disturb existing sessions.
func TestTenThousandHandshakes(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	r := newRig(t, func(c *gateway.Config, _ *gateway.Deps) { c.HandshakesPerSecond, c.HandshakeBurst = 100, 100 })
	w, _ := r.join(t, nil)
	begin := time.Now()
	refused := 0
	for i := range 10_000 {
		req := httptest.NewRequest(http.MethodGet, "/ws/worker", nil)
		req.RemoteAddr = "203.0.113." + string(rune('0'+i%10)) + ":1234"
		rec := httptest.NewRecorder()
		r.gw.ServeHTTP(rec, req)
		if rec.Code == http.StatusTooManyRequests {
			if rec.Header().Get("Shardy-Error") != "RATE" {
				t.Fatal("the refusal has no Shardy-Error: RATE header")
			}
			refused++
		}
	}
	took := time.Since(begin)
	if let := 1 + 100 + int(100*took.Seconds()); refused < 10_000-let || took > testTimeout {
		t.Fatalf("%d refused in %s", refused, took)
	}
	t.Logf("%d of 10,000 refused in %s", refused, took)
	m, _ := w.assign("job", r.spec(t, []byte("a")))
	w.sendResult(w.result(m, []byte("x")), []byte("x"))
	if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
		t.Fatalf("outcome %s", o)
	}
	if n := r.gw.Stats().Connections; n != 1 {
		t.Fatalf("%d connections counted", n)
	}
}
