package liveness

import (
	"context"
	"crypto/ed25519"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/hosttest"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// worker is a simulated machine. It runs one worker agent at a time, and keeps its key across
// restarts.
type worker struct {
	name       string
	key        ed25519.PrivateKey
	servers    []string
	runners    int
	uplink     valve
	rate       int // bytes per second that each connection receives; 0 is unlimited
	runner     runner
	restarting atomic.Bool
	run        atomic.Pointer[workerRun]
}

func (w *worker) public() []byte { return w.key.Public().(ed25519.PublicKey) }

// credits is how many tasks an idle agent asks for.
func (w *worker) credits() int { return 2 * w.runners }

type workerRun struct {
	agent     *agent.Agent
	terminate context.CancelFunc
	kill      context.CancelFunc // breaks its connections
	ended     chan struct{}
}

func (s *simulation) startWorker(w *worker) {
	alive, kill := context.WithCancel(context.Background())
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		n := s.nodeAt(address)
		p := n.process.Load()
		if alive.Err() != nil || !p.serving.Load() {
			return nil, networkError(errDown)
		}
		reset, end := context.WithCancel(p.alive)
		context.AfterFunc(alive, end)
		conn, err := p.listener.dial(ctx, reset, &w.uplink, &n.toWorkers)
		if err == nil && w.rate > 0 {
			conn = slowConn{conn, w.rate}
		}
		return conn, err
	}
	a, err := agent.New(agent.Config{
		Server: w.servers[0], Servers: w.servers[1:], Key: w.key, Runner: &w.runner, Runners: w.runners, Profile: &eventv1.Profile{Mflops: 3000},
		Dial: dial, HTTP: &http.Client{Timeout: time.Minute, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}},
		Log: s.logger.With("worker", w.name),
	})
	if err != nil {
		panic(err)
	}
	ctx, terminate := context.WithCancel(alive)
	run := &workerRun{agent: a, terminate: terminate, kill: kill, ended: make(chan struct{})}
	w.run.Store(run)
	go func() {
		defer close(run.ended)
		defer kill()
		if err := a.Run(ctx); err != nil {
			s.t.Errorf("%s gave up: %v", w.name, err)
		}
	}()
}

// crash kills the agent without notifying the orchestrator.
func (w *worker) crash() {
	run := w.run.Load()
	defer w.uplink.impose(hosttest.Down)()
	run.kill()
	run.agent.Quit()
	<-run.ended
}

// stop lets the agent finish its tasks and leave.
func (w *worker) stop() {
	run := w.run.Load()
	run.terminate()
	<-run.ended
}
