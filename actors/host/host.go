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
	"github.com/shardy-network/orchestrator/actors/host/internal/ahead"
	"github.com/shardy-network/orchestrator/actors/host/internal/checks"
	"github.com/shardy-network/orchestrator/actors/host/internal/hosterr"
	"github.com/shardy-network/orchestrator/actors/job"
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

// A Courier delivers attempts to the workers that are connected to this process. Its methods MUST
// NOT block.
type Courier interface {
	// Deliver sends an attempt to its worker. If restored is set, the attempt was delivered before
	// a restart. The courier then waits for the worker to resume it, and takes it away from the
	// worker when the grace period is over.
	Deliver(t actors.Task, restored bool)
	// Recall asks a worker to abandon an attempt.
	Recall(worker []byte, token uint64, reason string)
}

// Blobs is the content-addressed store that the effects of pipelines read and write.
type Blobs interface {
	Get(ctx context.Context, sum [32]byte) ([]byte, error)
	Put(ctx context.Context, data []byte) (*eventv1.BlobRef, error)
}

// DefaultShards is the default number of shards into which the entities are divided. All members of
// a cluster MUST use the same number.
const DefaultShards = 256

// Config configures a host. Log, Rooms and Courier are required. Rooms returns the entity type with
// a given name.
type Config struct {
	Log     events.Log
	Rooms   func(prefix string) (actors.Kind, bool)
	Courier Courier
	Referee Referee // if nil, every request for the referee has the outcome NO_BUDGET
	Blobs   Blobs   // required for pipelines
	// Fence is the same log as Log. Set it if other processes can reach the log and the log
	// supports appends that are conditional on another stream. If it is nil, only the expected
	// revisions separate this process's appends from theirs.
	Fence  events.Atomic
	Node   string // this process's name, which is recorded in every envelope; keep it short
	Logger *slog.Logger

	// Policy returns the deployment's current policy. If it is nil, the built-in policy applies.
	Policy func() *eventv1.Policy
	// RingerKey is the secret that selects the jobs which are issued again to test workers
	// (ringers). The keys that select the verdicts which the referee checks are derived from it
	// too. It must be kept across restarts, and kept secret, because it predicts both selections.
	// If it is empty, there are no ringers, and every verdict of a job with an allowance is
	// checked.
	RingerKey []byte

	// Agreed returns the IDs of the latest jobs in which the worker's result agreed with the
	// verdict. most limits their number. The referee checks those verdicts again when it has found
	// a wrong result of that worker. If Agreed is nil, there are no such reviews.
	Agreed func(ctx context.Context, worker []byte, most int) ([]string, error)

	// FindVerdicts returns for each key the ID of a job that was verified with it, or "". If current is
	// set, the answer should include the latest verdicts. The job checks a proposal itself, so a wrong or
	// missing one only costs time. If FindVerdicts is nil, no verdict is reused.
	FindVerdicts func(ctx context.Context, keys []job.ReuseKey, current bool) ([]string, error)

	// Distrusted, if set, reports whether a worker is banned, or was caught with a wrong result after the given log
	// position. A verdict that depends on such a worker is not reused. Distrusted must not block, and is as current as
	// the preceding answer of FindVerdicts.
	Distrusted func(worker []byte, since events.Position) bool

	// Caught, if set, lists the workers that were banned, or caught by the referee, in the log after one position and up
	// to the returned one. If current is set, that is at least the log's head at the time of the call. Without Caught,
	// a pipeline distrusts only the workers that its own sample catches.
	Caught func(ctx context.Context, after events.Position, current bool) (workers [][]byte, until events.Position, err error)

	// AdmitChunks, if set, waits until the tenant may open some of a pipeline's jobs, and returns how many, counted from
	// the first. The host calls release when it has submitted them. AdmitChunks MUST fail only when ctx ends.
	AdmitChunks func(ctx context.Context, tenant string, jobs []string) (n int, release func(), err error)

	// Written, if set, is called with each appended fact and its position, possibly before the fact
	// is durable. It is used only in the modes that run ahead (see the package comment). The facts of
	// pipelines are left out. It MUST NOT block.
	Written func(events.Position, events.Fact)

	// Paid says that verdicts are paid on a ledger. The ledger requires two signatures or the
	// referee, so no single result is accepted on its own.
	Paid bool

	// Gate is asked before every append. It is required if content can be deleted.
	Gate ContentGate

	Dispatch dispatch.Config

	// Cluster makes the host share the log's work with other processes. If it is nil, the host owns
	// all shards.
	Cluster *Cluster

	// Shards is the number of shards. The default is DefaultShards.
	Shards int
	// EntityMailbox is how many commands may be queued for one entity before callers get ErrBusy. The
	// default is 1,024.
	EntityMailbox int
	// IdleAfter is how long an entity stays in memory without commands. The default is 1 min. A
	// worker entity that is not returning results stays for at most three times CountEvery.
	IdleAfter time.Duration
	// WorkingIdleAfter is how long the entity of a connected worker stays in memory after a result.
	// The default is 1 h, the longest that the default policy lets a task run.
	WorkingIdleAfter time.Duration
	// AppendTimeout is the time after which the outcome of an append counts as unknown. Zero means no
	// limit, which suits embedded logs.
	AppendTimeout time.Duration
	// ReconnectGrace is how long workers have to reconnect after a start with open jobs, before the
	// restored deadlines expire. The default is 15 s.
	ReconnectGrace time.Duration
	// RefereeQueue is how many jobs whose votes did not decide may wait for the referee. The
	// default is 256.
	RefereeQueue int
	// RefereeRuns is how many chunks the referee runs concurrently. The default is 1.
	RefereeRuns int
	// RecoverInFlight is how many jobs are reopened concurrently after a start. The default is 512.
	RecoverInFlight int
	// FlushEvery is how long the outcomes of a pipeline's jobs are batched. The default is 20 ms.
	FlushEvery time.Duration
	// CountEvery is how long updates to workers' records are batched. The default is 2 s.
	CountEvery time.Duration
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
			return c, fmt.Errorf("host: a limit in the configuration is %d; limits must not be negative", *d.v)
		}
	}
	for _, d := range []struct {
		v *time.Duration
		n time.Duration
	}{
		{&c.IdleAfter, time.Minute}, {&c.WorkingIdleAfter, time.Hour}, {&c.ReconnectGrace, 15 * time.Second}, {&c.FlushEvery, 20 * time.Millisecond}, {&c.CountEvery, 2 * time.Second},
	} {
		if *d.v == 0 {
			*d.v = d.n
		}
	}
	return c, nil
}

// A Host runs entities on an actor system, which it owns. Its methods are safe for concurrent use.
type Host struct {
	cfg         Config
	system      *actor.ActorSystem
	shards      []*shard
	parents     []*parent
	pool        *crew.Pool
	runMailbox  func(crew.Job) // schedules the mailboxes of entities and of the host's own actors
	dispatch    *actor.PID
	settlements *settlementBatcher
	corrections *correctionSender
	workCounts  *workCountBatcher
	checks      *checks.Checks
	chunks      *chunkRunner
	windows     *windowSizer
	scans       recoveryScans

	mode        mode
	log         events.Ahead // cfg.Log; wrapped in a synchronousLog unless the mode is modeAppendAhead
	postCommits postCommitQueue
	writer      *ahead.Writer // set in modePipelined
	queue       *crew.Queue   // runs the mailboxes if the mode runs ahead

	member *member // set if the mode is clustered

	// ctx is cancelled when the host is closed. Appends and background work use it.
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup // all background goroutines

	observers atomic.Pointer[[]*observer] // copy-on-write; writers hold observeMu
	observeMu sync.Mutex

	health      *health
	fenced      chan struct{} // closed when another process has taken over
	fenceOnce   sync.Once
	head        atomic.Uint64 // the highest log position that this host has appended
	usesWeights atomic.Bool   // see UsesWeights
	started     time.Time
	// Deadlines restored from the log do not expire before graceEnd. It is nil if no job was restored.
	graceEnd atomic.Pointer[time.Time]
	wall     func() time.Time // the wall clock, which tests replace
	counters counters
	// borrowWaiting is the time since which a request for loans has waited for the log, or nil.
	borrowWaiting atomic.Pointer[time.Time]
}

type observer struct {
	fn func(actors.Address, []events.Fact)
}

// New returns a host. Call Start to begin its background work.
func New(cfg Config) (*Host, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	h := &Host{cfg: cfg, mode: cfg.mode(), fenced: make(chan struct{}), started: time.Now(), wall: wallClock}
	h.ctx, h.stop = context.WithCancel(context.Background())
	h.log = h.mode.aheadLog(cfg.Log)
	if !h.mode.runsAhead() {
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
	h.corrections = &correctionSender{host: h, inFlight: map[correctionKey]*correctionDelivery{}}
	h.workCounts = newWorkCountBatcher(h, cfg.CountEvery)
	h.checks = newChecks(h)
	h.chunks = newChunkRunner(h)
	h.windows = newWindowSizer(h)
	h.pool = crew.New(idleGoroutines)
	h.runMailbox = h.runOnOwnGoroutine
	if h.mode.runsAhead() {
		h.queue = h.pool.Queue(runtime.GOMAXPROCS(0) / 2)
		h.runMailbox = h.queue.Go
	}
	if h.mode == modePipelined {
		h.writer = ahead.NewWriter(cfg.Fence.(events.Chainer))
		h.wg.Go(h.runWriter)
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

// startGraceEnd returns the end of the reconnect grace period, during which no attempt is taken
// from a worker. It returns the zero time if no job was restored.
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
		h.beginReconnectGrace()
	}
	h.wg.Go(h.health.watchForPauses)
	h.wg.Go(h.runIdleEviction)
	h.wg.Go(h.runAbandonTimer)
	h.wg.Go(h.runStragglerTimer)
	h.wg.Go(h.runBacklogEviction)
	h.wg.Go(h.windows.run)
	h.Observe(h.checks.Allowances.Observe)
	h.wg.Go(func() { h.checks.Run(h.ctx) })
	if h.mode.clustered() { // A member resumes the work of a shard only when Place assigns the shard to it.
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
	_ = h.log.Synced(ctx) // If the sync fails, the log reports that to every pending post-commit action.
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

// Tell sends a command without waiting. If done is not nil, it is called once with the reply. It
// runs on a goroutine that other work depends on, and must not block.
//
// A SubmitJob or SubmitPipeline command with a callback is subject to backpressure: like Do, it
// fails with ErrBusy or ErrUnavailable. Any other command is accepted by a full mailbox and waits
// for the end of an outage, so the caller MUST bound how many it has outstanding.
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

// appended records the position of the last fact of an append.
func (h *Host) appended(entity actors.Address, at events.Position, facts []events.Fact) {
	h.advanceHead(at)
	if h.cfg.Written != nil && entity.Room != actors.PipelineType { // The facts of a pipeline may be large.
		for i, f := range facts {
			h.cfg.Written(at-events.Position(len(facts)-1-i), f)
		}
	}
}

// advanceHead raises head to the position of an append.
func (h *Host) advanceHead(at events.Position) {
	for {
		old := h.head.Load()
		if uint64(at) <= old || h.head.CompareAndSwap(old, uint64(at)) {
			return
		}
	}
}

// spawn starts one of the host's own actors, under a name by which other processes can address it.
func (h *Host) spawn(name string, receive actor.ReceiveFunc) *actor.PID {
	props := actor.PropsFromFunc(receive, withMailbox(h.runMailbox))
	pid, err := h.system.Root.SpawnNamed(props, name)
	if err != nil {
		panic(fmt.Errorf("spawn %s: %w", name, err)) // Another host is using this actor system.
	}
	return pid
}

// Observe registers fn to be called with the facts of every decision once they are durable. The
// facts of one entity arrive in order. fn must not block. In a cluster, fn also receives, one at a
// time, the facts of other members that end or requeue a job, or that concern pipelines, modules,
// the policy or a worker's status.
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

// notify passes durable facts that this process has written to the observers, and to
// checks.Ringers, which selects verified jobs to be issued again.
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

// fold reads a stream into an entity and returns the last revision. If each is not nil, it is
// called with every record before the record is applied.
func fold(ctx context.Context, log events.Log, stream string, entity actors.Entity, each func(events.Record)) (uint64, error) {
	var rev uint64
	for r, err := range log.Read(ctx, stream, events.Span{}) {
		if err != nil {
			return 0, err
		}
		if each != nil {
			each(r)
		}
		if err := evolve(entity, r); err != nil {
			return 0, err
		}
		rev = r.Rev
	}
	return rev, nil
}
