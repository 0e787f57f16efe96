package gateway

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// strayPatience is how long a worker goes on with what nobody knows of.
const orphanTimeout = 30 * time.Second

// stray is an attempt that a worker brought along from another process, and that nobody here knows yet: its owner has
// just died, and the next one is still reading the log. What the worker says of it waits until the owner asks for it.
type orphan struct {
	acked         bool
	uploadAtAck   time.Duration        // the session's when it was acknowledged
	failed        *workerv1.TaskFailed // the worker gave up
	result        *pendingResult       // came whole; its task is still missing
	size          uint64               // bytes of result, taken from the door's budget
	resultDropped bool                 // a result came for which there was no room: the worker still has it
}

// orphanTable holds a session's orphans by token. The timer runs exactly while the table is not empty. The session's
// mu guards all fields.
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
	x.size, x.resultDropped = n, false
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

// cancelStrays ends the worker's patience.
func (s *session) cancelOrphans() {
	s.mu.Lock()
	tokens := s.orphans.discardAll(s.gw.budget)
	s.mu.Unlock()
	if len(tokens) > 0 { // else the session has ended, or all have been asked for
		s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskCancel{
			TaskCancel: &workerv1.TaskCancel{Tokens: tokens, Reason: "nobody has asked for it"},
		}})
	}
}

// holdBack keeps the result of a stray, if it is one. One that there is no room for the worker is asked for again.
func (s *session) holdOrphanResult(m *workerv1.TaskResult, in wire.Incoming[*workerv1.FromWorker], buf *buffer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.orphans.get(m.GetToken())
	if x == nil {
		return false
	}
	if !s.orphans.reserve(x, uint64(len(in.Payload)), s.gw.cfg.SessionBytesInFlight, s.gw.budget) {
		releaseBuffer(buf)
		return true
	}
	x.result = &pendingResult{session: s, meta: m, output: in.Payload, sum: in.Sum, buf: buf, receivedAt: time.Now(), upload: s.in.totalUpload - x.uploadAtAck}
	return true
}

// strayFailed notes that the worker gave up a stray, if it is one.
func (s *session) holdOrphanFailure(m *workerv1.TaskFailed) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.orphans.get(m.GetToken())
	if x != nil && x.result == nil {
		x.failed = m
	}
	return x != nil
}

// recognise notes what is known now of an attempt that the worker has, or whose result is on its way, and reports whether
// that is so. What the worker has said meanwhile is passed on.
func (s *session) matchKnownTask(t actors.Task) bool {
	s.mu.Lock()
	old := s.tasks.get(t.Token)
	x := s.orphans.remove(t.Token)
	switch {
	case s.ended:
	case old != nil:
		s.addTaskLocked(old.updated(t))
	case s.tasks.isRecording(t.Token):
	case s.tasks.isReported(t.Token): // Welcome is still to come
		s.addTaskLocked(&task{Task: t, acked: t.Acked})
	case x != nil && x.failed != nil:
	case x != nil && x.result != nil:
		s.processOrphanResult(x, t)
	case x != nil && x.resultDropped: // it is sent again, and acknowledged again
		s.addTaskLocked(&task{Task: t, acked: t.Acked})
	case x != nil:
		s.addTaskLocked(&task{Task: t, acked: t.Acked || x.acked, uploadAtAck: x.uploadAtAck})
	}
	known := !s.ended && (old != nil || s.tasks.isReported(t.Token) || x != nil || s.tasks.isRecording(t.Token))
	s.mu.Unlock()
	switch {
	case x != nil && x.failed != nil:
		s.stripFailedTask(t, x.failed.GetDetail())
	case x != nil && x.resultDropped:
		s.sendTask(t)
	case !t.Acked && (old != nil && old.acked || x != nil && x.acked && x.result == nil): // the owner that heard it may be gone
		s.gw.recordTaskAck(t, time.Now())
	}
	return known
}

// receive has a result that was held back checked and settled. The caller holds mu, and the session has not ended: so the
// crew has not either.
func (s *session) processOrphanResult(x *orphan, t actors.Task) {
	a := x.result
	a.task = &task{Task: t, acked: true}
	s.tasks.addRecording(a.task)
	s.gw.pool.Go(func() {
		defer s.gw.budget.release(x.size)
		a.check()
		a.Run()
	})
}
