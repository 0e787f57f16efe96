package agent

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/crew"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/version"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/saves"
	"github.com/shardy-network/orchestrator/gateway/mirror"
	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// RejectedError reports that the orchestrator refused to admit the worker. Receipt is the
// orchestrator's signature over the refusal, which the worker can keep as evidence. Proven reports
// whether that signature is valid for ServerKey.
type RejectedError struct {
	Reason    eventv1.RejectionReason
	Detail    string
	AtUs      int64
	Retry     time.Duration // suggested delay before the next attempt; 0 if none was given
	ServerKey []byte
	Receipt   []byte
	Proven    bool
}

func (e *RejectedError) Error() string {
	return "admission refused: " + strings.ToLower(strings.TrimPrefix(e.Reason.String(), "REJECTION_REASON_")) + ": " +
		e.Detail
}

// Final reports whether the refusal is permanent, so that retrying would not help.
func (e *RejectedError) Final() bool {
	return e.Reason == eventv1.RejectionReason_REJECTION_REASON_BANNED ||
		e.Reason == eventv1.RejectionReason_REJECTION_REASON_PROFILE_INVALID
}

// Agent is one worker. Call Run only once.
type Agent struct {
	cfg      Config
	key      ed25519.PrivateKey
	public   ed25519.PublicKey
	profile  *eventv1.Profile
	blobs    *blobStore
	saves    *saves.Dir // nil before Run, and if tasks are not saved
	gateways *gatewayList
	tasks    *taskTable
	partial  partialInput // owned by the goroutine that serves the sessions
	writers  *crew.Pool   // goroutines that write to the socket

	gpuRunner *gpuRunner   // wraps the configured Runner; nil without a GPU
	pool      *SandboxPool // the configured Runner; nil if that has another type

	welcome    atomic.Pointer[workerv1.Welcome] // that of the latest session
	benchmarks atomic.Int64                     // measurements of the speed that are in progress

	health    health
	recordDue chan struct{} // has capacity 1; makes followRecord fetch the record

	quit     chan struct{} // closed by Quit
	quitOnce sync.Once     // guards the closing of quit
}

// New returns an agent. It loads or creates the key file, and has no other side effects.
func New(cfg Config) (*Agent, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	pool, _ := cfg.Runner.(*SandboxPool)
	runner := newGPURunner(cfg)
	if runner != nil {
		cfg.Runner = runner
	}
	a := &Agent{
		cfg:       cfg,
		key:       cfg.Key,
		gpuRunner: runner,
		pool:      pool,
		blobs:     newBlobStore(cfg),
		writers:   crew.New(2),
		recordDue: make(chan struct{}, 1),
		quit:      make(chan struct{}),
	}
	if a.key == nil {
		a.key, err = LoadKey(cfg.KeyFile)
		if err != nil {
			return nil, err
		}
	}
	a.public = a.key.Public().(ed25519.PublicKey)
	a.gateways = a.blobs.gateways
	a.tasks = newTaskTable(a)
	a.blobs.onDownload = a.tasks.reportDownload
	a.blobs.diskLimit = a.cacheLimit
	a.blobs.onDiskError = a.handleDiskError
	return a, nil
}

// PublicKey returns the key that identifies the worker.
func (a *Agent) PublicKey() ed25519.PublicKey { return a.public }

// Stats returns the current task counters.
func (a *Agent) Stats() Stats { return a.tasks.snapshotStats() }

// Quit cuts a graceful shutdown short: once its context has ended, Run returns the running tasks to
// the orchestrator instead of finishing them.
func (a *Agent) Quit() { a.quitOnce.Do(func() { close(a.quit) }) }

// Run keeps a session open until ctx ends. It then returns the tasks that have not started, waits
// at most DrainTimeout for the others, saves those that can be saved, and returns nil.
//
// Run returns a [*RejectedError] if the orchestrator refuses the worker permanently, and a
// [*wire.Error] if the protocol version, the signature or the invitation is not accepted, or if the
// worker is banned or needs an invitation.
// It reconnects after any other connection error.
func (a *Agent) Run(ctx context.Context) error {
	runCtx, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	defer a.watchPayment(ctx)()
	a.saves = a.openSaves()
	a.tasks.loadSaved()
	defer a.tasks.removals.Wait()
	var runners sync.WaitGroup
	a.tasks.startRunners(func() { runners.Go(func() { a.tasks.runLoop(runCtx) }) })
	if a.cfg.FollowRecord {
		runners.Go(func() { a.followRecord(runCtx) })
	}
	defer a.writers.Close()
	defer a.blobs.mirrors.CloseIdleConnections()
	defer a.blobs.routes.closeIdleConnections()
	defer a.blobs.stopLoads()
	defer runners.Wait()
	defer a.tasks.close()
	defer stop(errStopped)
	if err := a.buildProfile(ctx); err != nil {
		return ignoreIfStopped(ctx, err)
	}
	err := a.runSessions(ctx)
	a.tasks.leave(runCtx, a.mayReturn() && !IsBan(err))
	return err
}

// runSessions connects and serves one session after another, until ctx ends or a session fails
// permanently.
func (a *Agent) runSessions(ctx context.Context) error {
	failures := 0
	var s *session
	for a.tasks.awaitResume(ctx) {
		begin := time.Now()
		var err error
		if s == nil {
			s, err = a.connect(ctx, a.gateways.current())
		}
		last := s
		s = nil
		if last != nil {
			err = last.serve(ctx)
			if last.admitted.Load() {
				failures = 0
			}
			s = last.moved.Load()
		}
		if ctx.Err() != nil {
			break
		}
		if s != nil {
			a.cfg.Log.Info("moved to another orchestrator", "server", s.addr.base)
			continue
		}
		stable := last != nil && last.admitted.Load() && time.Since(begin) > stableSession
		if stable {
			a.gateways.markConnected(last.addr)
		}
		if last != nil && last.left.Load() && stable {
			continue
		}
		if err != nil && (last == nil || !last.left.Load()) {
			a.health.setError(err)
		}
		// An orchestrator that stopped responding may still accept connections, so try another.
		if last != nil && last.silent.Load() && a.gateways.advance() {
			a.cfg.Log.Info("trying another orchestrator", "server", a.gateways.current().base, "cause", "silence")
			continue
		}
		if err != nil && stable && socket.Broke(err) {
			a.cfg.Log.Info("connection lost; reconnecting immediately", "cause", err)
			continue
		}
		if isFinal(err) {
			return err
		}
		if errors.Is(err, errWrongServerKey) {
			a.gateways.forget(last.addr)
		}
		if shouldFailOver(err, last != nil) && a.gateways.advance() {
			a.cfg.Log.Info("trying another orchestrator", "server", a.gateways.current().base, "cause", err)
			continue
		}
		if errors.As(err, new(*RejectedError)) { // Measure again, because the machine may have been busy the last time.
			if err := a.buildProfile(ctx); err != nil {
				return ignoreIfStopped(ctx, err)
			}
		}
		pause := a.backoff(failures, err)
		failures++
		a.cfg.Log.Info("reconnecting after a pause", "pause", pause, "cause", err)
		_ = ctxtime.Sleep(ctx, pause) // the loop condition checks ctx
	}
	if s != nil {
		_ = s.conn.Close()
	}
	return nil
}

// stableSession is how long a session must have lasted for the agent to reconnect without a pause
// when the connection breaks. Reconnecting quickly matters because the orchestrator keeps a
// disconnected worker's tasks only briefly.
const stableSession = time.Second

// ignoreIfStopped returns nil if ctx has ended, and err otherwise.
func ignoreIfStopped(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

var errStopped = errors.New("agent: stopped")

// isFinal reports whether a session's error is permanent, so that the agent must stop.
func isFinal(err error) bool {
	if rejected, ok := errors.AsType[*RejectedError](err); ok {
		return rejected.Final()
	}
	code, ok := wire.CodeOf(err)
	return ok && (code == workerv1.ErrorCode_ERROR_CODE_VERSION || code == workerv1.ErrorCode_ERROR_CODE_SIGNATURE ||
		code == workerv1.ErrorCode_ERROR_CODE_BANNED || code == workerv1.ErrorCode_ERROR_CODE_INVITATION)
}

// maxRetry caps the retry delay that an orchestrator can request.
const maxRetry = time.Hour

// backoff returns the pause before the next connection attempt. It is random, up to MinBackoff
// doubled for each failure and capped at MaxBackoff, so that workers do not all reconnect at once
// after an outage. If the worker was refused or its key is in use elsewhere, the limit is
// MaxBackoff from the start. A delay that the orchestrator requested takes precedence.
func (a *Agent) backoff(failures int, err error) time.Duration {
	limit := ctxtime.Backoff(a.cfg.MinBackoff, a.cfg.MaxBackoff, failures)
	var rejected *RejectedError
	if code, _ := wire.CodeOf(err); code == workerv1.ErrorCode_ERROR_CODE_REPLACED || errors.As(err, &rejected) {
		limit = a.cfg.MaxBackoff
	}
	if rejected != nil && rejected.Retry > 0 {
		retry := min(rejected.Retry, maxRetry)
		return retry + rand.N(retry/4+1)
	}
	if limit <= 0 {
		limit = a.cfg.MaxBackoff
	}
	return rand.N(limit) + time.Millisecond
}

// buildProfile sets a.profile from Config.Profile, and fills in the missing values.
func (a *Agent) buildProfile(ctx context.Context) error {
	a.setConnected(true) // The measurement precedes a connection, and must not wait for idle cores.
	p := &eventv1.Profile{}
	if a.cfg.Profile != nil {
		p = proto.CloneOf(a.cfg.Profile)
	}
	if p.Mflops == 0 && a.cfg.Measure != nil {
		n, err := a.measure(ctx)
		if err != nil {
			return fmt.Errorf("measure this machine's speed: %w", err)
		}
		p.Mflops = n
	}
	setDefault(&p.Mflops, 4_000)
	setDefault(&p.MaxAllocationBytes, a.cfg.MaxAllocation)
	setDefault(&p.ChunkBytes, 4*mebibyte)
	if !a.cfg.Blocks {
		setDefault(&p.MaxChunkBytes, a.cfg.MaxPayload)
	}
	setDefault(&p.Cores, uint32(a.cfg.Runners))
	setDefault(&p.Arch, runtime.GOARCH)
	setDefault(&p.Os, runtime.GOOS)
	setDefault(&p.Engine, version.PortableEngine)
	setDefault(&p.Agent, a.cfg.Version)
	p.SharedData = true
	if !a.gpuRunner.selfTest(ctx) {
		p.Gpu = nil
	}
	a.profile = p
	return nil
}

// measure calls Config.Measure, and retries for as long as it times out because the machine is
// busy.
func (a *Agent) measure(ctx context.Context) (mflops uint64, err error) {
	for failures := 0; ; failures++ {
		if !a.tasks.awaitResume(ctx) {
			return 0, ctx.Err()
		}
		a.benchmarks.Add(1)
		mflops, err = a.cfg.Measure(ctx, a.cfg.Runner)
		a.benchmarks.Add(-1)
		if !errors.Is(err, sandbox.ErrTimeout) {
			return mflops, err
		}
		pause := a.backoff(failures, err)
		a.cfg.Log.Warn("this machine is too busy to measure its speed; retrying", "pause", pause, "cause", err)
		if ctxtime.Sleep(ctx, pause) != nil {
			return 0, err
		}
	}
}

// dialTimeout limits a connection attempt when there is another orchestrator to try.
const dialTimeout = 5 * time.Second

// writeTimeout limits how long writing may make no progress. It is long because the kernel reports
// progress only in large steps. The orchestrator enforces a minimum rate, and its silence ends a
// dead connection sooner.
const writeTimeout = 2 * time.Minute

func (a *Agent) connect(ctx context.Context, addr gatewayAddr) (*session, error) {
	timeout := a.cfg.HandshakeTimeout
	if len(a.gateways.others()) > 0 {
		timeout = min(timeout, dialTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	u, err := url.Parse(addr.base)
	if err != nil {
		return nil, err
	}
	s := &session{
		url:       u,
		agent:     a,
		addr:      addr,
		reader:    wire.NewOrchestratorReader(a.cfg.MaxPayload),
		paceCheck: make(chan struct{}, 1),
		acks:      make(map[uint64]struct{}),
	}
	dial, err := s.dialer(ctx)
	if err != nil {
		return nil, err
	}
	conn, err := socket.Dial(ctx, "ws"+strings.TrimPrefix(addr.base, "http")+workerPath, wire.Subprotocol,
		socket.Options{Gather: s.gather, Go: a.writers.Go, Dial: dial, WriteTimeout: writeTimeout, Traffic: &a.blobs.traffic})
	if err != nil {
		return nil, adviseOnAddress(u, err)
	}
	s.conn = conn
	return s, nil
}

// adviseOnAddress adds a remedy to an HTTP status 308 or 404. A path is not refused in advance, because a proxy may
// serve an orchestrator below any.
func adviseOnAddress(u *url.URL, err error) error {
	refused, ok := errors.AsType[*socket.ErrRefused](err)
	if ok && refused.Status == http.StatusPermanentRedirect && u.Scheme == "http" {
		return fmt.Errorf("%w: workers follow no redirects; try the address https://%s", err, u.Hostname())
	}
	if !ok || refused.Status != http.StatusNotFound {
		return err
	}
	if base, ok := strings.CutSuffix(u.String(), "/join"); ok {
		return fmt.Errorf("%w: %s is a page for browsers; use the address %s", err, u, base)
	}
	return fmt.Errorf("%w: no orchestrator accepts workers at %s; check the address", err, u)
}

// dialer returns the function that opens the session's connection, and notes where that ends.
func (s *session) dialer(ctx context.Context) (mirror.DialFunc, error) {
	dial, err := s.agent.blobs.routes.dialer(ctx, s.url)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err == nil {
			s.private = mirror.IsPrivatePeer(s.url.Hostname(), address, conn.RemoteAddr())
		}
		return conn, err
	}, nil
}
