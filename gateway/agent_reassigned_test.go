package gateway_test

import (
	"context"
	"crypto/sha256"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// runCounter counts the runs of tasks.
type runCounter struct {
	agent.Runner
	runs atomic.Int32
}

func (c *runCounter) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	if t.Job != "" {
		c.runs.Add(1)
	}
	return c.Runner.Run(ctx, t)
}

func TestWokenAgentContinuesItsRunAsTheNewAttempt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		slot  uint32
		input string
		runs  int32
	}{
		"its own slot":  {slot: 0, input: "input", runs: 1},
		"another slot":  {slot: 1, input: "input", runs: 1},
		"another input": {slot: 1, input: "other", runs: 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newPipeRig(t, func(c *gateway.Config, _ *gateway.Deps) { c.DropGrace = time.Millisecond })
				hold := make(chan struct{})
				runner := &runCounter{Runner: &reverseRunner{hold: hold}}
				conns := make(chan net.Conn) // The agent is offline until the test receives its connection.
				key, a, _ := startAgent(t, r, func(c *agent.Config) {
					c.Runner = runner
					c.HTTP = &http.Client{Transport: &http.Transport{DialContext: r.dialer, DisableKeepAlives: true}}
					c.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
						conn, err := r.dialer(ctx, network, address)
						conns <- conn
						return conn, err
					}
				})
				assign := func(slot uint32, input string) {
					r.host.waitReady(t, key)
					r.host.submit("job", r.spec(t, []byte(input)))
					r.host.dispatch(t, "job", slot, key)
					synctest.Wait()
				}
				conn := <-conns
				assign(0, "input")
				_ = conn.Close()
				r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
				synctest.Wait()
				<-conns
				assign(c.slot, c.input)
				close(hold)

				got := factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("job", c.slot), nil)
				if [32]byte(got.GetOutput().GetSha256()) != sha256.Sum256(reversed([]byte(c.input))) {
					t.Errorf("returned %v", got)
				}
				eventually(t, "no task is left", func() bool { return a.Stats().Held == 0 })
				if n := runner.runs.Load(); n != c.runs {
					t.Errorf("the task ran %d times, want %d", n, c.runs)
				}
			})
		})
	}
}
