package agent

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// session is one connection to the orchestrator.
type session struct {
	agent   *Agent
	addr    gatewayAddr
	url     *url.URL // addr.base, parsed
	private bool     // the connection ends in a private network
	conn    *socket.Conn
	reader  *wire.Reader[*workerv1.FromOrchestrator] // owned by the reading goroutine
	// buffer for messages other than payloads; owned by the reading goroutine
	meta           bytes.Buffer
	challenge      *workerv1.Challenge // nil until sendHello has received it
	serverKey      []byte
	limits         *workerv1.Limits
	admitted       atomic.Bool
	tier           atomic.Uint32
	left           atomic.Bool             // the session was ended because of the agent's pace
	paceCheck      chan struct{}           // has capacity 1; makes watch call checkPace
	silent         atomic.Bool             // the session was closed because the orchestrator stopped responding
	writeDue       atomic.Bool             // the timer of writeSoon is running
	gpuBenchmarked atomic.Bool             // a GPU benchmark ran, and its result has not arrived yet
	background     sync.WaitGroup          // goroutines that answer benchmarks or move to another orchestrator
	moving         bool                    // a move has started; owned by the reading goroutine
	moved          atomic.Pointer[session] // the next session after a move; connected, but not yet served

	download time.Duration // the time that the last payload took to arrive; owned by the reading goroutine

	offer   creditOffer         // guarded by taskTable.mu
	acks    map[uint64]struct{} // tokens to acknowledge; guarded by taskTable.mu
	results []*heldTask         // tasks whose results wait for the connection, oldest first; guarded by taskTable.mu
	// partialResult is the start of a result that the orchestrator already has; guarded by taskTable.mu.
	partialResult *workerv1.Partial
	large         largeResults // guarded by taskTable.mu
}

// serve runs the session and returns the error that ended it. When ctx ends, it drains the agent's
// tasks before it closes the connection.
func (s *session) serve(ctx context.Context) error {
	sessionCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer s.background.Wait()
	defer cancel()
	defer s.conn.Close()
	s.conn.SetReadDeadline(time.Now().Add(s.agent.cfg.HandshakeTimeout))
	stop := context.AfterFunc(ctx, func() { _ = s.conn.Close() })
	if err := s.handshake(); err != nil || !stop() {
		return s.answerClose(err)
	}
	s.conn.SetReadDeadline(time.Time{})
	s.agent.setConnected(true)
	defer s.agent.setConnected(false)
	var watch sync.WaitGroup
	watch.Go(func() { s.watch(ctx, sessionCtx) })
	defer watch.Wait()
	defer cancel()
	s.agent.tasks.attach(s)
	defer s.agent.tasks.detach(s)
	return s.answerClose(s.readLoop(ctx, sessionCtx))
}

// answerClose completes the WebSocket closing handshake if err is the orchestrator's close frame.
// It returns err.
func (s *session) answerClose(err error) error {
	if _, _, closed := socket.CloseCode(err); closed && !socket.Broke(err) {
		s.conn.End(wire.CloseCode(0), "", time.Second)
		s.conn.Discard()
	}
	return err
}

// sendHello sends Hello and reads the orchestrator's Challenge. At an advertised address it also
// checks the orchestrator's key.
func (s *session) sendHello() error {
	s.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Hello{Hello: &workerv1.Hello{
		PublicKey: s.agent.public, Version: wire.Version, OwnerKey: s.agent.ownerKey(),
	}}})
	in, err := s.readMessage()
	if err != nil {
		return err
	}
	s.challenge = in.Message.GetChallenge()
	if s.challenge == nil {
		return s.errorFor(in.Message)
	}
	s.serverKey = s.challenge.GetServerKey()
	if s.addr.key != nil && !bytes.Equal(s.addr.key, s.serverKey) {
		return errWrongServerKey
	}
	if check := s.agent.cfg.CheckServerKey; check != nil {
		if err := check(s.serverKey); err != nil {
			return err
		}
	}
	if s.agent.cfg.Invitation != "" && !s.challenge.GetPools() {
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_INVITATION,
			"the orchestrator at %s runs a release without pools, so the invitation was not sent; upgrade it, or check the address", s.addr.base)
	}
	return nil
}

// ownerKey returns the public key of the worker's owner, or nil.
func (a *Agent) ownerKey() ed25519.PublicKey {
	if a.cfg.OwnerKey == nil {
		return nil
	}
	return a.cfg.OwnerKey.Public().(ed25519.PublicKey)
}

// handshake authenticates the worker, resumes the tasks that it still holds, and sends its profile.
func (s *session) handshake() error {
	if s.challenge == nil {
		if err := s.sendHello(); err != nil {
			return err
		}
	}
	a := s.agent
	owner := s.agent.ownerKey()
	challenge := s.challenge
	p := &workerv1.Proof{
		Signature:    ed25519.Sign(a.key, wire.HelloText(challenge.GetNonce(), s.serverKey, a.public, owner)),
		Held:         a.tasks.heldTokens(),
		PartialInput: a.partial.describe(),
		Pools:        true,
		Blocks:       a.cfg.Blocks,
		Invitation:   a.cfg.Invitation,
	}
	if owner != nil {
		p.OwnerSignature = ed25519.Sign(a.cfg.OwnerKey, wire.OwnerText(challenge.GetNonce(), s.serverKey, a.public))
	}
	asked := time.Now()
	s.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Proof{Proof: p}})
	in, err := s.readMessage()
	if err != nil {
		return err
	}
	welcome := in.Message.GetWelcome()
	if welcome == nil {
		return s.errorFor(in.Message)
	}
	a.welcome.Store(welcome)
	a.health.setStanding("", "") // The orchestrator repeats a drain that still applies.
	s.limits = welcome.GetLimits()
	s.offer.turnaround = time.Since(asked)
	s.partialResult = welcome.GetPartialResult()
	if pool := welcome.GetPool(); pool != "" {
		a.cfg.Log.Info("connected as a member of a pool", "pool", pool)
	}
	if a.cfg.Payment != nil {
		a.cfg.Payment.Connected(welcome.GetPool() != "")
	}
	a.tasks.resume(p.Held, welcome.GetResume())
	a.blobs.routes.welcomed(s.url, s.private)
	a.gateways.learn(welcome.GetDoors(), s.serverKey)
	s.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_ProfileV2{ProfileV2: &workerv1.ProfileV2{Profile: a.profile}}})
	return nil
}

// errorFor converts a message that ends the session into an error.
func (s *session) errorFor(m *workerv1.FromOrchestrator) error {
	switch k := m.GetKind().(type) {
	case *workerv1.FromOrchestrator_Error:
		return &wire.Error{Code: k.Error.GetCode(), Detail: k.Error.GetDetail()}
	case *workerv1.FromOrchestrator_Rejected:
		r := k.Rejected
		text := wire.RejectedText(s.agent.public, uint32(r.GetReason()), r.GetAtUs(), r.GetDetail())
		proven := len(s.serverKey) == ed25519.PublicKeySize && ed25519.Verify(s.serverKey, text, r.GetReceipt())
		if proven {
			s.agent.deliverReceipt(Receipt{Orchestrator: s.serverKey, Rejected: r})
		}
		return &RejectedError{
			Reason:    r.GetReason(),
			Detail:    r.GetDetail(),
			AtUs:      r.GetAtUs(),
			Retry:     time.Duration(r.GetRetryAfterS()) * time.Second,
			ServerKey: s.serverKey,
			Receipt:   r.GetReceipt(),
			Proven:    proven,
		}
	}
	return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_OUT_OF_ORDER, "unexpected message")
}

// readLoop handles messages until the session ends.
func (s *session) readLoop(ctx, sessionCtx context.Context) error {
	challenges := semaphore.NewWeighted(maxChallengeBytes)
	for {
		in, err := s.readMessage()
		if err != nil {
			return err
		}
		switch k := in.Message.GetKind().(type) {
		case *workerv1.FromOrchestrator_TaskAssign:
			s.handleAssign(k.TaskAssign, in.Payload)
		case *workerv1.FromOrchestrator_TaskSettled:
			s.agent.tasks.settle(k.TaskSettled, s.serverKey)
		case *workerv1.FromOrchestrator_TaskCancel:
			s.agent.tasks.cancel(k.TaskCancel.GetTokens())
		case *workerv1.FromOrchestrator_BlockRequest:
			if err := s.handleBlockRequest(k.BlockRequest); err != nil {
				return err
			}
		case *workerv1.FromOrchestrator_BenchmarkChallenge:
			release, err := reserveChallenge(challenges, k.BenchmarkChallenge)
			if err != nil {
				return err
			}
			s.background.Go(func() {
				defer release()
				s.runBenchmark(sessionCtx, k.BenchmarkChallenge)
			})
		case *workerv1.FromOrchestrator_Admitted:
			s.handleAdmitted(k.Admitted)
		case *workerv1.FromOrchestrator_Receipts:
			s.handleReceipts(k.Receipts)
		case *workerv1.FromOrchestrator_ReceiptAnswer:
			s.handleReceiptAnswer(k.ReceiptAnswer)
		case *workerv1.FromOrchestrator_Drain:
			s.agent.noteDrain(k.Drain)
			if len(k.Drain.GetDoors()) > 0 && !s.moving {
				s.moving = true
				s.agent.gateways.learn(k.Drain.GetDoors(), s.serverKey)
				s.background.Go(func() { s.move(ctx, sessionCtx, k.Drain.GetDoors()) })
			}
		default:
			return s.errorFor(in.Message)
		}
	}
}

func (s *session) handleAdmitted(m *workerv1.Admitted) {
	if !s.admitted.Swap(true) {
		s.agent.health.setError(nil)
		s.requestReceipts() // Those that the orchestrator had kept for this worker have arrived by now.
	}
	s.tier.Store(m.GetTier())
	if s.gpuBenchmarked.Swap(false) {
		s.agent.gpuRunner.setBenchmarkResult(m.GetProven().GetGpuMops() > 0)
	}
	n := s.agent.tasks.admit(s, m.GetMaxCredits())
	s.agent.cfg.Log.Info("admitted", "tier", m.GetTier(), "mflops", m.GetProven().GetMflops(), "credits", n,
		"operator_key", hex.EncodeToString(s.serverKey))
	if s.agent.cfg.OnSession != nil {
		s.agent.cfg.OnSession(m.GetTier())
	}
}

func (s *session) handleAssign(m *workerv1.TaskAssign, input []byte) {
	if m.GetInputTicket() != "" && !s.agent.cfg.Blocks {
		s.returnTasks("the worker does not accept inputs in blocks", m.GetToken())
		return
	}
	if !s.agent.tasks.hasMemoryFor(m) {
		s.returnTasks("the worker holds too many tasks", m.GetToken())
		return
	}
	if !s.agent.tasks.add(m, input, s.download) {
		s.returnTasks("the worker is stopping", m.GetToken())
	}
}

// returnTasks reports tasks as failed, so that the orchestrator reassigns them.
func (s *session) returnTasks(why string, tokens ...uint64) {
	for _, token := range tokens {
		s.send(&workerv1.FromWorker{
			Kind: &workerv1.FromWorker_TaskFailed{TaskFailed: &workerv1.TaskFailed{Token: token, Detail: why}},
		})
	}
}

// runBenchmark runs a benchmark challenge and sends the answer.
func (s *session) runBenchmark(ctx context.Context, c *workerv1.BenchmarkChallenge) {
	s.agent.benchmarks.Add(1)
	defer s.agent.benchmarks.Add(-1)
	s.requestPaceCheck()
	if c.GetAgain() != "" {
		s.agent.cfg.Log.Warn("repeating the benchmark; this machine may have been busy", "cause", c.GetAgain())
	}
	a := &workerv1.BenchmarkAnswer{Nonce: c.GetNonce()}
	module := [32]byte(c.GetModule())
	t := Task{Module: module, Input: c.GetInput(), FuelLimit: c.GetFuelLimit()}
	run := s.agent.cfg.Runner.Run
	onGPU := c.GetKind() == eventv1.ChallengeKind_CHALLENGE_KIND_GPU
	if onGPU {
		s.gpuBenchmarked.Store(true)
		run = s.agent.gpuRunner.runBenchmark
	}
	if err := s.agent.blobs.load(ctx, blobRef{name: module}); err != nil {
		a.Failure = failureText(err)
	} else if onGPU || !c.GetPrepare() {
		r, err := run(ctx, t)
		if err != nil {
			a.Failure = failureText(err)
		}
		if !c.GetPrepare() {
			sum := sha256.Sum256(r.Output)
			a.Digest = sum[:]
			a.Fuel = r.Fuel
		}
		if onGPU && !c.GetPrepare() {
			a.Output = r.Output
		}
	}
	s.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_BenchmarkAnswer{BenchmarkAnswer: a}})
}

// send queues a message and its payload, and closes the connection if that fails. A connection that is already ending
// stays open, because closing it would drop its last messages, such as the tasks that a drain has handed back.
func (s *session) send(m *workerv1.FromWorker, payload ...[]byte) {
	b, err := wire.AppendFromWorker(nil, m)
	if err == nil {
		err = s.conn.Send(append([][]byte{b}, payload...)...)
	}
	if err != nil && !errors.Is(err, socket.ErrCloseSent) && !errors.Is(err, net.ErrClosed) {
		_ = s.conn.Close()
	}
}

// watch closes the session if the orchestrator sends nothing for 2.5 ping intervals, and drains it
// when ctx ends or the agent's pace requires it.
func (s *session) watch(ctx, sessionCtx context.Context) {
	interval := time.Duration(s.limits.GetPingIntervalMs()) * time.Millisecond
	if interval <= 0 {
		interval = 20 * time.Second
	}
	tick := time.NewTicker(interval / 2)
	defer tick.Stop()
	receiptsDue := time.NewTicker(receiptRequestInterval)
	defer receiptsDue.Stop()
	done := ctx.Done()
	// Time during which this process was paused does not count as the orchestrator's silence.
	lastCheck, resumedAt := time.Now(), time.Now()
	var paceDue <-chan time.Time
	for {
		select {
		case <-sessionCtx.Done():
			return
		case <-done:
			s.drain(sessionCtx)
			return
		case <-s.agent.limitChanged():
			s.agent.tasks.applyStartLimit()
		case <-receiptsDue.C:
			s.requestReceipts()
		case <-paceDue:
			s.requestPaceCheck()
		case <-s.paceCheck:
			var leave bool
			leave, paceDue = s.agent.tasks.checkPace(s)
			if leave {
				s.agent.cfg.Log.Info("leaving the orchestrator because of a pause or late tasks")
				s.left.Store(true)
				s.drain(sessionCtx)
				return
			}
		case <-tick.C:
			now := time.Now()
			if now.Sub(lastCheck) > interval {
				resumedAt = now
			}
			lastCheck = now
			if min(now.Sub(s.conn.Heard()), now.Sub(resumedAt)) > interval*5/2 {
				s.agent.cfg.Log.Info("the orchestrator stopped responding")
				s.silent.Store(true)
				_ = s.conn.Close()
				return
			}
		}
	}
}

// drain returns the tasks that have not started, waits for the others, and closes the connection.
// It also returns the tasks that do not finish in time, because a task that is lost with its worker
// costs the job an attempt. Tasks that can be saved are kept instead, unless the worker leaves for good.
func (s *session) drain(sessionCtx context.Context) {
	const why = "the worker is stopping"
	tt, cfg := s.agent.tasks, &s.agent.cfg
	paused := tt.drain(s)
	cannotFinish := paused || s.left.Load()
	keep := s.agent.mayReturn()
	if cannotFinish && keep {
		tt.saveAll(sessionCtx)
	}
	waiting, left := tt.removeUnfinished(cannotFinish, keep)
	s.returnTasks(why, waiting...)
	if left > 0 && !cannotFinish {
		cfg.Log.Info("stopping after the running tasks finish or are saved; interrupt again (Ctrl+C) to stop immediately",
			"tasks", left, "at_most", cfg.DrainTimeout)
	}
	if keep { // A task that has already run for longer than the timeout is unlikely to end within it.
		tt.mu.Lock()
		tt.interruptAll(cfg.DrainTimeout)
		tt.mu.Unlock()
	}
	timeout := time.NewTimer(cfg.DrainTimeout)
	defer timeout.Stop()
	select {
	case <-sessionCtx.Done():
		return
	case <-timeout.C:
		if keep {
			tt.saveAll(sessionCtx)
		}
	case <-s.agent.quit:
	case <-tt.when((*heldTask).parked):
		s.awaitReceipts(sessionCtx)
	}
	running, _ := tt.removeUnfinished(true, keep)
	s.returnTasks(why, running...)
	s.conn.End(wire.CloseCode(0), "drained", time.Second)
	select {
	case <-sessionCtx.Done():
	case <-time.After(time.Second):
		_ = s.conn.Close()
	}
}
