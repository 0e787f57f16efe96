package gateway

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/crew"
	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/actors/proof"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
	"golang.org/x/time/rate"
)

// Gateway is the http.Handler for /ws/worker. It also carries out the effects that deliver and
// recall tasks. Its methods are safe for concurrent use.
type Gateway struct {
	cfg       Config
	deps      Deps
	log       *slog.Logger
	publicKey []byte

	ctx            context.Context // cancelled by Close; the parent context of all calls that sessions make
	cancel         context.CancelFunc
	goroutines     sync.WaitGroup                  // sessions, benchmarks and sweep
	pool           *crew.Pool                      // runs socket writers and records results
	smallBlobQueue *crew.Queue                     // reads and stores small blobs
	poller         *socket.Lobby                   // waits for data on idle connections, which have no reader goroutine
	sharedDeadline atomic.Pointer[context.Context] // see sharedContext; renewed by sweep

	spawnMu   sync.Mutex // orders trySpawn with Close
	closed    bool       // guarded by spawnMu
	closeOnce sync.Once

	sessions        sessionTable
	disconnected    disconnectedWorkers
	lapsed          lapsedTasks
	offlineReceipts offlineReceipts
	partials        partialResults
	downloads       downloadTable
	inputs          *inputCache
	limiter         *connLimiter
	budget          *budget
	taskAcks        *ackDelayer
	networks        *networkTable
	fullBenchmarks  *rate.Limiter // see fullBenchmarksPerSecond
	verifySlots     chan struct{} // semaphore for signature checks during handshakes
	taking          atomic.Int64  // sessions that are waiting for a challenge to be generated
	executing       atomic.Int64  // calls of execute in progress
	draining        atomic.Bool
	count           counters
	stopObserving   func() // cancels Orchestrator.Observe

	suspended    atomic.Pointer[wire.Error] // the reason for refusing sessions; nil unless suspended
	unmovable    unmovableWorkers
	proxyWarning rate.Sometimes
	poolReads    *rate.Limiter // see poolReadsPerSecond
}

// New returns a gateway that is ready to accept workers. The caller must call Close.
func New(cfg Config, deps Deps) (*Gateway, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	if deps.Orchestrator == nil || deps.Blobs == nil || deps.Challenges == nil || deps.Admission == nil {
		return nil, fmt.Errorf("%w: Deps.Orchestrator, Blobs, Challenges and Admission are required", ErrConfig)
	}
	if deps.Attested == nil {
		deps.Attested = proof.Statement.Verify
	}
	if deps.Log == nil {
		deps.Log = slog.Default()
	}
	if deps.Verifiers == nil {
		deps.Verifiers = map[eventv1.ProofSystem]proof.Verifier{
			eventv1.ProofSystem_PROOF_SYSTEM_FREIVALDS_I8:  proof.FreivaldsI8{},
			eventv1.ProofSystem_PROOF_SYSTEM_GROTH16_BN254: proof.Groth16{},
		}
	}
	g := &Gateway{
		proxyWarning: rate.Sometimes{Interval: proxyWarningInterval},
		cfg:          cfg, deps: deps, log: deps.Log,
		publicKey:      cfg.Key.Public().(ed25519.PublicKey),
		lapsed:         newLapsedTasks(),
		inputs:         newInputCache(cfg.InputCache),
		limiter:        newConnLimiter(cfg),
		budget:         newBudget(cfg.MaxBytesInFlight),
		fullBenchmarks: rate.NewLimiter(fullBenchmarksPerSecond, cfg.Benchmark.Parallel),
		verifySlots:    make(chan struct{}, 4),
		pool:           crew.New(512),
		poolReads:      rate.NewLimiter(poolReadsPerSecond, poolReadsPerSecond),
		poller:         socket.NewLobby(),
	}
	g.smallBlobQueue = g.pool.Queue(runtime.GOMAXPROCS(0) / 2)
	g.networks = newNetworkTable(g)
	g.taskAcks = newAckDelayer(g.recordTaskAck)
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.renewSharedDeadline()
	g.stopObserving = deps.Orchestrator.Observe(g.observe)
	if deps.Pools != nil {
		deps.Pools.OnChange(g.ReviewMemberships)
	}
	g.spawn(g.sweep)
	return g, nil
}

// spawn runs f in a goroutine that Close waits for.
func (g *Gateway) spawn(f func()) {
	g.goroutines.Go(func() {
		f()
	})
}

// trySpawn is like spawn, for callers that do not run in one of the gateway's goroutines. It
// reports false, without running f, if the gateway is closed.
func (g *Gateway) trySpawn(f func()) bool {
	g.spawnMu.Lock()
	defer g.spawnMu.Unlock()
	if g.closed {
		return false
	}
	g.spawn(f)
	return true
}

// ServeHTTP upgrades a worker's request to a WebSocket connection. Inexpensive checks run before
// the upgrade.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	g.warnOfProxy(r)
	ip := g.clientIP(r)
	refusal := g.refusal()
	if refusal == nil && g.executing.Load() >= maxExecuting {
		refusal = wire.Errorf(workerv1.ErrorCode_ERROR_CODE_RATE, "too many workers are connecting at once")
	}
	if refusal == nil {
		refusal = g.limiter.acquire(ip, time.Now())
	}
	if refusal != nil {
		g.count.refused.Add(1)
		writeHTTPError(w, refusal)
		return
	}
	s := newSession(g, ip, r.Header.Get("Origin") != "")
	conn, err := socket.Accept(w, r, wire.Subprotocol, g.originCheck(), socket.Options{
		MaxQueue: g.cfg.MaxQueue, WriteTimeout: g.cfg.WriteTimeout, Gather: s.gather, Go: g.pool.Go, Lobby: g.poller,
	})
	if err != nil {
		g.limiter.release(ip, false)
		return
	}
	s.attach(conn)
	// The session gets its own goroutine, so that the server can free the request's goroutine and
	// buffers.
	if !g.trySpawn(s.start) {
		_ = conn.Close()
		g.limiter.release(ip, false)
	}
}

func writeHTTPError(w http.ResponseWriter, err *wire.Error) {
	status := http.StatusServiceUnavailable
	name := "UNAVAILABLE"
	switch err.Code {
	case workerv1.ErrorCode_ERROR_CODE_RATE:
		status, name = http.StatusTooManyRequests, "RATE"
	case workerv1.ErrorCode_ERROR_CODE_DRAINING:
		name = "DRAINING"
	}
	w.Header().Set("Shardy-Error", name)
	w.Header().Set("Retry-After", "1")
	http.Error(w, err.Detail, status)
}

// Deliver passes an attempt to its worker's session. If restored is set, the attempt was delivered
// before a restart, and it is kept until the worker reconnects and reports whether it still holds
// it. Deliver does not block.
func (g *Gateway) Deliver(t actors.Task, restored bool) {
	if len(t.Worker) != ed25519.PublicKeySize {
		g.strip(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, "the worker's key is malformed")
		return
	}
	if restored && g.sessions.get(t.Worker) == nil {
		g.awaitReconnect([32]byte(t.Worker), g.cfg.ReconnectGrace, eventv1.StripReason_STRIP_REASON_NOT_RESUMED, &task{Task: t, acked: t.Acked})
		if g.sessions.get(t.Worker) == nil || g.disconnected.deleteTask(t.Worker, t.Token) == nil {
			return
		}
	}
	s := g.sessions.get(t.Worker)
	if s == nil {
		g.strip(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, "worker is not connected")
		return
	}
	s.deliver(t)
}

// Recall tells a worker to drop an attempt. It does not block.
func (g *Gateway) Recall(worker []byte, token uint64, reason string) {
	if len(worker) != ed25519.PublicKeySize {
		return
	}
	lapses := assignment.AcceptsLateResult(reason)
	if !lapses {
		g.lapsed.take([32]byte(worker), token)
	}
	for {
		s := g.sessions.get(worker)
		here := s != nil && s.recall(token, reason, lapses)
		t := g.disconnected.deleteTask(worker, token)
		if t != nil && lapses {
			g.lapsed.add(t.Task)
		}
		if t != nil || here || g.sessions.get(worker) == s {
			return
		} // Otherwise the worker connected between the two lookups of its session, so try again.
	}
}

// Drain refuses new sessions and new tasks, notifies all workers, and waits until no worker has a
// task or ctx is done. Tasks that are still in flight at that point stay assigned, so their workers
// can resume them after a restart.
func (g *Gateway) Drain(ctx context.Context) error {
	g.draining.Store(true)
	addresses := g.peerAddresses()
	g.sessions.each(func(s *session) { s.requestDrain("the orchestrator is closing", addresses) })
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		busy := g.sessions.taskCount()
		// In a cluster, also wait for disconnected workers: the gateway that they move to will ask
		// this one for their tasks.
		if g.deps.Elsewhere != nil {
			busy += g.disconnected.awaitedTasks(time.Now())
		}
		if busy == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("drain: %w", context.Cause(ctx))
		case <-tick.C:
		}
	}
}

// Close ends every session with DRAINING and waits for the gateway's goroutines. Tasks in flight
// stay assigned. Close may be called more than once.
func (g *Gateway) Close() error {
	g.closeOnce.Do(g.shutdown)
	return nil
}

func (g *Gateway) shutdown() {
	g.draining.Store(true)
	g.taskAcks.close()
	g.stopObserving()
	err := wire.Errorf(workerv1.ErrorCode_ERROR_CODE_DRAINING, "the orchestrator is closing")
	g.spawnMu.Lock()
	g.closed = true
	g.spawnMu.Unlock()
	g.cancel() // This aborts handshakes in progress.
	g.sessions.each(func(s *session) { s.close(err) })
	g.goroutines.Wait()
	g.pool.Close()
	g.poller.Close()
}

// strip sends StripSlot, which takes the task from its worker so that the slot can be assigned
// again.
func (g *Gateway) strip(t actors.Task, why eventv1.StripReason, detail string) {
	g.sendStrip(t, &eventv1.StripSlot{Token: t.Token, Reason: why, Detail: detail})
}

func (g *Gateway) sendStrip(t actors.Task, c *eventv1.StripSlot) {
	g.count.stripped.Add(1)
	g.sendCommand(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_StripSlot{StripSlot: c}}, 0)
}

// sendCommand sends a command without waiting for the reply. It retries while the entity is busy or
// its store is unavailable, because losing the command would leave a task or a worker stuck.
func (g *Gateway) sendCommand(to actors.Address, cmd *eventv1.Command, attempt int) {
	g.deps.Orchestrator.Tell(to, cmd, func(_ any, err error) {
		if err == nil || !temporary(err) || attempt >= maxCommandRetries || g.ctx.Err() != nil {
			return
		}
		time.AfterFunc(backoff(attempt), func() {
			if g.ctx.Err() == nil {
				g.sendCommand(to, cmd, attempt+1)
			}
		})
	})
}

const maxCommandRetries = 12

// backoff returns a delay that starts at 10 ms and doubles with each attempt, up to 5 s.
func backoff(attempt int) time.Duration {
	return min(10*time.Millisecond<<min(attempt, 10), 5*time.Second)
}

// observe applies worker events, such as bans, to the affected sessions. It does not block.
func (g *Gateway) observe(to actors.Address, facts []events.Fact) {
	if to.Room != actors.WorkerType {
		return
	}
	for _, f := range facts {
		switch f := f.(type) {
		case *eventv1.WorkerBanned:
			g.withSession(to, func(s *session) {
				s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_BANNED, "%s", clip(f.GetReason())))
			})
		case *eventv1.WorkerDrained:
			// This does not get its own goroutine, so that a later WorkerReinstated cannot overtake it.
			if s := g.sessionOf(to); s != nil {
				s.requestDrain(clip(f.GetReason()), nil)
			}
			g.withSession(to, (*session).checkStanding)
		case *eventv1.WorkerReinstated:
			g.withSession(to, func(s *session) {
				s.reinstate()
				s.checkStanding()
			})
		case *eventv1.TrustChanged, *eventv1.WorkerQuarantined, *eventv1.QuarantineEnded:
			g.withSession(to, (*session).checkStanding)
		case *eventv1.BenchmarkRequested:
			g.withSession(to, (*session).remeasure)
		case *eventv1.TierChanged:
			// Tier 0 revokes the worker's admission. All other tier changes result from the
			// gateway's own commands.
			if f.GetTo() == 0 {
				g.withSession(to, func(s *session) { s.requalify() })
			}
		}
	}
}

// sessionOf returns the session of the worker at the given address, or nil.
func (g *Gateway) sessionOf(to actors.Address) *session {
	key, ok := parseKey(to.ID)
	if !ok {
		return nil
	}
	return g.sessions.get(key)
}

// withSession runs f in a new goroutine if the worker has a session.
func (g *Gateway) withSession(to actors.Address, f func(*session)) {
	if s := g.sessionOf(to); s != nil {
		g.trySpawn(func() { f(s) })
	}
}

// maxExecuting is the number of sessions that may wait for their workers' entities before new
// connections are refused. If a whole fleet were let in at once, every handshake would time out in
// the host's queue and start again, and none would finish.
const maxExecuting = 512

// execute sends a command and waits for the reply. It retries temporary errors until CommandTimeout has passed.
func (g *Gateway) execute(to actors.Address, cmd *eventv1.Command) (any, error) {
	g.executing.Add(1)
	defer g.executing.Add(-1)
	ctx, cancel := context.WithTimeout(g.ctx, g.cfg.CommandTimeout)
	defer cancel()
	for attempt := 0; ; attempt++ {
		reply, err := g.deps.Orchestrator.Do(ctx, to, cmd)
		if err == nil || !temporary(err) || ctx.Err() != nil {
			return reply, err
		}
		if ctxtime.Sleep(ctx, backoff(attempt)) != nil {
			return nil, err
		}
	}
}

// workerCommand executes a command on a worker's entity. It converts a failure into the *rejection or *wire.Error that
// the session should end with.
func (g *Gateway) workerCommand(w *workerIdentity, cmd *eventv1.Command) (any, error) {
	reply, err := g.execute(actors.WorkerAddress(w.key[:]), cmd)
	switch {
	case err == nil:
		return reply, nil
	case errors.Is(err, worker.ErrBanned):
		return nil, &rejection{reason: eventv1.RejectionReason_REJECTION_REASON_BANNED, detail: "the worker is banned"}
	case errors.Is(err, worker.ErrInvalid):
		return nil, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_MALFORMED, "%s", clip(err.Error()))
	}
	g.log.Error("worker command failed", "worker", w.shortKey(), "error", err)
	return nil, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE, "try again later")
}

// temporary reports whether a failed command may succeed when retried, which is the case unless an
// entity refused it or it was cancelled.
func temporary(err error) bool {
	for _, refusal := range permanentErrors {
		if errors.Is(err, refusal) {
			return false
		}
	}
	return !errors.Is(err, context.Canceled)
}

var permanentErrors = []error{
	assignment.ErrInvalid, assignment.ErrNotWaiting, assignment.ErrStaleToken, assignment.ErrStaleTimer,
	assignment.ErrDuplicate, assignment.ErrClosed,
	worker.ErrInvalid, worker.ErrNotRegistered, worker.ErrBanned, worker.ErrNoProfile,
	pool.ErrInvalid, pool.ErrFull, pool.ErrNoInvitation, pool.ErrExpired, pool.ErrUsed, pool.ErrRevoked, pool.ErrRemoved,
	actors.ErrUnknownCommand, actors.ErrUndecidable,
}

func (g *Gateway) originCheck() func(*http.Request) bool {
	if len(g.cfg.Origins) == 0 {
		return nil // The library's default allows the same origin and requests without an origin.
	}
	return func(r *http.Request) bool {
		origin := r.Header.Get("Origin")
		if origin == "" || origin == "http://"+r.Host || origin == "https://"+r.Host {
			return true
		}
		return slices.Contains(g.cfg.Origins, origin)
	}
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // crypto/rand.Read never returns an error.
	return b
}

// clip shortens a text to 256 bytes of valid UTF-8, for use in a message or an event.
func clip(s string) string { return phrase.ClipBytes(s, 256) }

func parseAddr(text string) (netip.Addr, bool) {
	if p, err := netip.ParseAddrPort(text); err == nil {
		return p.Addr().Unmap(), true
	}
	a, err := netip.ParseAddr(text)
	return a.Unmap(), err == nil
}

// renewSharedDeadline replaces the context that sharedContext returns. Gateway.sweep calls it every
// CommandTimeout, so the deadline stays roughly between one and two CommandTimeouts in the future.
func (g *Gateway) renewSharedDeadline() {
	ctx, cancel := context.WithTimeout(g.ctx, 2*g.cfg.CommandTimeout)
	context.AfterFunc(ctx, cancel)
	g.sharedDeadline.Store(&ctx)
}

// sharedContext returns a context with a deadline for calls that are made for every task. Sharing
// it avoids a timer per call.
func (g *Gateway) sharedContext() context.Context { return *g.sharedDeadline.Load() }

// runBlobJob runs a function that reads or stores a blob of the given size. Small blobs share a
// queue, because they are stored in the event log, which handles them in microseconds. Each large
// blob gets its own goroutine.
func (g *Gateway) runBlobJob(size uint64, job crew.Job) {
	if size > events.MaxStagedBytes {
		g.pool.Go(job.Run)
		return
	}
	g.smallBlobQueue.Go(job)
}
