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
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// session is one WebSocket of a worker. One goroutine reads; everything else may be called from any.
type session struct {
	door    *Gateway
	conn    *socket.Conn
	ip      netip.Addr
	browser bool                               // the request came from a web page
	reader  *wire.Reader[*workerv1.FromWorker] // owned by the reading goroutine
	window  messageWindow                      // owned by the reading goroutine
	upload  time.Duration                      // that payloads have taken so far; owned by the reading goroutine

	// Set by the handshake before the session is in the table, then fixed.
	key     [32]byte
	owner   []byte
	group   string
	id      []byte           // 16 bytes
	proven  bool             // a proof on record is still valid
	profile *eventv1.Profile // the claim; set before the first test

	phase      atomic.Uint32 // wire.Phase
	maxFrame   atomic.Uint64
	maxOutput  atomic.Uint64            // of the tasks that it was given: what it was asked for as tier 3 it may return as tier 2
	working    atomic.Bool              // was given a task since it was quiet last: keeps its reading goroutine
	awaiting   atomic.Int64             // when the meta of a payload that is still to come arrived, by socket.Clock; 0: none
	overdue    atomic.Int64             // when the first task since the worker's last word is to be acknowledged, by socket.Clock; 0: none
	redirected atomic.Bool              // the worker was asked to move to another member
	asked      atomic.Pointer[question] // the last one
	exam       exam                     // owned by the goroutine that tests

	mu       sync.Mutex
	ended    bool                    // guarded by mu; nothing is put into the maps afterwards
	welcomed bool                    // guarded by mu
	tasks    map[uint64]*task        // in flight; nil until needed; guarded by mu
	settling map[uint64]*task        // whose results are on their way to the log; nil until needed; guarded by mu
	held     map[uint64]bool         // what the worker says it has; nil once it is welcome; guarded by mu
	recalled []uint64                // before the worker is welcome; guarded by mu
	strays   map[uint64]*stray       // what it has and nobody knows; nil: nothing; guarded by mu
	kept     uint64                  // bytes of results of strays; guarded by mu
	patience *time.Timer             // with strays; nil until needed; guarded by mu
	thanks   []uint64                // tokens of recorded results, not sent yet; guarded by mu
	declined []*workerv1.TaskSettled // other answers, likewise
	owed     []*batch                // receipts to be signed; results are added to the last one; guarded by mu
	due      *time.Timer             // of owed; nil until needed; guarded by mu
	ready    dispatch.Worker         // what the dispatcher was told, or will be; Tier 0: not admitted; guarded by mu
	credits  uint32                  // what the worker asked for last; guarded by mu
	drained  bool                    // takes no new tasks; guarded by mu
	parting  bool                    // the worker has said that it leaves; guarded by mu
	asleep   bool                    // takes none before it says something; guarded by mu
	testing  bool                    // a test goroutine is there; guarded by mu
	looks    int                     // tests since the worker was admitted for less than it claims; guarded by mu
	look     *time.Timer             // of the next one; nil until needed; guarded by mu
	inFlight uint64                  // bytes of results being checked and staged; guarded by mu
	freed    *sync.Cond              // of mu: inFlight fell; nil until needed
}

// task is an attempt in this worker's hands.
type task struct {
	actors.Task
	acked  bool          // guarded by the session's mu
	unsent bool          // got lost when a connection broke, and is to be sent again; guarded by the session's mu
	upload time.Duration // the session's when the task was acknowledged; guarded by the session's mu
}

// renewed is the task with what is known of it now; t may be nil.
func (t *task) renewed(now actors.Task) *task {
	if t == nil {
		return &task{Task: now, acked: now.Acked}
	}
	return &task{Task: now, acked: t.acked || now.Acked, unsent: t.unsent, upload: t.upload}
}

// begin is the session's first goroutine: the handshake, on a stack that may grow. The reading goes on in others, so
// that an idle session has a small one, or none. The door waits until finish.
func (s *session) begin() {
	s.door.jobs.Add(1)
	s.conn.Ping()
	stop := context.AfterFunc(s.door.ctx, func() {
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_DRAINING, "the orchestrator is closing"))
	})
	err := s.handshake()
	stop()
	if s.hasEnded() { // the handshake may have taken back the deadline of the end
		s.conn.SetReadDeadline(time.Now().Add(s.door.cfg.CloseLinger))
	}
	if err != nil {
		s.failed(err)
		s.finish()
		return
	}
	if !s.conn.Rest(s.listen) {
		go s.listen()
	}
}

// listen is the goroutine that reads. A session that has nothing to do rests without one.
func (s *session) listen() {
	if err := s.read(); err != errRests {
		s.failed(err)
		s.finish()
	}
}

// errRests means that the session has not ended: listen is called again.
var errRests = errors.New("gateway: session rests")

// finish waits for the peer to take our last words, then frees what the connection held.
func (s *session) finish() {
	defer s.door.jobs.Done()
	s.conn.Discard()
	s.door.guard.leave(s.ip)
}

// failed ends the session for the error that reading or the handshake ended with.
func (s *session) failed(err error) {
	var rejected *rejection
	if errors.As(err, &rejected) {
		s.reject(rejected)
		return
	}
	var breach *wire.Error
	if errors.As(err, &breach) {
		s.close(breach)
		return
	}
	if socket.Broke(err) {
		s.drop(err)
		return
	}
	if end := s.reader.End(); end != nil && errors.As(end, &breach) {
		s.close(breach)
		return
	}
	s.farewell(err)
}

// close ends the session for a typed reason. The first end counts.
func (s *session) close(why *wire.Error) {
	reason := eventv1.StripReason_STRIP_REASON_PROTOCOL
	switch why.Code {
	case workerv1.ErrorCode_ERROR_CODE_BANNED:
		reason = eventv1.StripReason_STRIP_REASON_BANNED
	case workerv1.ErrorCode_ERROR_CODE_TIMEOUT, workerv1.ErrorCode_ERROR_CODE_SLOW_READER:
		reason = eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED
	case workerv1.ErrorCode_ERROR_CODE_DRAINING, workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE:
		reason = keepTasks
	}
	var grace time.Duration
	switch {
	case why.Code == workerv1.ErrorCode_ERROR_CODE_TIMEOUT && s.door.forgives(): // it may be we who were late
		grace = s.door.cfg.DropGrace
	case reason == keepTasks && (!s.door.draining.Load() || s.door.deps.Elsewhere != nil): // here or elsewhere it is let in
		grace = s.door.cfg.ReconnectGrace
	}
	if !s.leave(reason, why.Error(), grace) {
		return
	}
	s.door.count.closed[min(int(why.Code), len(s.door.count.closed)-1)].Add(1)
	var words [][]byte
	if reason != eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED { // such a peer does not read
		words = s.lastReceipts()
	}
	last, err := wire.AppendFromOrchestrator(nil, &workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Error{
		Error: &workerv1.Error{Code: why.Code, Detail: clip(why.Detail)},
	}})
	if err == nil {
		words = append(words, last)
	}
	s.end(wire.CloseCode(why.Code), why.Error(), words...)
	s.keepOwed()
}

// drop ends the session because its connection broke. The worker may come back for its tasks, unless it has said that
// it leaves.
func (s *session) drop(err error) {
	grace := s.door.cfg.DropGrace
	if s.redirected.Load() || s.door.draining.Load() && s.door.deps.Elsewhere != nil {
		grace = max(grace, moveGrace) // it was told to go to another door
	}
	s.gone(err, grace)
}

// farewell ends the session because the worker has closed it: the close is answered.
func (s *session) farewell(err error) { s.gone(err, 0) }

func (s *session) gone(err error, grace time.Duration) {
	if s.leave(eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED, "", grace) {
		s.door.log.Debug("worker gone", "worker", s.short(), "cause", err)
		s.keepOwed()
	}
	if socket.Broke(err) {
		_ = s.conn.Close()
		return
	}
	s.end(wire.CloseCode(workerv1.ErrorCode_ERROR_CODE_UNSPECIFIED), "")
}

func (s *session) end(code int, reason string, last ...[]byte) {
	s.conn.End(code, reason, s.door.cfg.CloseLinger, last...)
}

// keepTasks stands for no strip at all: the tasks stay assigned.
const keepTasks = eventv1.StripReason_STRIP_REASON_UNSPECIFIED

// leave takes the session out of the table, once, and has its tasks stripped: at once, or, with a grace, when the worker
// is not back by then. It reports whether it was this call.
func (s *session) leave(reason eventv1.StripReason, why string, grace time.Duration) bool {
	tasks, awaited, ok := s.seal(grace)
	if !ok {
		return false
	}
	gone := func() { s.door.deps.Orchestrator.WorkerGone(s.key[:]) }
	if awaited { // what it holds counts against its credits until it is back, or given up
		gone = func() { s.door.deps.Orchestrator.WorkerCredits(s.key[:], 0) }
	}
	in := s.door.table.remove(s, gone)
	if reason != keepTasks {
		for _, t := range tasks { // also when a session that came just now found this one sealed, and took nothing over
			s.door.strip(t.Task, reason, why)
		}
	}
	if in { // else it never got in, or was replaced: the new session speaks for the worker
		s.door.tell(actors.WorkerAddress(s.key[:]), &eventv1.Command{Kind: &eventv1.Command_DisconnectWorker{
			DisconnectWorker: &eventv1.DisconnectWorker{Session: s.id, Why: clip(why)},
		}}, 0)
	}
	return true
}

// seal marks the session as ended and takes its tasks. With a grace it leaves them to the worker, which is then awaited:
// in one step, so that a session that replaces this one finds them here or there.
func (s *session) seal(grace time.Duration) (tasks map[uint64]*task, awaited, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return nil, false, false
	}
	s.ended = true
	tasks = s.tasks
	s.tasks = nil
	s.dropStrays()
	for _, t := range [...]*time.Timer{s.due, s.look} {
		if t != nil {
			t.Stop()
		}
	}
	if s.freed != nil {
		s.freed.Broadcast()
	}
	if grace > 0 && len(tasks) > 0 && !s.parting {
		s.door.await(s.key, grace, eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED, slices.Collect(maps.Values(tasks))...)
		return nil, true, true
	}
	return tasks, false, true
}

// busy counts tasks in flight and in settlement.
func (s *session) busy() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.tasks) + len(s.settling)
}

func (s *session) hasEnded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ended
}

// say queues one message.
func (s *session) say(m *workerv1.FromOrchestrator) {
	buf := takeBuffer(metaBuffer)
	b, err := wire.AppendFromOrchestrator(buf.b[:0], m)
	if err == nil {
		err = s.conn.Send(b)
	}
	releaseBuffer(buf)
	if err != nil {
		s.unsaid(err)
	}
}

// unsaid ends the session for a message that could not be queued.
func (s *session) unsaid(err error) {
	switch {
	case errors.Is(err, socket.ErrQueueFull):
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_SLOW_READER, "%d bytes wait to be read", s.conn.Queued()))
	case errors.Is(err, socket.ErrCloseSent): // the goroutine that reads knows why
	case !s.hasEnded():
		s.drop(err)
	}
}

func (s *session) short() string { return shortKey(s.key[:]) }
