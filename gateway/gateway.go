package gateway

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/crew"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/internal/spool"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// Gateway is the http.Handler for /ws/worker. It also carries out the effects that deliver and
// recall tasks. Its methods are safe for concurrent use.
type Gateway struct {
	cfg       Config
	deps      Deps
	log       *slog.Logger
	publicKey []byte

	ctx        context.Context // cancelled by Close; the parent context of all calls that sessions make
	cancel     context.CancelFunc
	goroutines sync.WaitGroup // sessions, benchmarks, sweep and checkHeldResults
	pool       *crew.Pool     // runs socket writers and records results
	poller     *socket.Lobby  // waits for data on idle connections, which have no reader goroutine

	spawnMu   sync.Mutex // orders trySpawn with Close
	closed    bool       // guarded by spawnMu
	closeOnce sync.Once

	commands    commandSender
	content     contentStore
	tickets     ticketIssuer
	proxies     trustedProxies
	invitations invitations
	benchmarks  benchmarkBudget

	workers         workerDirectory
	offlineReceipts offlineReceipts
	heldResults     heldResults
	receiptLookups  *rate.Limiter
	partials        partialResults
	reports         reportStore
	downloads       downloadTable
	limiter         *connLimiter
	budget          *budget
	spool           *spool.Spool
	networks        *networkTable
	verifySlots     chan struct{} // semaphore for signature checks during handshakes
	draining        atomic.Bool
	count           counters
	stopObserving   func() // cancels Orchestrator.Observe

	suspended atomic.Pointer[wire.Error] // the reason for refusing sessions; nil unless suspended
	unmovable unmovableWorkers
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
		cfg:         cfg,
		deps:        deps,
		log:         deps.Log,
		publicKey:   cfg.Key.Public().(ed25519.PublicKey),
		limiter:     newConnLimiter(cfg),
		budget:      newBudget(cfg.MaxBytesInFlight),
		verifySlots: make(chan struct{}, 4),
		pool:        crew.New(512),
		poller:      socket.NewLobby(),
	}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.buildParts()
	g.content.renewSharedDeadline()
	g.stopObserving = deps.Orchestrator.Observe(g.observe)
	if deps.Pools != nil {
		deps.Pools.OnChange(g.ReviewMemberships)
	}
	g.spawn(g.sweep)
	if source, ok := deps.Orchestrator.(demandSource); ok {
		g.spawn(func() { g.watchMemoryDemand(source) })
	}
	if deps.PaidBeforeRestore != nil {
		g.spawn(g.checkHeldResults)
	}
	return g, nil
}

// buildParts creates the parts that the sessions share.
func (g *Gateway) buildParts() {
	g.commands = commandSender{ctx: g.ctx, host: g.deps.Orchestrator, timeout: g.cfg.CommandTimeout, log: g.log}
	g.content = contentStore{
		ctx:            g.ctx,
		blobs:          g.deps.Blobs,
		timeout:        g.cfg.CommandTimeout,
		pool:           g.pool,
		inputs:         newInputCache(g.cfg.InputCache),
		smallBlobQueue: g.pool.Queue(runtime.GOMAXPROCS(0) / 2),
	}
	g.spool = spool.New(spool.Config{Memory: g.budget, Dir: g.cfg.TempDir, MaxFiles: g.cfg.MaxTempBytes, SpareDisk: g.deps.SpareDisk})
	g.tickets = ticketIssuer{key: g.cfg.GroupKey, mirrors: g.cfg.Mirrors, requireInvitation: g.deps.RequireInvitation}
	g.proxies = trustedProxies{
		prefixes: g.cfg.TrustedProxies,
		log:      g.log,
		warning:  rate.Sometimes{Interval: proxyWarningInterval},
	}
	g.invitations = invitations{
		ctx:       g.ctx,
		timeout:   g.cfg.CommandTimeout,
		pools:     g.deps.Pools,
		commands:  &g.commands,
		clustered: g.deps.Elsewhere != nil,
		log:       g.log,
		poolReads: rate.NewLimiter(poolReadsPerSecond, poolReadsPerSecond),
	}
	g.benchmarks.fullBenchmarks = rate.NewLimiter(fullBenchmarksPerSecond, g.cfg.Benchmark.Parallel)
	g.receiptLookups = rate.NewLimiter(receiptLookupsPerSecond, 1)
	g.heldResults.warning.Interval = heldResultTTL
	g.networks = newNetworkTable(g)
}

// spawn runs f in a goroutine that Close waits for.
func (g *Gateway) spawn(f func()) {
	g.goroutines.Go(f)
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
	g.proxies.warnOfProxy(r)
	ip := g.proxies.clientIP(r)
	refusal := g.refusal()
	if refusal == nil && g.commands.executing.Load() >= maxExecuting {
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
		Memory: &g.budget.queued,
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

// Drain refuses new sessions and new tasks, notifies all workers, and waits until no worker has a
// task or ctx is done. Tasks that are still in flight at that point stay assigned, so their workers
// can resume them after a restart. Drain then waits briefly for receipts that are held after a restore.
func (g *Gateway) Drain(ctx context.Context) error {
	g.draining.Store(true)
	addresses := g.peerAddresses()
	g.workers.eachSession(func(s *session) { s.work.requestDrain("the orchestrator is closing", addresses) })
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		if !g.hasTasksToDrain() {
			g.awaitHeldResults(ctx)
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("drain: %w", context.Cause(ctx))
		case <-tick.C:
		}
	}
}

// hasTasksToDrain reports whether a connected worker has a task. In a cluster, absent workers count too: the gateway
// that they move to will ask this one for their tasks.
func (g *Gateway) hasTasksToDrain() bool {
	n := 0
	g.workers.eachLocked(func(w *workerEntry) {
		if w.session.Load() != nil {
			n += w.table.Busy()
		}
		if g.deps.Elsewhere != nil {
			n += w.table.AwaitedAt(time.Now())
		}
	})
	return n > 0
}

// Close ends every session with DRAINING and waits for the gateway's goroutines. Tasks in flight
// stay assigned. Close may be called more than once.
func (g *Gateway) Close() error {
	g.closeOnce.Do(g.shutdown)
	return nil
}

func (g *Gateway) shutdown() {
	g.draining.Store(true)
	g.stopObserving()
	err := wire.Errorf(workerv1.ErrorCode_ERROR_CODE_DRAINING, "the orchestrator is closing")
	g.spawnMu.Lock()
	g.closed = true
	g.spawnMu.Unlock()
	g.cancel() // This aborts handshakes in progress.
	g.workers.eachSession(func(s *session) { s.close(err) })
	g.goroutines.Wait()
	g.pool.Close()
	g.partials.removeAll()
	g.poller.Close()
}

// observe applies the events of workers and modules, such as bans, to the affected sessions. It does not block.
func (g *Gateway) observe(to actors.Address, facts []events.Fact) {
	if to.Room != actors.WorkerType && to.Room != actors.ModuleType {
		return
	}
	for _, f := range facts {
		switch f := f.(type) {
		case *eventv1.ModuleAdmitted:
			g.ExpectMemory(f.GetMemoryBytes())
		case *eventv1.WorkerBanned:
			if key, ok := parseKey(to.ID); ok {
				g.trySpawn(func() { g.stepWorker([32]byte(key), tasktable.Banned{}) })
			}
			g.withSession(to, func(s *session) {
				s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_BANNED, "%s", clip(f.GetReason())))
			})
		case *eventv1.WorkerDrained:
			// This does not get its own goroutine, so that a later WorkerReinstated cannot overtake it.
			if s := g.sessionOf(to); s != nil {
				s.work.requestDrain(clip(f.GetReason()), nil)
			}
			g.withSession(to, func(s *session) { s.standing.check() })
		case *eventv1.WorkerReinstated:
			g.withSession(to, func(s *session) {
				s.reinstate()
				s.standing.check()
			})
		case *eventv1.TrustChanged, *eventv1.WorkerQuarantined, *eventv1.QuarantineEnded:
			g.withSession(to, func(s *session) { s.standing.check() })
		case *eventv1.BenchmarkRequested:
			g.withSession(to, func(s *session) { s.qualifier.remeasure() })
		case *eventv1.TierChanged:
			// Tier 0 revokes the worker's admission. All other tier changes result from the
			// gateway's own commands.
			if f.GetTo() == 0 {
				g.withSession(to, func(s *session) { s.qualifier.requalify() })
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
	return g.workers.session(key)
}

// withSession runs f in a new goroutine if the worker has a session.
func (g *Gateway) withSession(to actors.Address, f func(*session)) {
	if s := g.sessionOf(to); s != nil {
		g.trySpawn(func() { f(s) })
	}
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
