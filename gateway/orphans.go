package gateway

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// orphanTimeout is how long a worker may continue with unclaimed tasks (see orphan) before they are
// cancelled.
const orphanTimeout = 30 * time.Second

// orphan is a task that a worker brought from another cluster member and that this gateway cannot
// match with a slot yet. This happens when the member that owned the slot has just died and the new
// owner is still reading the log. The worker's messages about the task are buffered until the new
// owner claims it by calling Restore.
type orphan struct {
	acked         bool
	uploadAtAck   time.Duration        // the session's total upload time when the attempt was acknowledged
	failed        *workerv1.TaskFailed // set if the worker reported a failure
	result        *pendingResult       // a complete result, whose task field is still nil
	size          uint64               // size of result in bytes, reserved in the gateway's budget
	resultDropped bool                 // a result arrived but could not be buffered; the worker still has it
}

// orphanTable holds a session's orphans by token. The timer runs exactly while the table is not empty. The session's
// work.mu guards all fields.
type orphanTable struct {
	m     map[uint64]*orphan // nil if the table is empty
	bytes uint64             // total size of the buffered results
	timer *time.Timer
}

// add adds an orphan. If it is the first, add arranges for onTimeout to be called after orphanTimeout.
func (ot *orphanTable) add(token uint64, onTimeout func()) {
	if ot.m == nil {
		ot.m = make(map[uint64]*orphan)
		ot.timer = time.AfterFunc(orphanTimeout, onTimeout)
	}
	ot.m[token] = &orphan{}
}

// get returns the orphan with the given token, or nil.
func (ot *orphanTable) get(token uint64) *orphan { return ot.m[token] }

func (ot *orphanTable) len() int { return len(ot.m) }

// reserve accounts for a result of n bytes for x. It reports false if x already has a result, if the table would hold
// more than limit bytes, or if the gateway's budget is too low.
func (ot *orphanTable) reserve(x *orphan, n, limit uint64, b *budget) bool {
	if x.result != nil || ot.bytes+n > limit || !b.tryAcquireLongLived(n) {
		x.resultDropped = x.result == nil
		return false
	}
	ot.bytes += n
	x.size = n
	x.resultDropped = false
	return true
}

// remove removes and returns an orphan, or returns nil if the token is unknown. The caller takes over the orphan's
// buffered result and its share of the gateway's budget.
func (ot *orphanTable) remove(token uint64) *orphan {
	x := ot.m[token]
	if x == nil {
		return nil
	}
	delete(ot.m, token)
	ot.bytes -= x.size
	if len(ot.m) == 0 {
		ot.m = nil
		ot.timer.Stop()
	}
	return x
}

// discard removes an orphan, frees its buffered result, and reports whether the orphan existed.
func (ot *orphanTable) discard(token uint64, b *budget) bool {
	x := ot.remove(token)
	if x != nil && x.result != nil {
		releaseBuffer(x.result.buf)
		b.release(x.size)
	}
	return x != nil
}

// discardAll discards all orphans and returns their tokens.
func (ot *orphanTable) discardAll(b *budget) (tokens []uint64) {
	for token := range ot.m {
		ot.discard(token, b)
		tokens = append(tokens, token)
	}
	return tokens
}

// cancelOrphans tells the worker to drop all orphans. It runs when orphanTimeout expires.
func (ws *workState) cancelOrphans() {
	ws.mu.Lock()
	tokens := ws.orphans.discardAll(ws.gw.budget)
	ws.mu.Unlock()
	if len(tokens) > 0 { // Otherwise the session has ended, or all orphans have been claimed.
		ws.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskCancel{
			TaskCancel: &workerv1.TaskCancel{Tokens: tokens, Reason: "no member of the cluster has claimed the task"},
		}})
	}
}

// holdOrphanResult buffers a result if it belongs to an orphan, and reports whether it does. If the
// memory limits leave no space for the result, it is dropped, and matchKnownTask later makes the
// worker send it again.
func (s *session) holdOrphanResult(m *workerv1.TaskResult, in wire.Incoming[*workerv1.FromWorker], buf *buffer) bool {
	s.work.mu.Lock()
	defer s.work.mu.Unlock()
	x := s.work.orphans.get(m.GetToken())
	if x == nil {
		return false
	}
	if !s.work.orphans.reserve(x, uint64(len(in.Payload)), s.gw.cfg.SessionBytesInFlight, s.gw.budget) {
		releaseBuffer(buf)
		return true
	}
	x.result = &pendingResult{
		session:    s,
		meta:       m,
		output:     in.Payload,
		sum:        in.Sum,
		buf:        buf,
		receivedAt: time.Now(),
		upload:     s.in.totalUpload - x.uploadAtAck,
	}
	return true
}

// holdOrphanFailure buffers a failure if it belongs to an orphan, and reports whether it does.
func (ws *workState) holdOrphanFailure(m *workerv1.TaskFailed) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	x := ws.orphans.get(m.GetToken())
	if x != nil && x.result == nil {
		x.failed = m
	}
	return x != nil
}

// matchKnownTask reports whether the worker already holds an attempt or has returned its result. If
// so, it stores the latest version of the attempt and forwards any messages that were buffered for
// it.
func (s *session) matchKnownTask(t actors.Task) bool {
	if !s.mayRun(t.Spec.GetPool()) { // The task counts as known, so that it is not sent.
		s.work.deleteTask(t.Token)
		s.gw.commands.stripForbidden(t)
		return true
	}
	s.work.mu.Lock()
	old := s.work.tasks.get(t.Token)
	x := s.work.orphans.remove(t.Token)
	if x != nil {
		s.watch.orphanClaimed(t.Token, s.outputLimit(t))
	}
	switch {
	case s.work.ended:
	case old != nil:
		s.work.addTaskLocked(old.updated(t))
	case s.work.tasks.isRecording(t.Token): // The result is already on its way to the slot.
	case s.work.tasks.isReported(t.Token): // The worker listed the task in a handshake that is still in progress.
		s.work.addTaskLocked(&task{Task: t, acked: t.Acked})
	case x != nil && x.failed != nil: // The failure is reported below, without the lock.
	case x != nil && x.result != nil:
		s.processOrphanResult(x, t)
	case x != nil && x.resultDropped: // The task is sent again below, which makes the worker send its result again.
		s.work.addTaskLocked(newTaskToSend(t))
	case x != nil:
		s.work.addTaskLocked(&task{Task: t, acked: t.Acked || x.acked, uploadAtAck: x.uploadAtAck})
	}
	known := !s.work.ended &&
		(old != nil || s.work.tasks.isReported(t.Token) || x != nil || s.work.tasks.isRecording(t.Token))
	s.work.mu.Unlock()
	switch {
	case x != nil && x.failed != nil:
		s.work.stripFailedTask(t, x.failed, nil)
	case x != nil && x.resultDropped:
		s.sends.sendTask(t)
	// The member that received the acknowledgement may have died before recording it.
	case !t.Acked && (old != nil && old.acked || x != nil && x.acked && x.result == nil):
		s.gw.commands.recordTaskAck(t, time.Now())
	}
	return known
}

// processOrphanResult checks and records a buffered result in the background. The caller holds work.mu
// and has checked that the session has not ended, which implies that the goroutine pool is still
// open.
func (s *session) processOrphanResult(x *orphan, t actors.Task) {
	a := x.result
	a.task = &task{Task: t, acked: true}
	s.work.tasks.addRecording(a.task)
	s.gw.pool.Go(func() {
		defer s.gw.budget.release(x.size)
		a.check()
		a.Run()
	})
}
