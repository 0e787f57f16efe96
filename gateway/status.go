package gateway

import (
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// workStatus holds the state that determines whether a worker may receive new tasks. The session's lock guards all
// fields except the atomic ones.
type workStatus struct {
	// worker is the description of the worker for the dispatcher, without its credits and drain state. Its Tier is 0
	// while the worker is not admitted.
	worker        dispatch.Worker
	admittedChunk uint64          // the largest input, before the bandwidth is considered
	credits       uint32          // the number of tasks that the worker last offered to hold
	cpuShare      uint32          // as the worker last declared it
	handedBack    bool            // the worker has handed a task back within handBackPause
	draining      bool            // the worker receives no new tasks
	leaving       bool            // the worker itself has asked to drain
	unresponsive  bool            // the worker missed ackDeadline, and receives no new tasks until it sends a message
	benchmarking  bool            // a benchmark goroutine is running
	paused        bool            // the worker receives no new tasks, so that they do not delay a challenge
	standing      worker.Standing // the newest that the worker's entity has reported
	trial         trial
	published     publishedStatus

	// ackDeadline is the socket.Clock time by which the worker must acknowledge the first task that was sent after its
	// last message. It is 0 if there is no such task. It is cleared only under the lock, and is never 0 while
	// unresponsive is set.
	ackDeadline atomic.Int64
	redirected  atomic.Bool // the worker was asked to move to another member
}

// publishedStatus is the part of a workStatus that the dispatcher has received from this session.
type publishedStatus struct {
	worker   bool // the dispatcher has the current workStatus.worker
	credits  uint32
	withheld string
	draining bool
}

func (w *workStatus) admitted() bool { return w.worker.Tier > 0 }

// beginBenchmark marks an admitted worker as being benchmarked. It reports false if the worker is not
// admitted, or is being benchmarked already.
func (w *workStatus) beginBenchmark() bool {
	if !w.admitted() || w.benchmarking {
		return false
	}
	w.benchmarking = true
	return true
}

// withheld returns the reason for which the gateway keeps all tasks from the worker, or "". Users read it after a
// number of workers, in the explanation of a waiting job.
func (w *workStatus) withheld() string {
	switch {
	case w.unresponsive:
		return "not responding (a task was not acknowledged)"
	case !w.admitted() && !w.benchmarking:
		return "reconnecting"
	case !w.admitted() || w.paused:
		return "being benchmarked"
	case w.handedBack:
		return "short of CPU time (a task was handed back)"
	case w.trial.active && w.trial.left == 0 && !w.worker.Referee:
		return "on trial until earlier results are verified"
	}
	return ""
}

// usableCredits returns the number of tasks that the dispatcher may assign to the worker at once.
func (w *workStatus) usableCredits() uint32 {
	switch {
	case w.withheld() != "":
		return 0
	case w.trial.active && !w.worker.Referee:
		return min(w.credits, w.trial.left)
	}
	return w.credits
}

// admit ends the benchmark and stores the worker's new description.
func (w *workStatus) admit(d dispatch.Worker) {
	w.worker = d
	w.benchmarking = false
	w.paused = false
	w.published.worker = false
	w.admittedChunk = d.ChunkBytes
}

// revokeAdmission marks the worker as not admitted and as being benchmarked.
func (w *workStatus) revokeAdmission() {
	w.worker.Tier = 0
	w.benchmarking = true
}

// publish sends the dispatcher the changes since the last call. The dispatcher learns of a worker
// when the worker first has usable credits.
func (w *workStatus) publish(o Orchestrator, key []byte) {
	credits := w.usableCredits()
	if credits > 0 && !w.published.worker {
		d := w.worker
		d.Credits = credits
		d.CPUShare = w.cpuShare
		d.Draining = w.draining
		d.Quarantined = w.standing.Quarantine != nil
		o.WorkerReady(d)
		w.published = publishedStatus{worker: true, credits: credits, draining: w.draining}
		return
	}
	if w.draining != w.published.draining {
		o.WorkerDrain(key, w.draining)
	}
	if credits != w.published.credits {
		o.WorkerCredits(key, credits)
	}
	reason := w.withheld()
	if observer, ok := o.(creditObserver); ok && reason != w.published.withheld {
		observer.WorkerWithheld(key, reason)
	}
	w.published.withheld = reason
	w.published.credits = credits
	w.published.draining = w.draining
}

// expectAck sets ackDeadline, unless it is already set. The caller need not hold the session's lock.
func (w *workStatus) expectAck(timeout time.Duration) {
	w.ackDeadline.CompareAndSwap(0, socket.Clock()+int64(timeout))
}

// postponeAck moves ackDeadline, if it is set, to timeout from now. The caller holds the session's lock.
func (w *workStatus) postponeAck(timeout time.Duration) {
	if w.ackDeadline.Load() != 0 && !w.unresponsive {
		w.ackDeadline.Store(socket.Clock() + int64(timeout))
	}
}

// ackOverdue reports whether ackDeadline has passed. The caller need not hold the session's lock.
func (w *workStatus) ackOverdue() bool {
	due := w.ackDeadline.Load()
	return due != 0 && socket.Clock() >= due
}

// updateStatus calls change with the session's lock held and then notifies the dispatcher. If the session has ended,
// it does neither and reports false.
//
// The dispatcher is notified before the lock is released, so it receives concurrent changes in the order
// in which they were made, and none after the session has ended. Nothing would correct a stale
// notification, because an idle worker sends no messages.
func (ws *workState) updateStatus(change func(*workStatus)) bool {
	ws.lock()
	defer ws.unlock()
	if ws.ended {
		return false
	}
	change(&ws.status)
	ws.publishLocked()
	return true
}

// publishLocked notifies the dispatcher of changes to the status. The caller holds the lock of a session that has not
// ended.
func (ws *workState) publishLocked() { ws.status.publish(ws.gw.deps.Orchestrator, ws.key[:]) }

// checkUnresponsiveLocked reports whether the worker has failed to acknowledge a task in time, for example because its
// laptop was closed or its page is frozen. If so, it stops dispatching to the worker. Pongs do not undo this, because a
// browser also answers pings for frozen pages. The caller holds the lock of a session that has not ended.
func (ws *workState) checkUnresponsiveLocked() bool {
	if !ws.status.ackOverdue() {
		return false
	}
	if !ws.status.unresponsive {
		ws.status.unresponsive = true
		ws.publishLocked()
		ws.entry.Load().afterUnlock(func() { ws.gw.log.Debug("worker is unresponsive", "worker", ws.shortKey()) })
	}
	return true
}

// markResponsive is called when the worker sends a message. It resumes dispatching if the worker
// was unresponsive.
func (ws *workState) markResponsive() {
	ws.updateStatus(func(w *workStatus) {
		w.ackDeadline.Store(0)
		w.unresponsive = false
	})
}

// handleDrain handles the worker's announcement that it is leaving. It may finish its tasks but
// receives no new ones.
func (ws *workState) handleDrain() {
	ws.startDraining()
	ws.lock()
	defer ws.unlock()
	ws.status.leaving = true
	ws.flushReceiptsIfLeavingLocked()
}

// requestDrain asks the worker to finish its tasks, or to continue them at one of the given gateway
// addresses.
func (ws *workState) requestDrain(reason string, addresses []string) {
	// A worker that is already draining still needs the addresses.
	if ws.startDraining() || len(addresses) > 0 && !ws.hasEnded() {
		ws.send(&workerv1.FromOrchestrator{
			Kind: &workerv1.FromOrchestrator_Drain{Drain: &workerv1.Drain{Reason: clip(reason), Doors: addresses}},
		})
	}
	if len(addresses) > 0 {
		ws.receipts.flush()
	}
}

// startDraining stops dispatching to the worker. It reports false if the worker was already draining
// or the session has ended.
func (ws *workState) startDraining() (changed bool) {
	ws.updateStatus(func(w *workStatus) {
		changed = !w.draining
		w.draining = true
	})
	return changed
}

// reinstate lets a drained worker work again. The protocol cannot revoke a Drain message, so the
// worker has to reconnect.
func (s *session) reinstate() {
	s.work.lock()
	drained := s.work.status.draining
	s.work.unlock()
	if drained && !s.gw.draining.Load() {
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_DRAINING,
			"the worker is no longer drained or quarantined; reconnect to receive tasks"))
	}
}

// pause stops dispatching to the worker. It reports false if the session has ended.
func (ws *workState) pause() bool { return ws.updateStatus(func(w *workStatus) { w.paused = true }) }

func (ws *workState) unpause() { ws.updateStatus(func(w *workStatus) { w.paused = false }) }
