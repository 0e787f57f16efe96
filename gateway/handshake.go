package gateway

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// rejection is a refusal to admit a worker. It ends the session with a signed Rejected message
// instead of an Error message.
type rejection struct {
	reason eventv1.RejectionReason
	detail string
	retry  time.Duration // delay before the worker should reconnect; 0 if none is suggested
}

func (r *rejection) Error() string { return "rejected: " + r.reason.String() + ": " + r.detail }

// handshake authenticates the worker, resumes the tasks that it still holds, and receives its
// profile.
func (s *session) handshake() error {
	deadline := time.Now().Add(s.gw.cfg.HandshakeTimeout)
	s.conn.SetReadDeadline(deadline)
	nonce, err := s.exchangeHello()
	if err != nil {
		return wrapHandshakeTimeout(err)
	}
	s.phase.Store(uint32(wire.PhaseProof))
	in, err := s.readHandshakeMessage()
	if err != nil {
		return wrapHandshakeTimeout(err)
	}
	proof := in.GetProof()
	if err := s.verifyKeys(nonce, proof); err != nil {
		return err
	}
	if err := s.join(proof); err != nil {
		return err
	}
	s.gw.expectWorker(s.key, s.id, proof.GetHeld())
	if err := s.recordConnection(); err != nil {
		return err
	}
	s.phase.Store(uint32(wire.PhaseProfile))
	s.peers = s.gw.peerAddresses()
	if !s.register(proof) {
		return errSessionEnded
	}
	// Suspend and ReviewMemberships close only the sessions that are registered. If either ran earlier in this
	// handshake, it has missed this session, so both conditions are checked again.
	if why := s.gw.suspended.Load(); why != nil {
		return why
	}
	if why := s.whyUnwelcome(); why != nil {
		return why
	}
	for s.profile == nil { // The worker may send results of resumed tasks before its profile.
		binary, body, err := s.conn.Next()
		if err == nil {
			err = s.processFrame(binary, body)
		}
		if err != nil {
			return wrapHandshakeTimeout(err)
		}
	}
	s.conn.SetReadDeadline(time.Time{})
	return s.recordProfile()
}

// exchangeHello reads Hello and replies with a Challenge.
func (c *workerConn) exchangeHello() (nonce []byte, err error) {
	in, err := c.readHandshakeMessage()
	if err != nil {
		return nil, err
	}
	hello := in.GetHello()
	if hello.GetVersion() != wire.Version {
		return nil, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_VERSION,
			"protocol version %d is not supported; this gateway uses version %d", hello.GetVersion(), wire.Version)
	}
	c.key = [32]byte(hello.GetPublicKey())
	c.owner = bytes.Clone(hello.GetOwnerKey())
	c.id = randomBytes(16)
	nonce = randomBytes(32)
	c.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Challenge{
		Challenge: &workerv1.Challenge{Nonce: nonce, ServerKey: c.gw.publicKey, Pools: c.gw.deps.Pools != nil},
	}})
	return nonce, nil
}

// readHandshakeMessage reads the next message and checks that the current phase allows it.
func (c *workerConn) readHandshakeMessage() (*workerv1.FromWorker, error) {
	for {
		binary, body, err := c.conn.Next()
		if err != nil {
			return nil, err
		}
		in, p, done, err := c.in.read(binary, body)
		p.release()
		if err != nil {
			return nil, err
		}
		if done {
			return in.Message, wire.Phase(c.phase.Load()).Check(in.Message)
		}
		// The peer has not proved its key yet, so it may neither take space nor continue that key's broken upload.
		if m := c.in.decoder.Announcement(); isSpooled(m.GetTaskResult()) {
			return nil, wire.Phase(c.phase.Load()).Check(m)
		}
	}
}

// verifyKeys checks the signatures in a Proof message. Only a few checks run at once, so that a
// flood of handshakes leaves CPU time for other work.
func (c *workerConn) verifyKeys(nonce []byte, p *workerv1.Proof) error {
	select {
	case c.gw.verifySlots <- struct{}{}:
	case <-c.gw.ctx.Done():
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_DRAINING, "the orchestrator is closing")
	}
	defer func() { <-c.gw.verifySlots }()
	if !ed25519.Verify(c.key[:], wire.HelloText(nonce, c.gw.publicKey, c.key[:], c.owner), p.GetSignature()) {
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_SIGNATURE,
			"the signature over the challenge does not match public_key")
	}
	if len(c.owner) == 0 {
		return nil
	}
	if len(p.GetOwnerSignature()) != ed25519.SignatureSize ||
		!ed25519.Verify(c.owner, wire.OwnerText(nonce, c.gw.publicKey, c.key[:]), p.GetOwnerSignature()) {
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_SIGNATURE,
			"the owner's signature over the challenge does not match owner_key")
	}
	return nil
}

// recordConnection records the new session with the worker's entity.
func (s *session) recordConnection() error {
	ip := s.ip
	if s.membership.Independent {
		// The members of an independent pool may verify each other although they share a network, so their groups
		// omit it. That cannot affect other work, because they take only their pool's jobs; see pool.IsExclusive.
		ip = netip.Addr{}
	}
	s.group = identityGroup(s.gw.cfg.GroupKey, s.owner, ip)
	reply, err := s.gw.commands.workerCommand(&s.workerIdentity, &eventv1.Command{Kind: &eventv1.Command_ConnectWorker{
		ConnectWorker: &eventv1.ConnectWorker{
			Key:     s.key[:],
			Owner:   s.owner,
			Session: s.id,
			Group:   s.group,
			Node:    s.gw.cfg.Node,
		},
	}})
	if err != nil {
		return err
	}
	if known, ok := reply.(worker.ConnectReply); ok {
		s.work.status.draining = known.Drained
		s.hasValidProof = known.ProofValid
		s.work.status.standing = worker.Standing{Drained: known.Drained}
		if s.hasValidProof {
			s.qualifier.bench.progress.proven = known.Proven
		}
	}
	return nil
}

// sendWelcome sends Welcome with the tokens of the tasks that the worker may resume. The caller holds the session's
// lock.
func (s *session) sendWelcome(resume []uint64) {
	cfg := s.gw.cfg
	s.in.maxFrame.Store(cfg.MaxFrame)
	m := &workerv1.Welcome{
		Session: s.id,
		Resume:  resume,
		Limits: &workerv1.Limits{
			MaxFrameBytes: cfg.MaxFrame, MaxCredits: cfg.MaxCredits, MaxBytesInFlight: cfg.SessionBytesInFlight,
			PingIntervalMs: uint32(cfg.PingInterval.Milliseconds()), LongQueues: true, HandBack: true,
			ReceiptRequests: s.gw.deps.Events != nil, Blocks: s.gw.blockStore() != nil,
		},
		Doors: s.peers, PartialResult: s.gw.partials.describe(s.key), Pool: s.membership.Pool,
		OperatorName: cfg.OperatorName, OperatorDescription: cfg.OperatorDescription, OfferedRelease: cfg.OfferedRelease,
	}
	s.sendLocked(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Welcome{Welcome: m}})
}

// recordProfile records the capabilities that the worker claims, and starts its admission in the
// background. The benchmark is skipped if the worker's recorded benchmark results are still valid.
func (s *session) recordProfile() error {
	// The entity cannot check the name: the rule depends on the version of Unicode, and its decisions must replay.
	if err := safetext.DisplayName.Check(s.profile.GetDisplayName()); err != nil {
		return &rejection{
			reason: eventv1.RejectionReason_REJECTION_REASON_PROFILE_INVALID,
			detail: "the display name " + err.Error(),
		}
	}
	reply, err := s.gw.commands.workerCommand(&s.workerIdentity, &eventv1.Command{Kind: &eventv1.Command_ReportProfile{
		ReportProfile: &eventv1.ReportProfile{Profile: s.profile},
	}})
	if err != nil {
		return err
	}
	if verdict, ok := reply.(worker.AdmitReply); ok && verdict.Rejection != nil {
		return &rejection{reason: verdict.Rejection.Reason, detail: clip(verdict.Rejection.Detail)}
	}
	// The profile is recorded first, so that the operator sees the version and the owner can withdraw a name.
	s.software.Store(new(s.profile.GetAgent()))
	if why := s.whyOutdated(); why != nil {
		return why
	}
	s.phase.Store(uint32(wire.PhaseTest))
	s.work.withTable(func(w *workerEntry) {
		s.work.status.benchmarking = true
		w.step(tasktable.Profiled{Cores: int(s.claimedCores())})
	})
	s.gw.spawn(func() {
		s.standing.check()
		s.qualifier.qualify(s.hasValidProof)
	})
	return nil
}

// wrapHandshakeTimeout converts a read timeout into a TIMEOUT protocol error. It returns other
// errors unchanged.
func wrapHandshakeTimeout(err error) error {
	var timeout net.Error // The WebSocket library hides the original error, and preserves only this interface.
	if errors.As(err, &timeout) && timeout.Timeout() {
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_TIMEOUT, "the handshake took too long")
	}
	return err
}
