package gateway

import (
	"context"
	"errors"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// session is one WebSocket connection of a worker. It runs the handshake, passes incoming messages to its parts, and
// stops them when the connection ends. The parts reach the session only through the callbacks that newSession gives
// them. One goroutine at a time reads from the connection. Methods that do not handle incoming messages may be called
// from any goroutine.
//
// The session's lock is that of its worker's entry; see workState.lock. The lock order is standing.applying, then the
// session's lock, then the lock of receipts or bytes.
type session struct {
	workerConn
	work workState

	// These parts act on work, and share its lock.
	sends     taskSender
	replies   replyQueue
	parked    parkedResults
	watch     transferWatch
	qualifier qualifier
	standing  standingWatch

	// These parts are independent of work, and have locks of their own.
	receipts receiptQueue
	bytes    sessionBudget

	answering atomic.Bool // a ReceiptRequest is being answered

	peers   []string // the addresses of the other gateways, for Welcome
	weighed bool     // the session is in Gateway.networks; guarded by the session's lock
}

// newSession returns a session without a connection. The caller must call attach before start.
func newSession(g *Gateway, ip netip.Addr, browser bool) *session {
	s := new(session)
	s.workerConn = workerConn{
		gw:             g,
		began:          time.Now(),
		workerIdentity: workerIdentity{ip: ip, browser: browser},
		onSendError:    s.handleSendError,
	}
	c := &s.workerConn
	s.work = workState{workerConn: c, receipts: &s.receipts}
	s.work.entry.Store(&workerEntry{gw: g})
	s.sends = taskSender{workerConn: c, work: &s.work, watch: &s.watch}
	s.watch = transferWatch{workerConn: c, work: &s.work}
	s.parked = parkedResults{gw: g}
	s.qualifier = qualifier{workerConn: c, work: &s.work, outcome: s, bench: benchmarker{workerConn: c}}
	s.standing = standingWatch{workerConn: c, work: &s.work, reinstate: s.reinstate}
	s.replies = replyQueue{workerConn: c}
	s.receipts = receiptQueue{workerConn: c}
	s.bytes = sessionBudget{limit: g.cfg.SessionBytesInFlight, gateway: g.budget}
	return s
}

// attach gives the session its upgraded connection.
func (s *session) attach(conn *socket.Conn) {
	s.conn = conn
	s.in = messageReader{
		conn: conn, decoder: wire.NewWorkerReader(s.gw.cfg.MaxFrameTier3), maxPerSecond: s.gw.cfg.MessagesPerSecond,
		budget: &s.bytes,
	}
	s.in.decoder.SetHash(s.in.hash)
}

// start runs the handshake in the session's first goroutine, whose stack may grow large. Reading
// continues in other goroutines, so that an idle session has a small stack or none. Gateway.Close
// waits until finish is called.
func (s *session) start() {
	s.gw.goroutines.Add(1)
	s.conn.Ping()
	stop := context.AfterFunc(s.gw.ctx, func() {
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_DRAINING, "the orchestrator is closing"))
	})
	err := s.handshake()
	stop()
	if s.work.hasEnded() { // The handshake may have cleared the read deadline that closeConn had set.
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

// readLoop is the session's reader goroutine. When the session is idle, it parks: the goroutine
// exits, and the poller starts a new one when data arrives.
func (s *session) readLoop() {
	if err := s.readUntilParked(); err != errParked {
		s.handleReadError(err)
		s.finish()
	}
}

// errParked means that the session is still open, and that the poller will call readLoop again.
var errParked = errors.New("gateway: session is parked")

// finish waits for the peer to receive the final messages, and then releases the connection.
func (s *session) finish() {
	defer s.gw.goroutines.Done()
	s.conn.Discard()
	if spooled, _ := s.in.upload.interrupt(); spooled != nil {
		spooled.Close()
	}
	s.gw.limiter.release(s.ip, s.exempt)
}

// handleReadError ends the session after reading or the handshake has failed with err.
func (s *session) handleReadError(err error) {
	if rejected, ok := errors.AsType[*rejection](err); ok {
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

// close ends the session with a protocol error. It does nothing if the session has already ended.
func (s *session) close(cause *wire.Error) {
	reason := eventv1.StripReason_STRIP_REASON_PROTOCOL
	switch cause.Code {
	case workerv1.ErrorCode_ERROR_CODE_BANNED:
		reason = eventv1.StripReason_STRIP_REASON_BANNED
	case workerv1.ErrorCode_ERROR_CODE_INVITATION, workerv1.ErrorCode_ERROR_CODE_VERSION:
		reason = eventv1.StripReason_STRIP_REASON_DRAINED
	case workerv1.ErrorCode_ERROR_CODE_TIMEOUT, workerv1.ErrorCode_ERROR_CODE_SLOW_READER:
		reason = eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED
	case workerv1.ErrorCode_ERROR_CODE_DRAINING, workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE:
		reason = keepTasks
	}
	var grace time.Duration
	switch {
	// A pause of this process may have caused the timeout, so let the worker reconnect and keep its
	// tasks.
	case cause.Code == workerv1.ErrorCode_ERROR_CODE_TIMEOUT && s.gw.inPauseGrace():
		grace = s.gw.cfg.DropGrace
	// Keep the tasks while the worker reconnects, here or at another member.
	case reason == keepTasks && (!s.gw.draining.Load() || s.gw.deps.Elsewhere != nil):
		grace = s.gw.cfg.ReconnectGrace
	}
	if !s.unregister(reason, cause.Error(), grace) {
		return
	}
	s.gw.count.closed[min(int(cause.Code), len(s.gw.count.closed)-1)].Add(1)
	var messages [][]byte
	// Send the outstanding receipts, unless the worker timed out or reads too slowly to receive
	// them.
	if reason != eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED {
		messages = s.receipts.signRemaining()
	}
	last, err := wire.AppendFromOrchestrator(nil, &workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Error{
		Error: &workerv1.Error{Code: cause.Code, Detail: clip(cause.Detail)},
	}})
	if err == nil {
		messages = append(messages, last)
	}
	s.closeConn(wire.CloseCode(cause.Code), cause.Error(), messages...)
	s.receipts.save()
}

// handleBrokenConn ends the session because its connection broke. The worker may reconnect to
// resume its tasks, unless it has announced that it is leaving.
func (s *session) handleBrokenConn(err error) {
	grace := s.gw.cfg.DropGrace
	if s.work.status.redirected.Load() || s.gw.draining.Load() && s.gw.deps.Elsewhere != nil {
		grace = max(grace, moveGrace) // The worker was asked to move to another gateway.
	}
	s.handleDisconnect(err, grace)
}

// handlePeerClose ends the session because the worker closed the connection, and answers the close
// frame.
func (s *session) handlePeerClose(err error) {
	s.handleDisconnect(err, 0)
}

func (s *session) handleDisconnect(err error, grace time.Duration) {
	if s.unregister(eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED, "", grace) {
		s.gw.log.Debug("worker disconnected", "worker", s.shortKey(), "cause", err)
		s.receipts.save()
	}
	if socket.Broke(err) {
		_ = s.conn.Close()
		return
	}
	s.closeConn(wire.CloseCode(workerv1.ErrorCode_ERROR_CODE_UNSPECIFIED), "")
}

// keepTasks is used in place of a strip reason when the tasks should stay assigned.
const keepTasks = eventv1.StripReason_STRIP_REASON_UNSPECIFIED

// unregister ends the session. If grace is positive, the worker keeps its tasks for that long, in case it reconnects.
// Otherwise they are taken from it at once, unless reason is keepTasks. unregister reports false if the session had
// already ended.
func (s *session) unregister(reason eventv1.StripReason, why string, grace time.Duration) (ok bool) {
	e := tasktable.Disconnected{Reason: reason, Detail: clip(why)}
	if grace > 0 {
		e.Grace = s.gw.grace(grace, eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
	}
	s.work.withTable(func(w *workerEntry) {
		ok = true
		if !s.endLocked(w) { // The session has not registered.
			return
		}
		e.Leaving = s.work.status.leaving
		w.step(e)
		if w.table.Count(tasktable.Awaited) > 0 {
			s.gw.partials.keep(s.key, &s.in.upload)
		}
		s.gw.commands.send(actors.WorkerAddress(s.key[:]), &eventv1.Command{Kind: &eventv1.Command_DisconnectWorker{
			DisconnectWorker: &eventv1.DisconnectWorker{Session: s.id, Why: e.Detail},
		}}, 0)
	})
	return ok
}

// handleSendError ends the session after a message could not be queued.
func (s *session) handleSendError(err error) {
	switch {
	case errors.Is(err, socket.ErrQueueFull):
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_SLOW_READER,
			"the worker reads too slowly: %d bytes are queued for it", s.conn.Queued()))
	case errors.Is(err, socket.ErrIncomplete):
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE, "an input cannot be read now; reconnect"))
	case errors.Is(err, socket.ErrCloseSent): // The reader goroutine handles the peer's close frame.
	case !s.work.hasEnded():
		s.handleBrokenConn(err)
	}
}
