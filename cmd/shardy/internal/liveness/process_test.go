package liveness

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/host/membership"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/cmd/internal/server"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/openwork"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// mailbox is the capacity of an entity's mailbox. It is smaller than in production, so that
// mailboxes are often full.
const mailbox = 8

// node is a machine on which an orchestrator runs, one process after another.
type node struct {
	name, address             string
	toLog, toPeers, toWorkers valve
	leaderDelay               time.Duration // how long it takes to reach a new leader of an eventStore
	restarting                atomic.Bool
	runs                      int // guarded by restarting
	process                   atomic.Pointer[process]
}

// process is one run of an orchestrator. It is wired like cmd/shardy/orchestrator, without API, read model and sandboxes.
type process struct {
	sim     *simulation
	node    *node
	address string // in the cluster's network
	logger  *slog.Logger

	alive     context.Context // ends when the process is killed or has stopped
	kill      context.CancelFunc
	terminate context.CancelFunc // asks for an orderly stop
	ended     chan struct{}

	client   *logClient
	log      events.Log
	listener *listener
	serving  atomic.Bool // true once the fields below are set
	runner   *projections.Runner
	open     *openwork.Work
	host     *host.Host
	offers   *offerRecorder
	gateway  *gateway.Gateway
	member   *membership.Membership // nil without a cluster
	list     cluster.State          // the membership list as member last reported it
}

// start begins a new process on the node. The previous one has ended.
func (s *simulation) start(n *node) {
	n.runs++
	p := &process{sim: s, node: n, address: fmt.Sprint(n.name, "/", n.runs), listener: newListener(), ended: make(chan struct{})}
	p.logger = s.logger.With("process", p.address)
	p.alive, p.kill = context.WithCancel(context.Background())
	p.client = &logClient{Log: s.log.Load(), path: &n.toLog, calls: &s.logCalls, running: p.alive}
	p.log = p.client
	if s.topology == embedded {
		p.log = eventstest.WithAhead(p.client, 2*time.Millisecond)
	}
	ctx, terminate := context.WithCancel(p.alive)
	p.terminate = terminate
	n.process.Store(p)
	go func() {
		defer close(p.ended)
		defer p.kill()
		defer p.listener.close()
		if err := p.run(ctx); err != nil && ctx.Err() == nil {
			s.t.Errorf("%s ended: %v", p.address, err)
		}
	}()
}

// crash ends the process at once. An embedded log loses what it has not synced.
func (p *process) crash() {
	p.kill()
	p.listener.close()
	p.sim.network.Leave(p.address)
	if p.sim.topology == embedded {
		kept, err := truncated(p.client.Log, p.log.(*eventstest.AheadLog).Crash())
		if err != nil {
			p.sim.t.Error(err)
		}
		p.sim.log.Store(kept)
	}
	<-p.ended
}

// stop ends the process as SIGTERM does.
func (p *process) stop() {
	p.terminate()
	<-p.ended
}

func (p *process) run(ctx context.Context) error {
	if p.sim.eventStore != nil {
		log, err := p.connect(ctx)
		if err != nil {
			return err
		}
		defer log.Close()
		p.log = log
	}
	work, stop := context.WithCancel(context.Background())
	var background sync.WaitGroup
	defer background.Wait()
	defer stop()
	head, err := p.project(ctx, work, &background)
	if err != nil {
		return err
	}
	defer p.sim.network.Leave(p.address)
	if err := p.build(head); err != nil {
		return err
	}
	defer p.closeHost()
	defer p.gateway.Close()
	if p.member == nil {
		p.host.Start(work, host.Open{Jobs: p.open.OpenJobs(), Pipelines: p.open.PipelinesToReopen(), Corrected: p.open.CorrectedJobs(), Since: p.open.Since()})
	} else {
		p.host.Start(work, host.Open{})
		if err := p.member.Join(ctx); err != nil {
			return err
		}
		defer p.member.Close()
		background.Go(func() { server.Steer(work, p.member, p.gateway, p.logger) })
	}
	server := &http.Server{Handler: p.routes()}
	background.Go(func() { _ = server.Serve(p.listener) })
	defer server.Close()
	p.serving.Store(true)
	defer p.serving.Store(false)
	var expelled <-chan struct{}
	if p.member != nil {
		expelled = p.member.Ended()
	}
	select {
	case <-ctx.Done():
		p.drain()
		return nil
	case <-expelled:
		return p.member.Cause()
	}
}

// project waits for the log, and then until the projection of open work has caught up.
func (p *process) project(ctx, work context.Context, background *sync.WaitGroup) (head events.Position, err error) {
	for head, err = p.log.Head(ctx); err != nil; head, err = p.log.Head(ctx) {
		if ctxtime.Sleep(ctx, 250*time.Millisecond) != nil {
			return 0, err
		}
	}
	if p.open, err = openwork.Open(ctx, "", p.log, openwork.Options{Logger: p.logger}); err != nil {
		return 0, err
	}
	if p.runner, err = projections.NewRunner(p.log, projections.Options{Logger: p.logger}, p.open); err != nil {
		return 0, err
	}
	background.Go(func() { _ = p.runner.Run(work) })
	return head, p.runner.WaitFor(ctx, p.open.Name(), head)
}

func (p *process) build(head events.Position) (err error) {
	s := p.sim
	blobs := blobClient{&s.blobs, p.client}
	cfg := host.Config{
		Log: p.log, Rooms: rooms.Of, Courier: p, Blobs: blobs, Referee: referee{&s.blobs}, Node: p.node.name, Logger: p.logger,
		Policy: func() *eventv1.Policy { return s.policy }, RingerKey: []byte("the key of ringers"), EntityMailbox: mailbox,
		WorkingIdleAfter: time.Minute,
		Distrusted:       p.open.Distrusted,
		Caught:           p.caught,
		FindVerdicts: func(ctx context.Context, keys []job.ReuseKey, _ bool) ([]string, error) {
			return operatortest.FindVerdicts(ctx, s.storedLog(), keys)
		},
	}
	if s.topology == remote || s.topology == fencedCluster {
		cfg.Fence = p.client
	}
	gatewayCfg := gateway.Config{Node: p.node.name, Key: s.key, GroupKey: []byte("the key of groups")}
	deps := gateway.Deps{Blobs: blobs, Challenges: &s.challenges, Admission: s.policy.GetAdmission, Log: p.logger}
	if len(s.nodes) > 1 {
		cfg.Cluster = p.cluster(head)
		gatewayCfg.PingInterval, gatewayCfg.Silence = 1500*time.Millisecond, 50*time.Second
	}
	if p.host, err = host.New(cfg); err != nil {
		return err
	}
	p.offers = &offerRecorder{Host: p.host}
	deps.Orchestrator, deps.Paused = p.offers, p.host.Paused
	if p.member != nil {
		deps.Elsewhere, deps.Doors = p.host.Elsewhere, func() []string { return server.GatewayURLs(p.member.List()) }
	}
	p.gateway, err = gateway.New(gatewayCfg, deps)
	return err
}

func (p *process) cluster(head events.Position) *host.Cluster {
	p.member = membership.New(membership.Config{Log: p.log, Node: p.node.name, Logger: p.logger, Cluster: &membership.Cluster{
		Seat:    &eventv1.MemberJoined{PeerId: p.address, ApiUrl: "http://" + p.node.address},
		Say:     func(address string, _ []string, b *clusterv1.Beat) { p.host.Say(address, b) },
		Workers: func() uint32 { return uint32(p.gateway.Stats().Sessions) },
		Changed: func(now cluster.State, me cluster.Run) {
			p.sim.listMu.Lock()
			defer p.sim.listMu.Unlock()
			p.host.Place(server.MembershipChange{Before: p.list, Now: now, Me: me, Peers: p.member.Peers()}.View(host.DefaultShards))
			p.list = now
		},
	}})
	return &host.Cluster{
		System: p.sim.network.Join(p.address, p.logger), Door: p, From: head, Heard: p.member.Hear, Broke: p.member.Broke,
		Open: func(ctx context.Context, at events.Position) (host.Open, error) {
			err := p.runner.WaitFor(ctx, p.open.Name(), at)
			return host.Open{Jobs: p.open.OpenJobs(), Pipelines: p.open.PipelinesToReopen(), Corrected: p.open.CorrectedJobs()}, err
		},
		Held: func(worker []byte) uint32 {
			_, held, _ := p.gateway.Live(worker)
			return held
		},
	}
}

func (p *process) routes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/ws/worker", p.gateway)
	mux.Handle("/blob/{sum}", p.gateway.WatchDownloads(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sum, _ := hex.DecodeString(r.PathValue("sum"))
		data, err := p.sim.blobs.get([32]byte(sum))
		if err != nil {
			http.NotFound(w, r)
			return
		}
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(data))
	})))
	return mux
}

func (p *process) drain() {
	ctx, cancel := context.WithTimeout(p.alive, 5*time.Second)
	defer cancel()
	if p.member != nil {
		if list, me := p.member.List(); len(list.Members) > 1 || len(list.Members) == 1 && !list.Has(me) {
			p.member.Leave()
			_ = p.host.HandedOver(ctx) // other members take over any remaining shards
		}
	}
	_ = p.gateway.Drain(ctx) // workers resume any remaining tasks
}

func (p *process) closeHost() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := p.host.Close(ctx); err != nil {
		p.logger.Warn("the host did not close in time", "error", err) // a stalled log can cause that
	}
}

// The host is built before the gateway, and reaches it through these methods.

func (p *process) Deliver(t actors.Task, restored bool) { p.gateway.Deliver(t, restored) }

func (p *process) Recall(worker []byte, token uint64, why string) {
	p.gateway.Recall(worker, token, why)
}
func (p *process) Restore(t actors.Task) bool { return p.gateway.Restore(t) }

func (p *process) Yield(worker, session []byte, held []uint64) []actors.Task {
	return p.gateway.Yield(worker, session, held)
}

// caught implements host.Config.Caught.
func (p *process) caught(ctx context.Context, after events.Position, current bool) ([][]byte, events.Position, error) {
	if current {
		head, err := p.log.Head(ctx)
		if err != nil {
			return nil, 0, err
		}
		if err := p.runner.WaitFor(ctx, p.open.Name(), head); err != nil {
			return nil, 0, err
		}
	}
	workers, until := p.open.Caught(after)
	return workers, until, nil
}
