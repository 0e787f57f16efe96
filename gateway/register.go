package gateway

import (
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// register makes s the worker's current session, resumes the tasks that the worker still holds, and sends Welcome, all
// under one lock. It ends the worker's earlier session, if there is one. It reports false if s has ended.
func (s *session) register(p *workerv1.Proof) bool {
	private := s.work.lock()
	if s.work.ended {
		private.unlock()
		return false
	}
	w := s.gw.lockWorker(s.key)
	s.work.entry.Store(w)
	private.unlock()

	old := w.session.Load()
	if old != nil {
		old.endLocked(w)
		s.gw.partials.keep(s.key, &old.in.upload)
		s.receipts.inherit(old.receipts.take())
	}
	w.session.Store(s)
	s.gw.workers.sessions.Add(1)
	s.receipts.inherit(s.gw.offlineReceipts.remove(s.key))
	s.sends.partial = p.GetPartialInput()
	w.step(tasktable.Connected{
		Began:     s.began,
		Held:      p.GetHeld(),
		Clustered: s.gw.deps.Elsewhere != nil,
		Proven:    s.hasValidProof,
		Draining:  s.work.status.draining,
		MayRun:    s.mayRun,
	})
	s.receipts.start()
	if old != nil {
		s.work.publishLocked() // This replaces the reason for which the old session may have withheld credits.
	}
	w.unlock()

	if old != nil {
		old.closeAsReplaced()
	}
	return true
}

// endLocked marks the session as ended and stops its parts. It reports whether s was the worker's current session. If
// so, the caller MUST apply the event that ends the connection before it releases the lock of w.
func (s *session) endLocked(w *workerEntry) (wasCurrent bool) {
	s.work.ended = true
	s.parked.discardAll()
	s.watch.stopCollectorLocked()
	s.receipts.stop()
	s.qualifier.rechecks.stop()
	if s.weighed {
		s.gw.networks.leave(s)
	}
	s.work.status.trial.set(false)
	s.standing.stopLocked()
	s.bytes.stop()
	if !w.session.CompareAndSwap(s, nil) {
		return false
	}
	s.gw.workers.sessions.Add(-1)
	return true
}

// closeAsReplaced sends the given messages and then closes the connection with REPLACED.
func (s *session) closeAsReplaced(messages ...[]byte) {
	s.gw.count.replaced.Add(1)
	why := wire.Errorf(workerv1.ErrorCode_ERROR_CODE_REPLACED, "another connection was opened with the same worker key")
	last, _ := wire.AppendFromOrchestrator(nil, &workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Error{
		Error: &workerv1.Error{Code: why.Code, Detail: why.Detail},
	}})
	s.closeConn(wire.CloseCode(why.Code), why.Error(), append(messages, last)...)
}
