package gateway_test

import (
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func TestSuspendMovesWorkersWithTheirTasks(t *testing.T) {
	t.Parallel()
	a, b := newGatewayPair(t, nil)
	worker, runner := startWorkingAgent(t, a, a.url)
	a.gw.Suspend("the log is unreachable")
	eventually(t, "moved", func() bool { _, held, _ := b.gw.Live(worker.PublicKey()); return held == 1 })
	finishAndExpectOneRun(t, b, worker, runner)

	res, err := http.Get(a.url + "/ws/worker")
	if err != nil {
		t.Fatal(err)
	}
	_ = res.Body.Close()
	if res.StatusCode != http.StatusServiceUnavailable || res.Header.Get("Shardy-Error") != "UNAVAILABLE" {
		t.Errorf("a new worker got status %d and error %q", res.StatusCode, res.Header.Get("Shardy-Error"))
	}
	a.gw.Resume()
	a.join(t, nil)
}

func TestRedirectedWorkerMovesWithItsTasks(t *testing.T) {
	t.Parallel()
	a, b := newGatewayPair(t, nil)
	worker, runner := startWorkingAgent(t, a, a.url)
	if asked := a.gw.Redirect(5, b.wsURL()); asked != 1 {
		t.Fatalf("asked %d workers, want 1", asked)
	}
	eventually(t, "moved", func() bool { _, held, _ := b.gw.Live(worker.PublicKey()); return held == 1 })
	finishAndExpectOneRun(t, b, worker, runner)
}

func TestWorkerThatCannotMoveKeepsItsTasksAndIsNotAskedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const unreachable = "ws://unreachable.invalid/ws/worker"
		a := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) {
			longDropGrace(c, d)
			d.Elsewhere = noRemoteTasks
		})
		w, _ := a.join(t, nil)
		m, _ := w.assign("job", a.spec(t, []byte("a")))
		w.ack(m)
		a.gw.Redirect(1, unreachable)
		w.expectClose(workerv1.ErrorCode_ERROR_CODE_DRAINING)
		again, resume := a.join(t, w.key, m.GetToken())
		if !slices.Equal(resume, []uint64{m.GetToken()}) {
			t.Fatalf("resumed %v", resume)
		}
		again.expectRecorded(m)
		if asked := a.gw.Redirect(1, unreachable); asked != 0 {
			t.Error("the worker was asked again")
		}
		a.expectStripCount(t, 0)
	})
}

func TestResultIsSentAgainAfterALongOutageOfTheStore(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *gateway.Config, _ *gateway.Deps) { c.SettleTimeout = time.Millisecond })
	runner := &reverseRunner{hold: make(chan struct{}), began: make(chan string, 8)}
	worker, _, _ := runAgent(t, r, func(c *agent.Config) { c.Runner = runner })
	r.host.waitReady(t, worker.PublicKey())
	r.host.submit("job", r.spec(t, []byte("input")))
	r.host.dispatch(t, "job", 0, worker.PublicKey())
	<-runner.began
	r.blobs.unavailable.Store(true)
	close(runner.hold)
	eventually(t, "the gateway gives up", func() bool { return r.gw.Stats().Closed["UNAVAILABLE"] > 0 })
	r.blobs.unavailable.Store(false)
	factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("job", 0), nil)
	eventually(t, "acknowledged", func() bool { return worker.Stats().Held == 0 })
	if len(runner.began) > 0 {
		t.Error("the task was computed again")
	}
	r.expectStripCount(t, 0)
}
