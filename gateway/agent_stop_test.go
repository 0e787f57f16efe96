package gateway_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// busyAgent starts an agent that has one running and one waiting task until runner.hold is closed.
func busyAgent(t *testing.T, r *rig, runner *reverseRunner, drain time.Duration) (a *agent.Agent, ended <-chan error, cancel context.CancelFunc) {
	t.Helper()
	runner.began = make(chan string, 2)
	a, ended, cancel = runAgent(t, r, func(c *agent.Config) { c.Runner, c.Runners, c.DrainTimeout = runner, 1, drain })
	r.host.waitReady(t, a.PublicKey())
	for _, job := range []string{"begun", "waiting"} {
		r.host.submit(job, r.spec(t, []byte(job)))
		r.host.dispatch(t, job, 0, a.PublicKey())
		factOf[*eventv1.TaskAcked](t, r.host, actors.SlotAddress(job, 0), nil)
	}
	if job := <-runner.began; job != "begun" {
		t.Fatalf("task %s started first", job)
	}
	return a, ended, cancel
}

// A stopping agent finishes its running tasks and returns the others at once, which does not count
// as an attempt.
func TestStoppingAgentReturnsUnstartedTasks(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	runner := &reverseRunner{hold: make(chan struct{})}
	_, ended, cancel := busyAgent(t, r, runner, time.Minute)
	cancel()
	r.expectStripped(t, "waiting", eventv1.StripReason_STRIP_REASON_DRAINED)
	close(runner.hold)
	factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("begun", 0), nil)
	if err := await(t, ended); err != nil {
		t.Fatal(err)
	}
}

// A stopping agent also returns its running tasks when DrainTimeout expires or Quit is called.
func TestStoppingAgentReturnsUnfinishedTasks(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for name, c := range map[string]struct {
		drain time.Duration
		quit  bool
	}{"drain timeout": {50 * time.Millisecond, false}, "quit": {time.Minute, true}} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, nil)
			a, ended, cancel := busyAgent(t, r, &reverseRunner{hold: make(chan struct{})}, c.drain)
			cancel()
			if c.quit {
				r.expectStripped(t, "waiting", eventv1.StripReason_STRIP_REASON_DRAINED)
				a.Quit()
				a.Quit()
			}
			r.expectStripped(t, "begun", eventv1.StripReason_STRIP_REASON_DRAINED)
			if err := await(t, ended); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// An agent retries when its machine is too busy for the agent's own speed measurement.
func TestBusyMachineIsMeasuredAgain(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	var measured atomic.Int32
	key, _, _ := startAgent(t, r, func(c *agent.Config) {
		c.Profile, c.MinBackoff = nil, time.Millisecond
		c.Measure = func(context.Context, agent.Runner) (uint64, error) {
			if measured.Add(1) < 3 {
				return 0, fmt.Errorf("run: %w", sandbox.ErrTimeout)
			}
			return 3000, nil
		}
	})
	r.host.waitReady(t, key)
	f := factOf[*eventv1.ProfileReported](t, r.host, actors.WorkerAddress(ed25519.PublicKey(key)), nil)
	if measured.Load() != 3 || f.GetProfile().GetMflops() != 3000 {
		t.Fatalf("measured %d times: %v", measured.Load(), f)
	}
}
