package gateway

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// session is one WebSocket connection of a worker. It owns the lifecycle of the connection and coordinates the parts
// below, none of which refers back to it except through a narrow callback. One goroutine at a time reads from the
// connection. Methods that do not handle incoming messages may be called from any goroutine.
type session struct {
	gw   *Gateway
	conn *socket.Conn
	workerIdentity

	phase atomic.Uint32 // the current wire.Phase
	in    messageReader
	bench benchmarker

	// mu guards all fields below, except for the atomic fields of the parts. The parts share one lock because many
	// operations change several of them in one step, and because a result then needs few lock acquisitions.
	mu       sync.Mutex
	ended    bool // once set, nothing is added to the parts
	welcomed bool // Welcome has been sent; tasks, replies and receipts must not precede it
	status   workStatus
	tasks    taskTable
	orphans  orphanTable
	replies  replyQueue
	receipts receiptQueue
	rechecks recheckSchedule
	bytes    sessionBudget
}

// workerIdentity describes the worker at the other end of a session. The handshake fills it in: profile before the
// first benchmark, and the other fields before the session enters the session table. It is read-only afterwards.
type workerIdentity struct {
	ip            netip.Addr
	browser       bool             // the request came from a web page
	key           [32]byte         // the worker's public key
	owner         []byte           // the owner's public key; empty if there is no owner
	group         string           // see identityGroup
	id            []byte           // the session ID, 16 random bytes
	hasValidProof bool             // the recorded results of an earlier benchmark are still valid
	profile       *eventv1.Profile // the capabilities that the worker claims
}

// shortKey returns a prefix of the worker's key for log messages.
func (w *workerIdentity) shortKey() string { return phrase.ShortHex(w.key[:], 4) }

// newSession returns a session without a connection. The caller must call attach before start.
func newSession(g *Gateway, ip netip.Addr, browser bool) *session {
	return &session{gw: g, workerIdentity: workerIdentity{ip: ip, browser: browser}}
}

// attach gives the session its upgraded connection.
func (s *session) attach(conn *socket.Conn) {
	s.conn = conn
	s.in = messageReader{conn: conn, decoder: wire.NewWorkerReader(s.gw.cfg.MaxFrameTier3), maxPerSecond: s.gw.cfg.MessagesPerSecond}
	s.bench = benchmarker{gw: s.gw, conn: conn, worker: &s.workerIdentity, out: s}
}

// begin is the session's first goroutine: the handshake, on a stack that may grow. The reading goes on in others, so
// that an idle session has a small one, or none. The door waits until finish.
func (s *session) start() {
	s.gw.goroutines.Add(1)
	s.conn.Ping()
	stop := context.AfterFunc(s.gw.ctx, func() {
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_DRAINING, "the orchestrator is closing"))
	})
	err := s.handshake()
	stop()
	if s.hasEnded() { // the handshake may have taken back the deadline of the end
		s.conn.SetReadDeadline(time.Now().Add(s.gw.cfg.CloseLinger))
	}
	if err != nil {
		s.handleReadError(err)
		s.finish()
		return
	}
	if !s.conn.Rest(s.readLoop) {
		go s.readLoop()
	}
}

// listen is the goroutine that reads. A session that has nothing to do rests without one.
func (s *session) readLoop() {
	if err := s.readUntilParked(); err != errParked {
		s.handleReadError(err)
		s.finish()
	}
}

// errRests means that the session has not ended: listen is called again.
var errParked = errors.New("gateway: session rests")

// finish waits for the peer to take our last words, then frees what the connection held.
func (s *session) finish() {
	defer s.gw.goroutines.Done()
	s.conn.Discard()
	s.gw.limiter.release(s.ip)
}

// failed ends the session for the error that reading or the handshake ended with.
func (s *session) handleReadError(err error) {
	var rejected *rejection
	if errors.As(err, &rejected) {
		s.reject(rejected)
		return
	}
	var protocolErr *wire.Error
	if errors.As(err, &protocolErr) {
		s.close(protocolErr)
		return
	}
	if socket.Broke(err) {
		s.handleBrokenConn(err)
		return
	}
	if end := s.in.decoder.End(); end != nil && errors.As(end, &protocolErr) {
		s.close(protocolErr)
		return
	}
	s.handlePeerClose(err)
}

// close ends the session for a typed reason. The first end counts.
func (s *session) close(cause *wire.Error) {
	reason := eventv1.StripReason_STRIP_REASON_PROTOCOL
	switch cause.Code {
	case workerv1.ErrorCode_ERROR_CODE_BANNED:
		reason = eventv1.StripReason_STRIP_REASON_BANNED
	case workerv1.ErrorCode_ERROR_CODE_TIMEOUT, workerv1.ErrorCode_ERROR_CODE_SLOW_READER:
		reason = eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED
	case workerv1.ErrorCode_ERROR_CODE_DRAINING, workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE:
		reason = keepTasks
	}
	var grace time.Duration
	switch {
	case cause.Code == workerv1.ErrorCode_ERROR_CODE_TIMEOUT && s.gw.inPauseGrace(): // it may be we who were late
		grace = s.gw.cfg.DropGrace
	case reason == keepTasks && (!s.gw.draining.Load() || s.gw.deps.Elsewhere != nil): // here or elsewhere it is let in
		grace = s.gw.cfg.ReconnectGrace
	}
	if !s.unregister(reason, cause.Error(), grace) {
		return
	}
	s.gw.count.closed[min(int(cause.Code), len(s.gw.count.closed)-1)].Add(1)
	var messages [][]byte
	if reason != eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED { // such a peer does not read
		messages = s.finalReceipts()
	}
	last, err := wire.AppendFromOrchestrator(nil, &workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Error{
		Error: &workerv1.Error{Code: cause.Code, Detail: clip(cause.Detail)},
	}})
	if err == nil {
		messages = append(messages, last)
	}
	s.closeConn(wire.CloseCode(cause.Code), cause.Error(), messages...)
	s.saveUnsignedReceipts()
}

// drop ends the session because its connection broke. The worker may come back for its tasks, unless it has said that
// it leaves.
func (s *session) handleBrokenConn(err error) {
	grace := s.gw.cfg.DropGrace
	if s.status.redirected.Load() || s.gw.draining.Load() && s.gw.deps.Elsewhere != nil {
		grace = max(grace, moveGrace) // it was told to go to another door
	}
	s.handleDisconnect(err, grace)
}

// farewell ends the session because the worker has closed it: the close is answered.
func (s *session) handlePeerClose(err error) { s.handleDisconnect(err, 0) }

func (s *session) handleDisconnect(err error, grace time.Duration) {
	if s.unregister(eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED, "", grace) {
		s.gw.log.Debug("worker gone", "worker", s.shortKey(), "cause", err)
		s.saveUnsignedReceipts()
	}
	if socket.Broke(err) {
		_ = s.conn.Close()
		return
	}
	s.closeConn(wire.CloseCode(workerv1.ErrorCode_ERROR_CODE_UNSPECIFIED), "")
}

func (s *session) closeConn(code int, reason string, last ...[]byte) {
	s.conn.End(code, reason, s.gw.cfg.CloseLinger, last...)
}

// keepTasks stands for no strip at all: the tasks stay assigned.
const keepTasks = eventv1.StripReason_STRIP_REASON_UNSPECIFIED

// leave takes the session out of the table, once, and has its tasks stripped: at once, or, with a grace, when the worker
// is not back by then. It reports whether it was this call.
func (s *session) unregister(reason eventv1.StripReason, why string, grace time.Duration) bool {
	tasks, awaited, ok := s.markEnded(grace)
	if !ok {
		return false
	}
	gone := func() { s.gw.deps.Orchestrator.WorkerGone(s.key[:]) }
	if awaited { // what it holds counts against its credits until it is back, or given up
		gone = func() { s.gw.deps.Orchestrator.WorkerCredits(s.key[:], 0) }
	}
	in := s.gw.sessions.remove(s, gone)
	if reason != keepTasks {
		for _, t := range tasks { // also when a session that came just now found this one sealed, and took nothing over
			s.gw.strip(t.Task, reason, why)
		}
	}
	if in { // else it never got in, or was replaced: the new session speaks for the worker
		s.gw.sendCommand(actors.WorkerAddress(s.key[:]), &eventv1.Command{Kind: &eventv1.Command_DisconnectWorker{
			DisconnectWorker: &eventv1.DisconnectWorker{Session: s.id, Why: clip(why)},
		}}, 0)
	}
	return true
}

// seal marks the session as ended and takes its tasks. With a grace it leaves them to the worker, which is then awaited:
// in one step, so that a session that replaces this one finds them here or there.
func (s *session) markEnded(grace time.Duration) (tasks map[uint64]*task, awaited, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return nil, false, false
	}
	s.ended = true
	tasks = s.tasks.takeInFlight()
	s.orphans.discardAll(s.gw.budget)
	s.receipts.stopTimer()
	s.rechecks.stop()
	s.bytes.wakeWaiters()
	if grace > 0 && len(tasks) > 0 && !s.status.leaving {
		s.gw.awaitReconnect(s.key, grace, eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED, slices.Collect(maps.Values(tasks))...)
		return nil, true, true
	}
	return tasks, false, true
}

// busy counts tasks in flight and in settlement.
func (s *session) taskCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tasks.len()
}

func (s *session) hasEnded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ended
}

// say queues one message.
func (s *session) send(m *workerv1.FromOrchestrator) {
	buf := getBuffer(metaBuffer)
	b, err := wire.AppendFromOrchestrator(buf.b[:0], m)
	if err == nil {
		err = s.conn.Send(b)
	}
	releaseBuffer(buf)
	if err != nil {
		s.handleSendError(err)
	}
}

// unsaid ends the session for a message that could not be queued.
func (s *session) handleSendError(err error) {
	switch {
	case errors.Is(err, socket.ErrQueueFull):
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_SLOW_READER, "%d bytes wait to be read", s.conn.Queued()))
	case errors.Is(err, socket.ErrCloseSent): // the goroutine that reads knows why
	case !s.hasEnded():
		s.handleBrokenConn(err)
	}
}
