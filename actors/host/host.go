package host

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/actors/crew"
	"github.com/shardy-network/orchestrator/actors/host/internal/chains"
	"github.com/shardy-network/orchestrator/actors/host/internal/checks"
	"github.com/shardy-network/orchestrator/actors/host/internal/hosterr"
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// The errors of the host itself. Each entity type defines its own refusals.
var (
	// ErrBusy is returned to an external caller when the entity's mailbox is full. The caller may retry.
	ErrBusy = hosterr.ErrBusy
	// ErrStopped is returned when the host is closing or closed.
	ErrStopped = hosterr.ErrStopped
	// ErrUnknownEntityType is returned for an address whose type Config.Rooms does not know.
	ErrUnknownEntityType = hosterr.ErrUnknownEntityType
)

// A Host runs entities on an actor system, which it owns. Its methods are safe for concurrent use.
type Host struct {
	cfg         Config
	system      *actor.ActorSystem
	shards      []*shard
	parents     []*parent
	pool        *crew.Pool
	dispatch    *actor.PID
	settlements *settlementBatcher
	corrections *correctionSender
	workCounts  *workCountBatcher
	checks      *checks.Checks
	chunks      *chunkRunner
	chains      *chains.Runner
	windows     *windowSizer
	scans       recoveryScans

	commits    committer
	scheduler  scheduler
	member     *member    // set if the host is clustered
	leasedGate leasedGate // set if the log is remote and cannot fence

	// ctx is cancelled when the host is closed. Appends and background work use it.
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup // all background goroutines

	observers   observerList
	health      *health
	fenced      chan struct{} // closed when another process has taken over
	fenceOnce   sync.Once
	head        atomic.Uint64 // the highest log position that this host has appended
	usesWeights atomic.Bool   // see UsesWeights
	started     time.Time
	wall        func() time.Time // the wall clock, which tests replace
	counters    counters
	// borrowWaiting is the time since which a request for loans has waited for the log, or nil.
	borrowWaiting atomic.Pointer[time.Time]
}

// New returns a host. Call Start to begin its background work.
func New(cfg Config) (*Host, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	h := &Host{cfg: cfg, fenced: make(chan struct{}), started: time.Now(), wall: wallClock}
	h.ctx, h.stop = context.WithCancel(context.Background())
	if h.clustered() {
		h.system = cfg.Cluster.System
	} else {
		h.system = NewSystem(cfg.Logger)
	}
	h.health = newHealth(h)
	h.settlements = newSettlementBatcher(h, cfg.FlushEvery)
	h.corrections = &correctionSender{host: h, inFlight: map[correctionKey]*correctionDelivery{}}
	h.workCounts = newWorkCountBatcher(h, cfg.CountEvery)
	h.checks = newChecks(h)
	h.chunks = newChunkRunner(h)
	h.chains = chains.New(chains.Config{
		Log: h.cfg.Log, Blobs: h.cfg.Blobs, Logger: h.cfg.Logger, Clustered: h.cfg.Cluster != nil, Distrusted: h.cfg.Distrusted,
	}, checksHost{h})
	h.windows = newWindowSizer(h)
	h.pool = crew.New(idleGoroutines)
	h.commits, h.scheduler = newCommitter(h)
	h.leasedGate = leasedGateOf(h)
	if h.clustered() {
		h.member = newMember(h)
	}
	h.dispatch = h.spawnDispatcher()
	h.spawnShards()
	if h.clustered() {
		h.member.spawn()
	}
	return h, nil
}

// clustered reports whether other processes own some of the shards.
func (h *Host) clustered() bool { return h.cfg.Cluster != nil }

// Open lists the unfinished jobs and pipelines in the log.
type Open struct {
	Jobs      []string
	Pipelines []string
	Corrected []string        // the jobs with a correction that their pipelines may not have received
	Since     events.Position // the position at which the oldest of the jobs began; 0 if unknown
}

// Start begins the background work and resumes the unfinished jobs and pipelines that open lists,
// oldest first. It returns at once. Resuming continues until it is complete or ctx is done, and new
// commands are accepted meanwhile. A cluster member does not resume the work in open; it resumes
// the work of each shard when it takes the shard.
func (h *Host) Start(ctx context.Context, open Open) {
	if len(open.Jobs) > 0 {
		h.health.beginReconnectGrace()
	}
	h.wg.Go(h.health.watchForPauses)
	h.wg.Go(h.runIdleEviction)
	h.wg.Go(h.runAbandonTimer)
	h.wg.Go(h.runStragglerTimer)
	h.wg.Go(h.runBacklogEviction)
	h.wg.Go(h.windows.run)
	h.wg.Go(func() { h.chains.Run(h.ctx) })
	h.Observe(h.checks.Observe)
	h.wg.Go(func() { h.checks.Run(h.ctx) })
	if h.clustered() { // A member resumes the work of a shard only when Place assigns the shard to it.
		h.member.start()
		return
	}
	h.startReopening(ctx, open)
}

// Close stops the actors, waits for the appends in flight and ends the background work.
func (h *Host) Close(ctx context.Context) error {
	h.settlements.flush()
	h.workCounts.flush()
	if err := h.checks.Allowances.Flush(ctx); err != nil {
		h.cfg.Logger.Warn("cannot record the allowance", "error", err)
	}
	if h.health.close() {
		h.stop() // Otherwise the appends in flight would wait for the unavailable log.
	}
	for _, p := range h.parents {
		p.close()
	}
	var err error
	for _, p := range h.parents {
		if e := p.wait(ctx); e != nil {
			err = e
		}
	}
	h.commits.close(ctx)
	h.stop()
	h.system.Root.Stop(h.dispatch)
	if h.clustered() {
		h.member.stop()
	}
	h.wg.Wait()
	h.settlements.stop()
	h.workCounts.stop()
	h.system.Shutdown()
	h.pool.Close()
	return err
}

// Do sends a command and waits for its reply. It returns ErrBusy if the entity's mailbox is full,
// and events.ErrUnavailable at once while the log is unavailable. After ErrUnavailable, or if ctx
// is done first, the command may or may not have been applied.
func (h *Host) Do(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error) {
	return h.await(ctx, &request{to: to, id: randomCommandID(), cmd: cmd, kind: kindExternal, load: hintFor(cmd)})
}

// perform is Do for the host's own background work. The command is accepted by a full mailbox, and
// waits for the end of an outage.
func (h *Host) perform(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error) {
	return h.await(ctx, &request{to: to, id: randomCommandID(), cmd: cmd, kind: kindInternal, load: hintFor(cmd)})
}

// await routes a request and waits for its reply.
func (h *Host) await(ctx context.Context, req *request) (any, error) {
	type answer struct {
		reply any
		err   error
	}
	ch := make(chan answer, 1)
	req.onReply = func(reply any, err error) { ch <- answer{reply: reply, err: err} }
	h.route(req)
	select {
	case a := <-ch:
		return a.reply, a.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-h.ctx.Done():
		return nil, ErrStopped
	}
}

// Tell sends a command without waiting. If done is not nil, it is called once with the reply. It
// runs on a goroutine that other work depends on, and must not block.
//
// A SubmitJob or SubmitPipeline command with a callback is subject to backpressure: like Do, it
// fails with ErrBusy or ErrUnavailable. Any other command is accepted by a full mailbox and waits
// for the end of an outage, so the caller MUST bound how many it has outstanding.
func (h *Host) Tell(to actors.Address, cmd *eventv1.Command, done func(reply any, err error)) {
	kind := kindInternal
	if done != nil && catalog.Role(cmd) == declare.Creates {
		kind = kindExternal
	}
	h.route(&request{to: to, id: randomCommandID(), cmd: cmd, kind: kind, load: hintFor(cmd), onReply: done})
}

// TellNew is Tell for the submission of a job whose ID the caller has just drawn at random. A cluster member then need
// not wait for the log to confirm that the job is new. If it is not, the outcome is the same as with Tell, but the
// job's shard pauses for a second.
func (h *Host) TellNew(to actors.Address, cmd *eventv1.Command, done func(reply any, err error)) {
	h.route(&request{to: to, id: randomCommandID(), cmd: cmd, kind: kindExternal, load: knownEmpty, onReply: done})
}

func randomCommandID() events.CommandID {
	a, b := rand.Uint64(), rand.Uint64()
	var id events.CommandID
	for i := range 8 {
		id[i] = byte(a >> (8 * i))
	}
	for i := range 6 {
		id[8+i] = byte(b >> (8 * i))
	}
	id[6] = id[6]&0x0f | 0x40 // This makes the first 14 bytes of a version 4 UUID.
	id[8] = id[8]&0x3f | 0x80
	return id
}

func (h *Host) route(req *request) {
	if req.cmd.AtUs == 0 {
		req.cmd.AtUs = h.wallUs()
	}
	if _, ok := h.cfg.Rooms(req.to.Room); !ok {
		req.reply(nil, fmt.Errorf("%w: %q", ErrUnknownEntityType, req.to.Room))
		return
	}
	if req.kind.failsFast() && h.health.inOutage() {
		req.reply(nil, errOutage)
		return
	}
	if !h.restrictToOldRules(req) {
		return
	}
	h.shardOf(req.to).route(req)
}

// spawn starts one of the host's own actors, under a name by which other processes can address it.
func (h *Host) spawn(name string, receive actor.ReceiveFunc) *actor.PID {
	props := actor.PropsFromFunc(receive, withMailbox(h.scheduler.run))
	pid, err := h.system.Root.SpawnNamed(props, name)
	if err != nil {
		panic(fmt.Errorf("spawn %s: %w", name, err)) // Another host is using this actor system.
	}
	return pid
}

// Inspect reads an entity's stream, and returns the State of its entity type and the last revision.
func (h *Host) Inspect(ctx context.Context, to actors.Address) (state any, rev uint64, err error) {
	kind, ok := h.cfg.Rooms(to.Room)
	if !ok {
		return nil, 0, fmt.Errorf("%w: %q", ErrUnknownEntityType, to.Room)
	}
	if h.health.inOutage() {
		return nil, 0, errOutage
	}
	entity := kind.Open(to.ID)
	rev, err = fold(ctx, h.cfg.Log, to.Stream(), entity, nil)
	if err != nil {
		return nil, 0, err
	}
	return entity.State(), rev, nil
}
