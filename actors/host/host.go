package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/crew"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/host/internal/checks"
	"github.com/shardy-network/orchestrator/actors/host/internal/hosterr"
	"github.com/shardy-network/orchestrator/actors/policy"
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

// Courier takes attempts to workers. Its methods MUST NOT block.
type Courier interface {
	// Deliver hands over an attempt. A restored one was delivered before a restart: the courier waits for the
	// worker to resume it, and strips it when the grace is over.
	Deliver(t actors.Task, restored bool)
	// Recall tells a worker to drop an attempt.
	Recall(worker []byte, token uint64, reason string)
}

// Blobs is the content that effects read and write.
type Blobs interface {
	Get(ctx context.Context, sum [32]byte) ([]byte, error)
	Put(ctx context.Context, data []byte) (*eventv1.BlobRef, error)
}

// DefaultShards is into how many parts the entities fall. In a cluster all processes MUST have the same number.
const DefaultShards = 256

// Config is what a host needs. Log, Rooms and Courier are required.
type Config struct {
	Log     events.Log
	Rooms   func(prefix string) (actors.Kind, bool)
	Courier Courier
	Referee Referee // nil: a requested referee answers "no budget"
	Blobs   Blobs   // required for pipelines
	// Fence is the log again, when other processes reach it and it takes appends on conditions. Nil: their appends are
	// held apart by the expected revisions alone.
	Fence  events.Atomic
	Node   string // recorded in envelopes; keep it short
	Logger *slog.Logger

	// Policy is the deployment's policy as it stands, which others change: nil is the built-in one.
	Policy func() *eventv1.Policy
	// RingerKey keys the choice of the jobs that are issued again to test workers. Keep it, and keep it secret: who
	// knows it knows every ringer, and which verdicts will be checked. Nil: there are no ringers, and every verdict of a
	// job with an allowance is checked.
	RingerKey []byte

	// Agreed lists the latest jobs, at most so many, whose verdict a worker agreed to. They are looked at again when the
	// referee has caught it with a lie. Nil: nobody looks back.
	Agreed func(ctx context.Context, worker []byte, most int) ([]string, error)

	// Written, if set, hears of facts that have their place in the embedded log, before they are durable. It MUST NOT block.
	Written func(events.Position, events.Fact)

	// Paid says that verdicts are paid on a ledger. It wants two signatures or the referee: no result stands alone.
	Paid bool

	Dispatch dispatch.Config

	// Cluster shares the log's work with other processes. Nil: all of it is this one's.
	Cluster *Cluster

	Shards          int           // default DefaultShards
	EntityMailbox   int           // commands queued for one entity before callers get ErrBusy; default 1,024
	IdleAfter       time.Duration // an open entity without commands leaves memory; default 1 min; a worker after 3 CountEvery
	AppendTimeout   time.Duration // after which the outcome of an append is unknown; 0: as long as the log takes (embedded logs)
	ReconnectGrace  time.Duration // after a start with open work, before anything restored is timed out; default 15 s
	RefereeQueue    int           // requests waiting for the referee; default 256
	RefereeRuns     int           // of the referee at once; default 1
	RecoverInFlight int           // jobs being reopened at once after a start; default 512
	FlushEvery      time.Duration // settled chunks are coalesced for this long; default 20 ms
	CountEvery      time.Duration // workers' records are coalesced for this long; default 2 s
}

func (c Config) withDefaults() (Config, error) {
	if c.Log == nil || c.Rooms == nil || c.Courier == nil {
		return c, errors.New("host: Log, Rooms and Courier are required")
	}
	if c.Policy == nil {
		builtin := policy.Default()
		c.Policy = func() *eventv1.Policy { return builtin }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	for _, d := range []struct {
		v *int
		n int
	}{{&c.Shards, DefaultShards}, {&c.EntityMailbox, 1024}, {&c.RefereeQueue, 256}, {&c.RefereeRuns, 1}, {&c.RecoverInFlight, 512}} {
		if *d.v == 0 {
			*d.v = d.n
		}
		if *d.v < 0 {
			return c, fmt.Errorf("host: negative limit %d", *d.v)
		}
	}
	for _, d := range []struct {
		v *time.Duration
		n time.Duration
	}{{&c.IdleAfter, time.Minute}, {&c.ReconnectGrace, 15 * time.Second}, {&c.FlushEvery, 20 * time.Millisecond}, {&c.CountEvery, 2 * time.Second}} {
		if *d.v == 0 {
			*d.v = d.n
		}
	}
	return c, nil
}

// Host owns the actor system. Its methods are safe for concurrent use.
type Host struct {
	cfg         Config
	system      *actor.ActorSystem
	shards      []*shard
	parents     []*parent
	pool        *crew.Pool
	runMailbox  func(crew.Job) // runs those of entities and the dispatcher
	dispatch    *actor.PID
	settlements *settlementBatcher
	workCounts  *workCountBatcher
	checks      *checks.Checks
	chunks      *chunkRunner
	scans       recoveryScans

	mode        mode
	log         events.Ahead // cfg.Log, adapted unless the mode is modeAppendAhead
	postCommits postCommitQueue

	member *member // set if the mode is clustered

	// ctx ends when the host is closed; appends and background work hang on it.
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup // background goroutines: sweeper, referee, patience, ringers, chunk work

	observers atomic.Pointer[[]*observer] // copied on write, under observeMu
	observeMu sync.Mutex

	health    *health
	fenced    chan struct{} // closed when another process has taken over
	fenceOnce sync.Once
	head      atomic.Uint64 // the last position that this host has appended
	started   time.Time
	graceEnd  atomic.Pointer[time.Time] // deadlines restored from the log fire no earlier; nil: none were
	wall      func() time.Time          // the wall clock; tests set it
	counters  counters
}

type observer struct {
	fn func(actors.Address, []events.Fact)
}

// New builds a host; Start brings it to life.
func New(cfg Config) (*Host, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	h := &Host{cfg: cfg, mode: cfg.mode(), fenced: make(chan struct{}), started: time.Now(), wall: wallClock}
	h.ctx, h.stop = context.WithCancel(context.Background())
	h.log = h.mode.aheadLog(cfg.Log)
	if h.mode.waitsForSync() {
		h.cfg.Written = nil
	}
	if h.mode.clustered() {
		h.system = cfg.Cluster.System
	} else {
		h.system = NewSystem(cfg.Logger)
	}
	h.postCommits.init(h)
	h.health = newHealth(h)
	h.settlements = newSettlementBatcher(h, cfg.FlushEvery)
	h.workCounts = newWorkCountBatcher(h, cfg.CountEvery)
	h.checks = newChecks(h)
	h.chunks = newChunkRunner(h)
	h.pool = crew.New(idleGoroutines)
	h.runMailbox = h.runOnOwnGoroutine
	if !h.mode.waitsForSync() {
		h.runMailbox = h.pool.Queue(runtime.GOMAXPROCS(0) / 2).Go
	}
	if h.mode.clustered() {
		h.member = newMember(h)
	}
	h.dispatch = h.spawnDispatcher()
	h.spawnShards()
	if h.mode.clustered() {
		h.member.spawn()
	}
	return h, nil
}

// startGrace is the end of the time after a start in which nothing is taken from workers.
func (h *Host) startGraceEnd() time.Time {
	if until := h.graceEnd.Load(); until != nil {
		return *until
	}
	return time.Time{}
}

// beginReconnectGrace starts the time that workers have to reconnect after open jobs were restored.
func (h *Host) beginReconnectGrace() {
	until := time.Now().Add(h.cfg.ReconnectGrace)
	h.graceEnd.Store(&until)
}

// Open lists what was not finished when the log was last written.
type Open struct {
	Jobs      []string
	Pipelines []string
	Since     events.Position // where the first of the jobs began; 0: not known
}

// Start begins the background work and reopens what was open, oldest first. It returns at once; reopening goes on
// until done or ctx ends, and new commands are taken meanwhile.
func (h *Host) Start(ctx context.Context, open Open) {
	if len(open.Jobs) > 0 {
		h.beginReconnectGrace()
	}
	h.wg.Go(h.health.watchForPauses)
	h.wg.Go(h.runIdleEviction)
	h.wg.Go(h.runAbandonTimer)
	h.wg.Go(h.runBacklogEviction)
	h.Observe(h.checks.Allowances.Observe)
	h.wg.Go(func() { h.checks.Run(h.ctx) })
	if h.mode.clustered() { // the others say what is this process's
		h.member.start()
		return
	}
	h.startReopening(ctx, open, kindInternal)
}

// Close stops the actors, waits for the appends in flight and ends the background work.
func (h *Host) Close(ctx context.Context) error {
	h.settlements.flush()
	h.workCounts.flush()
	if err := h.checks.Allowances.Flush(ctx); err != nil {
		h.cfg.Logger.Warn("allowance was not recorded", "error", err)
	}
	if h.health.close() {
		h.stop() // appends in flight would wait for a log that is away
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
	_ = h.log.Synced(ctx) // a log that failed has told everybody who waits
	h.postCommits.close()
	h.stop()
	h.system.Root.Stop(h.dispatch)
	if h.mode.clustered() {
		h.member.stop()
	}
	h.wg.Wait()
	h.settlements.stop()
	h.workCounts.stop()
	h.system.Shutdown()
	h.pool.Close()
	return err
}

// Do sends a command and waits for its answer. It returns ErrBusy when the entity's mailbox is full. A context that ends
// leaves the outcome unknown, as does ErrUnavailable, which is returned at once while the log is unavailable.
func (h *Host) Do(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error) {
	return h.await(ctx, &request{to: to, id: randomCommandID(), cmd: cmd, kind: kindExternal, load: hintFor(cmd)})
}

// perform is Do for the host's own background work: the command waits for a full mailbox and for an unavailable log.
func (h *Host) perform(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error) {
	return h.await(ctx, &request{to: to, id: randomCommandID(), cmd: cmd, kind: kindInternal, load: hintFor(cmd)})
}

// await routes an order and waits for its answer.
func (h *Host) await(ctx context.Context, req *request) (any, error) {
	type answer struct {
		reply any
		err   error
	}
	ch := make(chan answer, 1)
	req.onReply = func(reply any, err error) { ch <- answer{reply, err} }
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

// Tell sends a command. done may be nil; it is called once, on a goroutine that others wait for, and must not block.
//
// A submission with a callback is subject to back-pressure: like Do, it fails with ErrBusy or ErrUnavailable. Any other
// command waits for a full mailbox and for an unavailable log, so the caller MUST bound how many it has outstanding.
func (h *Host) Tell(to actors.Address, cmd *eventv1.Command, done func(reply any, err error)) {
	kind := kindInternal
	if done != nil && creates(cmd) {
		kind = kindExternal
	}
	h.route(&request{to: to, id: randomCommandID(), cmd: cmd, kind: kind, load: hintFor(cmd), onReply: done})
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
	id[6] = id[6]&0x0f | 0x40 // UUID version 4 but for the last two bytes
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
	h.shardOf(req.to).route(req)
}

// wrote notes how far the log goes.
func (h *Host) advanceHead(at events.Position) {
	for {
		old := h.head.Load()
		if uint64(at) <= old || h.head.CompareAndSwap(old, uint64(at)) {
			return
		}
	}
}

// spawn starts one of the host's own actors. Other processes know it by its name.
func (h *Host) spawn(name string, receive actor.ReceiveFunc) *actor.PID {
	props := actor.PropsFromFunc(receive, withMailbox(h.runMailbox))
	pid, err := h.system.Root.SpawnNamed(props, name)
	if err != nil {
		panic(fmt.Errorf("spawn %s: %w", name, err)) // another host has this actor system
	}
	return pid
}

// Observe calls fn after every decision's facts are durable, in the order of an entity's facts: fn must not block. In a cluster
// it is also called, one fact at a time, for what other processes write and observers ask for (see others.go).
func (h *Host) Observe(fn func(to actors.Address, facts []events.Fact)) (stop func()) {
	o := &observer{fn}
	h.editObservers(func(list []*observer) []*observer { return append(list, o) })
	return func() {
		h.editObservers(func(list []*observer) []*observer {
			for i, x := range list {
				if x == o {
					return append(list[:i], list[i+1:]...)
				}
			}
			return list
		})
	}
}

func (h *Host) editObservers(edit func([]*observer) []*observer) {
	h.observeMu.Lock()
	defer h.observeMu.Unlock()
	var old []*observer
	if p := h.observers.Load(); p != nil {
		old = append(old, *p...)
	}
	next := edit(old)
	h.observers.Store(&next)
}

// notify tells of facts that this process has written.
func (h *Host) notify(to actors.Address, facts []events.Fact) {
	h.checks.Ringers.Committed(to, facts)
	h.notifyObservers(to, facts)
}

func (h *Host) notifyObservers(to actors.Address, facts []events.Fact) {
	if p := h.observers.Load(); p != nil {
		for _, o := range *p {
			o.fn(to, facts)
		}
	}
}

// Inspect folds an entity's stream and returns its room's State and last revision.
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

// fold reads a stream into an entity and returns the last revision. each, if given, sees every record first.
func fold(ctx context.Context, log events.Log, stream string, entity actors.Entity, each func(events.Record)) (uint64, error) {
	var rev uint64
	for r, err := range log.Read(ctx, stream, events.Span{}) {
		if err != nil {
			return 0, err
		}
		if each != nil {
			each(r)
		}
		f, err := events.Decode(r)
		if err != nil {
			return 0, err
		}
		if err := entity.Evolve(f); err != nil {
			return 0, fmt.Errorf("evolve %s/%d (%s): %w", stream, r.Rev, r.Type, err)
		}
		rev = r.Rev
	}
	return rev, nil
}
