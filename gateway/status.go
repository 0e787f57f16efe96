package gateway

import (
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// workStatus holds the state that determines whether a worker may receive new tasks. The session's mu guards all fields
// except the atomic ones.
type workStatus struct {
	// ready is the description of the worker that the dispatcher has received or will receive. Its Tier is 0 while the
	// worker is not admitted.
	ready        dispatch.Worker
	credits      uint32 // the number of tasks that the worker last offered to hold
	draining     bool   // the worker receives no new tasks
	leaving      bool   // the worker itself has asked to drain
	unresponsive bool   // the worker missed ackDeadline, and receives no new tasks until it sends a message
	benchmarking bool   // a benchmark goroutine is running

	// ackDeadline is the socket.Clock time by which the worker must acknowledge the first task that was sent after its
	// last message. It is 0 if there is no such task.
	ackDeadline atomic.Int64
	redirected  atomic.Bool // the worker was asked to move to another member
}

func (w *workStatus) admitted() bool { return w.ready.Tier > 0 }

// working reports whether the worker is admitted and is not being benchmarked.
func (w *workStatus) working() bool { return w.admitted() && !w.benchmarking }

// admit ends the benchmark. It adds the current credits and drain state to d, and stores and returns the result.
func (w *workStatus) admit(d dispatch.Worker) dispatch.Worker {
	d.Credits, d.Draining = w.credits, w.draining
	w.ready, w.benchmarking = d, false
	return d
}

// revokeAdmission marks the worker as not admitted and as being benchmarked.
func (w *workStatus) revokeAdmission() { w.ready.Tier, w.benchmarking = 0, true }

// setCredits stores the worker's credits and returns the previous number.
func (w *workStatus) setCredits(n uint32) (previous uint32) {
	previous = w.ready.Credits
	w.credits, w.ready.Credits = n, n
	return previous
}

// startDraining marks the worker as draining and reports whether that is a change.
func (w *workStatus) startDraining() bool {
	changed := !w.draining
	w.draining, w.ready.Draining = true, true
	return changed
}

// expectAck sets ackDeadline, unless it is already set. The caller need not hold mu.
func (w *workStatus) expectAck(timeout time.Duration) {
	w.ackDeadline.CompareAndSwap(0, socket.Clock()+int64(timeout))
}

// ackOverdue reports whether ackDeadline has passed. The caller need not hold mu.
func (w *workStatus) ackOverdue() bool {
	due := w.ackDeadline.Load()
	return due != 0 && socket.Clock() >= due
}

// markUnresponsive stops dispatching to a worker that did not acknowledge a task in time, for
// example because its laptop was closed or its page is frozen. Pongs do not undo this, because a
// browser also answers pings for frozen pages.
func (s *session) markUnresponsive() {
	s.mu.Lock()
	first := !s.status.unresponsive && !s.ended
	s.status.unresponsive = true
	s.mu.Unlock()
	if first {
		s.gw.log.Debug("worker is unresponsive", "worker", s.shortKey())
		s.gw.deps.Orchestrator.WorkerCredits(s.key[:], 0)
	}
}

// markResponsive is called when the worker sends a message. It resumes dispatching if the worker
// was unresponsive.
func (s *session) markResponsive() {
	s.status.ackDeadline.Store(0)
	s.mu.Lock()
	wasUnresponsive := s.status.unresponsive
	s.status.unresponsive = false
	working := wasUnresponsive && !s.ended && s.status.working()
	credits := s.status.ready.Credits
	s.mu.Unlock()
	if working {
		s.gw.deps.Orchestrator.WorkerCredits(s.key[:], credits)
	}
}

// setCredits stores the number of tasks that the worker is willing to hold and notifies the
// dispatcher.
func (s *session) setCredits(n uint32) {
	n = min(n, s.gw.cfg.MaxCredits)
	s.mu.Lock()
	working := !s.ended && s.status.working() && !s.status.unresponsive
	previous := s.status.setCredits(n)
	first := working && previous == 0 && n > 0
	ready := s.status.ready
	s.mu.Unlock()
	switch {
	case first:
		s.announce(ready)
	case working:
		s.gw.deps.Orchestrator.WorkerCredits(s.key[:], n)
	}
}

// handleDrain handles the worker's announcement that it is leaving. It may finish its tasks but
// receives no new ones.
func (s *session) handleDrain() {
	s.startDraining()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status.leaving = true
	if s.needsReceiptsNow() && !s.ended {
		s.flushReceiptsLocked()
	}
}

// requestDrain asks the worker to finish its tasks, or to continue them at one of the given gateway
// addresses.
func (s *session) requestDrain(reason string, addresses []string) {
	// A worker that is already draining still needs the addresses.
	if s.startDraining() || len(addresses) > 0 && !s.hasEnded() {
		s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Drain{Drain: &workerv1.Drain{Reason: clip(reason), Doors: addresses}}})
	}
	if len(addresses) > 0 {
		s.flushReceipts()
	}
}

// startDraining stops dispatching to the worker. It reports false if the worker was already draining
// or the session has ended.
func (s *session) startDraining() bool {
	s.mu.Lock()
	again := !s.status.startDraining() || s.ended
	s.mu.Unlock()
	if !again {
		s.gw.deps.Orchestrator.WorkerDrain(s.key[:], true)
	}
	return !again
}

// reinstate lets a drained worker work again. The protocol cannot revoke a Drain message, so the
// worker has to reconnect.
func (s *session) reinstate() {
	s.mu.Lock()
	drained := s.status.draining
	s.mu.Unlock()
	if drained && !s.gw.draining.Load() {
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_DRAINING, "the worker is no longer drained; reconnect to receive tasks"))
	}
}
