package gateway_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// restart replaces the rig's gateway with a new one at the same address, like a restart of the
// orchestrator. The slots keep their state, and the given tasks are delivered as restored.
func (r *rig) restart(t *testing.T, swap *swapHandler, restored ...actors.Task) {
	t.Helper()
	_ = r.gw.Close()
	r.host.mu.Lock()
	r.host.observers = nil
	r.host.mu.Unlock()
	gw, err := gateway.New(r.cfg, r.deps)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = gw.Close() })
	r.gw, r.host.gw = gw, gw
	for _, task := range restored {
		gw.Deliver(task, true)
	}
	swap.set(gw)
}

func TestAgentKeepsAResultAcrossARestart(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	swap := &swapHandler{}
	swap.set(r.gw)
	mux := http.NewServeMux()
	mux.Handle("/ws/worker", swap)
	mux.Handle("/blob/{sum}", r.blobs)
	server := httptest.NewServer(mux)
	defer server.Close()
	hold := make(chan struct{})
	key, a, stop := startAgent(t, r, func(c *agent.Config) { c.Server, c.Runner = server.URL, &reverseRunner{hold: hold} })
	defer stop()
	r.host.waitReady(t, key)
	spec := r.spec(t, []byte("input"))
	r.host.submit("job", spec)
	r.host.dispatch(t, "job", 0, key)
	slot := actors.SlotAddress("job", 0)
	factOf[*eventv1.TaskAcked](t, r.host, slot, nil)
	dispatched := factOf[*eventv1.AssignmentDispatched](t, r.host, slot, nil)

	swap.set(nil) // The gateway is unavailable while the result is computed.
	_ = r.gw.Close()
	r.host.eventually(t, "gone", func() bool { _, ok := r.host.ready[string(key)]; return !ok })
	close(hold)
	eventually(t, "the result is computed", func() bool { return a.Stats().Held == 1 })
	r.restart(t, swap, actors.Task{
		Job: "job", Token: dispatched.GetToken(), Attempt: 1, Worker: key, ExecutionTimeoutMs: 10_000, Acked: true,
		Spec: spec, Policy: &eventv1.JobPolicy{RequireAttestation: true},
	})
	got := factOf[*eventv1.ResultReturned](t, r.host, slot, nil)
	if want := sha256.Sum256(reversed([]byte("input"))); [32]byte(got.GetOutput().GetSha256()) != want {
		t.Fatalf("returned %v", got)
	}
	eventually(t, "acknowledged", func() bool { return a.Stats().Recorded == 1 && a.Stats().Held == 0 })
	if n := countFacts[*eventv1.AssignmentStripped](r.host); n != 0 {
		t.Fatalf("%d tasks were stripped, want 0", n)
	}
}

func TestAgentDrainsWhenItIsStopped(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	hold := make(chan struct{})
	key, a, stop := startAgent(t, r, func(c *agent.Config) { c.Runner = &reverseRunner{hold: hold} })
	r.host.waitReady(t, key)
	r.host.submit("job", r.spec(t, []byte("input")))
	r.host.dispatch(t, "job", 0, key)
	factOf[*eventv1.TaskAcked](t, r.host, actors.SlotAddress("job", 0), nil)
	ended := make(chan error, 1)
	go func() { ended <- stop() }()
	r.host.eventually(t, "draining", func() bool { return r.host.draining[string(key)] })
	close(hold)
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("job", 0), nil)
	if s := a.Stats(); s.Recorded != 1 || s.Held != 0 {
		t.Fatalf("stats %+v", s)
	}
}

func TestAgentDropsCancelledRuns(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	key, a, _ := startAgent(t, r, func(c *agent.Config) { c.Runner = &reverseRunner{hold: make(chan struct{})} })
	r.host.waitReady(t, key)
	r.host.submit("job", r.spec(t, []byte("input")))
	r.host.dispatch(t, "job", 0, key)
	factOf[*eventv1.TaskAcked](t, r.host, actors.SlotAddress("job", 0), nil)
	if _, err := r.host.Do(t.Context(), actors.SlotAddress("job", 0), &eventv1.Command{Kind: &eventv1.Command_CancelSlot{
		CancelSlot: &eventv1.CancelSlot{Reason: "decided"},
	}}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "cancelled", func() bool { s := a.Stats(); return s.Cancelled == 1 && s.Held == 0 })
}

type failingRunner struct{ err error }

func (f failingRunner) Load(context.Context, [32]byte, []byte) error { return nil }
func (f failingRunner) Run(_ context.Context, t agent.Task) (agent.Result, error) {
	if t.Job == "" { // This is a benchmark challenge.
		return agent.Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Output: reversed(t.Input)}, nil
	}
	return agent.Result{}, f.err
}

func TestAgentReportsFailedTask(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	key, a, _ := startAgent(t, r, func(c *agent.Config) { c.Runner = failingRunner{errors.New("sandbox overran")} })
	r.host.waitReady(t, key)
	r.host.submit("job", r.spec(t, []byte("input")))
	r.host.dispatch(t, "job", 0, key)
	f := factOf[*eventv1.AssignmentStripped](t, r.host, actors.SlotAddress("job", 0), nil)
	if f.GetReason() != eventv1.StripReason_STRIP_REASON_WORKER_FAILED || f.GetDetail() != "sandbox overran" {
		t.Fatalf("stripped %v", f)
	}
	eventually(t, "counted", func() bool { return a.Stats().Failed == 1 })
}

// A dishonest worker's signature is valid. Detecting the wrong result is left to the verdict.
func TestDishonestAgentSignsWrongResult(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	key, _, _ := startAgent(t, r, func(c *agent.Config) {
		c.Dishonesty = func(_ agent.Task, res *agent.Result) { res.Output[0] ^= 1 }
	})
	r.host.waitReady(t, key)
	r.host.submit("job", r.spec(t, []byte("input")))
	r.host.dispatch(t, "job", 0, key)
	got := factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("job", 0), nil)
	if want := sha256.Sum256(reversed([]byte("input"))); [32]byte(got.GetOutput().GetSha256()) == want {
		t.Fatal("the dishonest agent returned the correct output")
	}
}

func TestAgentRefusesModuleWithWrongHash(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	key, _, _ := startAgent(t, r, nil)
	r.host.waitReady(t, key)
	spec := r.spec(t, []byte("input"))
	spec.Module = make([]byte, 32)
	r.blobs.mu.Lock()
	r.blobs.m[[32]byte{}] = []byte("something else")
	r.blobs.mu.Unlock()
	r.host.submit("job", spec)
	r.host.dispatch(t, "job", 0, key)
	r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_WORKER_FAILED)
}

func TestAgentEndsWhenItIsBanned(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	a, ended, _ := runAgent(t, r, nil)
	r.host.waitReady(t, a.PublicKey())
	if _, err := r.host.Do(t.Context(), actors.WorkerAddress(a.PublicKey()), &eventv1.Command{Kind: &eventv1.Command_BanWorker{
		BanWorker: &eventv1.BanWorker{By: "op", Reason: "lies"},
	}}); err != nil {
		t.Fatal(err)
	}
	if err := await(t, ended); err == nil {
		t.Fatal("a banned agent ended without an error")
	}
}

func TestAgentReportsAReceiptForItsRejection(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	_, ended, _ := runAgent(t, r, func(c *agent.Config) { c.Profile = &eventv1.Profile{Mflops: 1 << 63} })
	var rejected *agent.RejectedError
	if err := await(t, ended); !errors.As(err, &rejected) || !rejected.Proven ||
		rejected.Reason != eventv1.RejectionReason_REJECTION_REASON_PROFILE_INVALID {
		t.Fatalf("ended with %v", err)
	}
}
