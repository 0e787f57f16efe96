package agent

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/crew"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// RejectedError is an admission that was refused. Receipt is the orchestrator's signature under it: the worker can
// prove how it was treated. Proven says that the receipt was checked.
type RejectedError struct {
	Reason    eventv1.RejectionReason
	Detail    string
	AtUs      int64
	Retry     time.Duration // when the orchestrator thinks another try worth it; 0: it does not say
	ServerKey []byte
	Receipt   []byte
	Proven    bool
}

func (e *RejectedError) Error() string {
	return "admission refused: " + strings.ToLower(strings.TrimPrefix(e.Reason.String(), "REJECTION_REASON_")) + ": " + e.Detail
}

// Final reports whether trying again is of no use.
func (e *RejectedError) Final() bool {
	return e.Reason == eventv1.RejectionReason_REJECTION_REASON_BANNED ||
		e.Reason == eventv1.RejectionReason_REJECTION_REASON_PROFILE_INVALID
}

// Agent is one worker. Run it once.
type Agent struct {
	cfg      Config
	key      ed25519.PrivateKey
	public   ed25519.PublicKey
	profile  *eventv1.Profile
	blobs    *blobStore
	gateways *gatewayList
	tasks    *taskTable
	writers  *crew.Pool // writers

	gpuRunner *gpuRunner // the runner, if there is a card; else nil

	quit     chan struct{} // closed by Quit
	quitOnce sync.Once     // of quit
}

// New returns an agent; it loads or makes the key file and touches nothing else.
func New(cfg Config) (*Agent, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	runner := newGPURunner(cfg)
	if runner != nil {
		cfg.Runner = runner
	}
	a := &Agent{cfg: cfg, key: cfg.Key, gpuRunner: runner, blobs: newBlobStore(cfg), writers: crew.New(2), quit: make(chan struct{})}
	if a.key == nil {
		if a.key, err = LoadKey(cfg.KeyFile); err != nil {
			return nil, err
		}
	}
	a.public = a.key.Public().(ed25519.PublicKey)
	a.gateways = a.blobs.gateways
	a.tasks = newTaskTable(a)
	return a, nil
}

// PublicKey is the worker's identity.
func (a *Agent) PublicKey() ed25519.PublicKey { return a.public }

// Stats counts.
func (a *Agent) Stats() Stats { return a.tasks.snapshotStats() }

// Quit makes a Run whose context has ended hand back at once what it is still finishing.
func (a *Agent) Quit() { a.quitOnce.Do(func() { close(a.quit) }) }

// Run keeps a session until ctx ends, then hands back what it has not begun, finishes the rest, for at most DrainTimeout,
// and returns nil. It returns
// a *RejectedError when the orchestrator will not have this worker, and an *wire.Error when the two cannot understand
// each other; everything else is tried again.
func (a *Agent) Run(ctx context.Context) error {
	runCtx, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	var runners sync.WaitGroup
	for range a.cfg.Runners {
		runners.Go(func() { a.tasks.runLoop(runCtx) })
	}
	defer a.writers.Close()
	defer runners.Wait()
	defer a.tasks.close()
	defer stop(errStopped)
	if err := a.buildProfile(ctx); err != nil {
		return ignoreIfStopped(ctx, err)
	}
	return a.runSessions(ctx)
}

// sessions has one after the other.
func (a *Agent) runSessions(ctx context.Context) error {
	failures := 0
	var s *session
	for ctx.Err() == nil {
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
			a.cfg.Log.Info("going on at another orchestrator", "server", s.addr.base)
			continue
		}
		stable := last != nil && last.admitted.Load() && time.Since(begin) > stableSession
		if stable {
			a.gateways.markConnected(last.addr)
		}
		if last != nil && last.silent.Load() && a.gateways.advance() { // it may take connections and answer none
			a.cfg.Log.Info("trying another orchestrator", "server", a.gateways.current().base, "cause", "silence")
			continue
		}
		if err != nil && stable && socket.Broke(err) {
			a.cfg.Log.Info("the connection broke; connecting again at once", "cause", err)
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
		if errors.As(err, new(*RejectedError)) { // it may have been measured while the machine was busy
			if err := a.buildProfile(ctx); err != nil {
				return ignoreIfStopped(ctx, err)
			}
		}
		pause := a.backoff(failures, err)
		failures++
		a.cfg.Log.Info("connecting again", "pause", pause, "cause", err)
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
	if s != nil {
		_ = s.conn.Close()
	}
	return nil
}

// stood is how long a session must have lasted for the next one to follow at once when its connection breaks: the
// orchestrator keeps the tasks of a worker for a moment.
const stableSession = time.Second

// quiet is err, unless the agent was told to stop.
func ignoreIfStopped(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

var errStopped = errors.New("agent: stopped")

// final reports whether an end of a session means the end of the agent.
func isFinal(err error) bool {
	var rejected *RejectedError
	if errors.As(err, &rejected) {
		return rejected.Final()
	}
	code, ok := wire.CodeOf(err)
	return ok && (code == workerv1.ErrorCode_ERROR_CODE_VERSION || code == workerv1.ErrorCode_ERROR_CODE_SIGNATURE ||
		code == workerv1.ErrorCode_ERROR_CODE_BANNED)
}

// maxRetry bounds how long an orchestrator can send a worker away.
const maxRetry = time.Hour

// pause draws from the whole range up to MinBackoff doubled with every failure: after an outage workers come back one
// by one. A worker whose key is in use elsewhere, or that was refused, takes its time: as long as it was told, if it was.
func (a *Agent) backoff(failures int, err error) time.Duration {
	limit := min(a.cfg.MinBackoff<<min(failures, 20), a.cfg.MaxBackoff)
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

// claim completes the profile.
func (a *Agent) buildProfile(ctx context.Context) error {
	p := &eventv1.Profile{}
	if a.cfg.Profile != nil {
		p = proto.CloneOf(a.cfg.Profile)
	}
	if p.Mflops == 0 && a.cfg.Measure != nil {
		n, err := a.measure(ctx)
		if err != nil {
			return fmt.Errorf("measure: %w", err)
		}
		p.Mflops = n
	}
	setDefault(&p.Mflops, 4_000)
	setDefault(&p.MaxAllocationBytes, a.cfg.MaxAllocation)
	setDefault(&p.ChunkBytes, 4*mebibyte)
	setDefault(&p.Cores, uint32(runtime.NumCPU()))
	setDefault(&p.Arch, runtime.GOARCH)
	setDefault(&p.Os, runtime.GOOS)
	setDefault(&p.Engine, "wazero")
	setDefault(&p.Agent, a.cfg.Version)
	p.SharedData = true
	if !a.gpuRunner.selfTest(ctx) {
		p.Gpu = nil
	}
	a.profile = p
	return nil
}

// measure tries again while the machine is too busy for it.
func (a *Agent) measure(ctx context.Context) (mflops uint64, err error) {
	for failures := 0; ; failures++ {
		mflops, err = a.cfg.Measure(ctx, a.cfg.Runner)
		if !errors.Is(err, sandbox.ErrTimeout) {
			return mflops, err
		}
		pause := a.backoff(failures, err)
		a.cfg.Log.Warn("this machine is too busy to be measured: trying again", "pause", pause, "cause", err)
		select {
		case <-ctx.Done():
			return 0, err
		case <-time.After(pause):
		}
	}
}

// dialTimeout bounds the way to an orchestrator that there is another one for.
const dialTimeout = 5 * time.Second

func (a *Agent) connect(ctx context.Context, addr gatewayAddr) (*session, error) {
	timeout := a.cfg.HandshakeTimeout
	if len(a.gateways.others()) > 0 {
		timeout = min(timeout, dialTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	s := &session{agent: a, addr: addr, reader: wire.NewOrchestratorReader(a.cfg.MaxPayload), acks: make(map[uint64]struct{})}
	conn, err := socket.Dial(ctx, "ws"+strings.TrimPrefix(addr.base, "http")+workerPath, wire.Subprotocol,
		socket.Options{Gather: s.flushAcks, Go: a.writers.Go, Dial: a.cfg.Dial})
	if err != nil {
		return nil, err
	}
	s.conn = conn
	return s, nil
}
