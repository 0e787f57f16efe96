package gateway_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// startWorkingAgent starts an agent and gives it one task, which runs until runner.hold is closed.
// The agent's backoff would delay a second attempt at the same address by an hour.
func startWorkingAgent(t *testing.T, r *rig, server string) (a *agent.Agent, runner *reverseRunner) {
	t.Helper()
	runner = &reverseRunner{hold: make(chan struct{}), began: make(chan string, 8)}
	a, _, _ = runAgent(t, r, func(c *agent.Config) {
		c.Server, c.Runner, c.MinBackoff, c.MaxBackoff = server, runner, time.Hour, time.Hour
	})
	r.host.waitReady(t, a.PublicKey())
	r.host.submit("job", r.spec(t, []byte("input")))
	r.host.dispatch(t, "job", 0, a.PublicKey())
	factOf[*eventv1.TaskAcked](t, r.host, actors.SlotAddress("job", 0), nil)
	<-runner.began
	return a, runner
}

// finishAndExpectOneRun lets the task of startWorkingAgent finish at the gateway that the agent
// moved to, and checks that it ran only once.
func finishAndExpectOneRun(t *testing.T, r *rig, a *agent.Agent, runner *reverseRunner) {
	t.Helper()
	close(runner.hold)
	factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("job", 0), nil)
	eventually(t, "acknowledged", func() bool { s := a.Stats(); return s.Recorded == 1 && s.Held == 0 })
	if n := len(runner.began); n != 0 {
		t.Errorf("the task was run %d more times, want 0", n)
	}
	if n := r.gw.Stats().Delivered; n != 0 {
		t.Errorf("%d tasks were sent again, want 0", n)
	}
	r.expectStripCount(t, 0)
}

// A draining gateway sends its workers to the other members, where they continue immediately.
func TestAgentMovesWhenGatewayDrains(t *testing.T) {
	t.Parallel()
	a, b := newGatewayPair(t, nil)
	worker, runner := startWorkingAgent(t, a, a.url)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := a.gw.Drain(ctx); err != nil {
		t.Fatal(err)
	}
	eventually(t, "moved", func() bool { _, held, _ := b.gw.Live(worker.PublicKey()); return held == 1 })
	finishAndExpectOneRun(t, b, worker, runner)
}

// A worker whose member dies takes its tasks to another member before that member has restored
// them.
func TestAgentMovesWhenGatewayDies(t *testing.T) {
	t.Parallel()
	a, b := newGatewayPair(t, nil)
	server := httptest.NewUnstartedServer(a.mux)
	taken := make(chan net.Conn, 8)
	server.Config.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateHijacked {
			taken <- c
		}
	}
	server.Start()
	worker, runner := startWorkingAgent(t, a, server.URL)
	spec := b.host.specs["job"]
	token := factOf[*eventv1.AssignmentDispatched](t, a.host, actors.SlotAddress("job", 0), nil).GetToken()
	b.peer.Store(nil) // A dead member does not answer.
	_ = server.Listener.Close()
	_ = (<-taken).Close()
	eventually(t, "moved", func() bool { _, _, connected := b.gw.Live(worker.PublicKey()); return connected })
	if !b.gw.Restore(restoredTask(b, "job", worker.PublicKey(), spec, token)) {
		t.Fatal("Restore = false, want true")
	}
	finishAndExpectOneRun(t, b, worker, runner)
	server.Close()
}

// If an advertised address now belongs to a different orchestrator, the agent must not report its
// tasks there, because that orchestrator would make it drop them.
func TestAgentAvoidsGatewayWithDifferentKey(t *testing.T) {
	t.Parallel()
	stranger := newRig(t, nil)
	attempts := make(chan struct{}, 1)
	taken := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case attempts <- struct{}{}:
		default:
		}
		stranger.mux.ServeHTTP(w, r)
	}))
	defer taken.Close()
	stranger.url = taken.URL
	r := newRig(t, func(c *gateway.Config, d *gateway.Deps) {
		longDropGrace(c, d)
		d.Elsewhere = noRemoteTasks
		d.Doors = func() []string { return []string{stranger.wsURL()} }
	})
	worker, runner := startWorkingAgent(t, r, r.url)
	drained := make(chan error, 1)
	go func() { drained <- r.gw.Drain(t.Context()) }()
	<-attempts
	eventually(t, "the agent disconnects from the foreign gateway", func() bool { return stranger.gw.Stats().Connections == 0 })
	close(runner.hold)
	if err := <-drained; err != nil {
		t.Fatal(err)
	}
	factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("job", 0), nil)
	if _, _, connected := stranger.gw.Live(worker.PublicKey()); connected {
		t.Error("the agent has a session with a foreign gateway")
	}
}
