package gateway_test

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestMain(m *testing.M) {
	// The tests mostly wait for timers, so run more of them at once than there are CPUs.
	soaktest.SetParallel(8)
	soaktest.MainWithLeakCheck(m)
}

// reverseRunner returns the reversed input as the output of every task.
type reverseRunner struct {
	loads atomic.Int64
	hold  chan struct{} // if not nil, tasks block until it is closed
	began chan string   // if not nil, receives the job of each task that starts
}

func (m *reverseRunner) Load(context.Context, [32]byte, []byte) error { m.loads.Add(1); return nil }

func (m *reverseRunner) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	if m.began != nil && t.Job != "" {
		m.began <- t.Job
	}
	if m.hold != nil && t.Job != "" {
		select {
		case <-m.hold:
		case <-ctx.Done():
			return agent.Result{}, context.Cause(ctx)
		}
	}
	return agent.Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: 100, Output: reversed(t.Input)}, nil
}

// startAgent runs an agent until the test ends or stop is called.
func startAgent(t *testing.T, r *rig, edit func(*agent.Config)) (key ed25519.PublicKey, a *agent.Agent, stop func() error) {
	t.Helper()
	a, ended, cancel := runAgent(t, r, edit)
	stop = func() error {
		cancel()
		return await(t, ended)
	}
	return a.PublicKey(), a, stop
}

// runAgent runs an agent. Its error can be received from ended several times.
func runAgent(t *testing.T, r *rig, edit func(*agent.Config)) (a *agent.Agent, ended <-chan error, cancel func()) {
	t.Helper()
	_, private, _ := ed25519.GenerateKey(nil)
	cfg := agent.Config{
		Server: r.url, Key: private, Runner: &reverseRunner{}, Runners: 2, MinBackoff: 5 * time.Millisecond,
		MaxBackoff: 20 * time.Millisecond, Profile: &eventv1.Profile{Mflops: 3000}, Log: discardLogger(),
	}
	if edit != nil {
		edit(&cfg)
	}
	a, err := agent.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	c := make(chan error, 3) // One copy of the error each for the test, stop and the cleanup.
	go func() {
		err := a.Run(ctx)
		for range cap(c) {
			c <- err
		}
	}()
	t.Cleanup(func() {
		cancel()
		_ = await(t, c)
	})
	return a, c, cancel
}

func await(t *testing.T, ended <-chan error) error {
	t.Helper()
	select {
	case err := <-ended:
		return err
	case <-time.After(testTimeout):
		t.Error("the agent did not stop")
		return nil
	}
}

func TestAgentRunsTaskUntilResultIsAcknowledged(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	key, a, stop := startAgent(t, r, nil)
	w := r.host.waitReady(t, key)
	if w.Tier != 2 || w.MFlops != 3000 || w.Credits != 4 {
		t.Fatalf("ready with %+v", w)
	}
	input := []byte("one two three")
	r.host.submit("job", r.spec(t, input))
	r.host.dispatch(t, "job", 0, key)
	slot := actors.SlotAddress("job", 0)
	got := factOf[*eventv1.ResultReturned](t, r.host, slot, nil)
	want := sha256.Sum256(reversed(input))
	if [32]byte(got.Output.Sha256) != want || got.Fuel != 100 {
		t.Fatalf("returned %v", got)
	}
	token := factOf[*eventv1.AssignmentDispatched](t, r.host, slot, nil).Token
	module := sha256.Sum256(r.module)
	statement := proof.Statement{
		Job: "job", Slot: 0, Token: token, Module: module, Input: sha256.Sum256(input),
		Status: got.Status, Fuel: got.Fuel, Output: want,
	}
	if !statement.Verify(key, got.Attestation) {
		t.Fatal("the recorded attestation is not signed by the worker")
	}
	eventually(t, "acknowledged", func() bool { return a.Stats().Recorded == 1 && a.Stats().Held == 0 })
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	factOf[*eventv1.WorkerDisconnected](t, r.host, actors.WorkerAddress(key), nil)
	r.host.eventually(t, "gone", func() bool { _, ok := r.host.ready[string(key)]; return !ok })
}

// testTimeout is generous, for overloaded machines. Passing tests never wait for it.
const testTimeout = time.Minute

// eventually polls ok until it returns true. It is for conditions that have no notification.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(testTimeout); time.Now().Before(end); time.Sleep(2 * time.Millisecond) {
		if ok() {
			return
		}
	}
	t.Fatalf("%s: timed out after %s", what, testTimeout)
}

// trappingRunner fails every task after writing too much to standard error.
type trappingRunner struct{ reverseRunner }

func (m *trappingRunner) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	if t.Job == "" {
		return m.reverseRunner.Run(ctx, t)
	}
	return agent.Result{
		Status: eventv1.ResultStatus_RESULT_STATUS_TRAP, Cause: "exit status 3", Stderr: strings.Repeat("\xff.", 1<<20) + "bad record",
	}, nil
}

func TestAgentSendsDiagnosis(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	key, _, _ := startAgent(t, r, func(c *agent.Config) { c.Runner = &trappingRunner{} })
	r.host.waitReady(t, key)
	r.host.submit("job", r.spec(t, []byte("input")))
	r.host.dispatch(t, "job", 0, key)
	d := factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("job", 0), nil).Diagnosis
	if d.GetCause() != "exit status 3" || !strings.HasSuffix(d.GetStderr(), "?.bad record") {
		t.Errorf("the diagnosis is %v", d)
	}
}
