package gateway

import (
	"maps"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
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

// stray keeps an attempt. The caller holds mu.
func (s *session) stray(token uint64) {
	if s.strays == nil {
		s.strays = make(map[uint64]*orphan)
		s.patience = time.AfterFunc(orphanTimeout, s.cancelOrphans)
		s.maxOutput.Store(s.gw.cfg.MaxFrameTier3) // nobody knows what it was asked for
	}
	s.strays[token] = &orphan{}
}

// cancelStrays ends the worker's patience.
func (s *session) cancelOrphans() {
	s.mu.Lock()
	tokens := slices.Collect(maps.Keys(s.strays))
	s.dropStrays()
	s.mu.Unlock()
	if len(tokens) > 0 { // else the session has ended, or all have been asked for
		s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskCancel{
			TaskCancel: &workerv1.TaskCancel{Tokens: tokens, Reason: "nobody has asked for it"},
		}})
	}
}

// dropStrays forgets all. The caller holds mu.
func (s *session) dropStrays() {
	for token := range s.strays {
		s.dropStray(token)
	}
}

// dropStray forgets one and reports whether it was there. The caller holds mu.
func (s *session) dropStray(token uint64) bool {
	x := s.forgetStray(token)
	if x != nil && x.result != nil {
		releaseBuffer(x.result.buf)
		s.gw.budget.release(x.size)
	}
	return x != nil
}

// forgetStray takes one out; nil when it is none. Its result and the bytes of that are the caller's, who holds mu.
func (s *session) forgetStray(token uint64) *orphan {
	x := s.strays[token]
	if x == nil {
		return nil
	}
	delete(s.strays, token)
	s.kept -= x.size
	if len(s.strays) == 0 {
		s.strays = nil
		s.patience.Stop()
	}
	return x
}

// holdBack keeps the result of a stray, if it is one. One that there is no room for the worker is asked for again.
func (s *session) holdOrphanResult(m *workerv1.TaskResult, in wire.Incoming[*workerv1.FromWorker], buf *buffer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.strays[m.GetToken()]
	if x == nil {
		return false
	}
	n := uint64(len(in.Payload))
	if x.result != nil || s.kept+n > s.gw.cfg.SessionBytesInFlight || !s.gw.budget.tryAcquireLongLived(n) {
		x.resultDropped = x.result == nil
		releaseBuffer(buf)
		return true
	}
	s.kept += n
	x.size, x.resultDropped = n, false
	x.result = &pendingResult{session: s, meta: m, output: in.Payload, sum: in.Sum, buf: buf, receivedAt: time.Now(), upload: s.upload - x.uploadAtAck}
	return true
}

// strayFailed notes that the worker gave up a stray, if it is one.
func (s *session) holdOrphanFailure(m *workerv1.TaskFailed) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.strays[m.GetToken()]
	if x != nil && x.result == nil {
		x.failed = m
	}
	return x != nil
}

// recognise notes what is known now of an attempt that the worker has, or whose result is on its way, and reports whether
// that is so. What the worker has said meanwhile is passed on.
func (s *session) matchKnownTask(t actors.Task) bool {
	s.mu.Lock()
	old := s.tasks[t.Token]
	x := s.forgetStray(t.Token)
	switch {
	case s.ended:
	case old != nil:
		s.hold(old.updated(t))
	case s.settling[t.Token] != nil:
	case s.held[t.Token]: // Welcome is still to come
		s.hold(&task{Task: t, acked: t.Acked})
	case x != nil && x.failed != nil:
	case x != nil && x.result != nil:
		s.processOrphanResult(x, t)
	case x != nil && x.resultDropped: // it is sent again, and acknowledged again
		s.hold(&task{Task: t, acked: t.Acked})
	case x != nil:
		s.hold(&task{Task: t, acked: t.Acked || x.acked, uploadAtAck: x.uploadAtAck})
	}
	known := !s.ended && (old != nil || s.held[t.Token] || x != nil || s.settling[t.Token] != nil)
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
	s.await(a.task)
	s.gw.pool.Go(func() {
		defer s.gw.budget.release(x.size)
		a.check()
		a.Run()
	})
}

// acknowledge tells a slot since when its worker has the task.
func (g *Gateway) recordTaskAck(t actors.Task, since time.Time) {
	g.sendCommand(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{
		AtUs: since.UnixMicro(), Kind: &eventv1.Command_AckTask{AckTask: &eventv1.AckTask{Token: t.Token}},
	}, 0)
}
