package gateway

import (
	"bytes"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/crew"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

const (
	// inputWindow is the number of bytes, being read or queued for one worker, from which further
	// inputs wait in the blob store.
	inputWindow = 4 * mebibyte
	// giveBackMargin is how long before its acknowledgement deadline a task that could not be sent
	// is given back, so that the missed deadline is not blamed on the worker.
	giveBackMargin = time.Second
)

// sendQueue holds the tasks that wait for space on a session's connection. The session's mu guards
// all fields.
type sendQueue struct {
	waiting []uint64 // tokens, oldest first; may include tasks that are no longer in flight
	loading uint64   // the total size of the inputs that have left waiting and not reached the connection
	// partial is the start of an input that the worker received before its last connection broke.
	partial *workerv1.Partial
	// resuming is the token of the task with that input while it is loading, and 0 otherwise. Other
	// tasks wait meanwhile; see sendUnsentTasks.
	resuming uint64

	takeBack   *time.Timer // calls takeBackExcess; nil until first needed
	takeBackAt time.Time   // when takeBackExcess is due; zero if it is not
}

// sendTask sends a task that is already in the task table, as soon as the connection has space.
func (s *session) sendTask(t actors.Task) {
	ref := t.Spec.GetInput()
	if len(ref.GetSha256()) != 32 || ref.GetSize() > s.in.maxFrame.Load() {
		s.undeliverable(t, eventv1.StripReason_STRIP_REASON_WORKER_FAILED, "the input is larger than the worker's payload limit")
		return
	}
	s.mu.Lock()
	if held := s.tasks.get(t.Token); held != nil {
		held.sending = true
		s.sends.waiting = append(s.sends.waiting, t.Token)
	}
	s.mu.Unlock()
	s.sendWaiting()
}

// sendWaiting sends the waiting tasks that fit into inputWindow. Inputs that are not cached are read
// in the background.
func (s *session) sendWaiting() {
	for {
		t, ok := s.nextToSend()
		if !ok {
			return
		}
		ref := t.Spec.GetInput()
		sum := [32]byte(ref.GetSha256())
		if input, ok := s.gw.content.inputs.get(sum); ok {
			s.assign(t, input)
			s.doneSending(t)
			continue
		}
		later := t // The closure captures a copy, so that t stays off the heap when the input is cached.
		s.gw.content.runBlobJob(ref.GetSize(), crew.Func(func() {
			s.fetchAndAssign(later, sum)
			s.doneSending(later)
			s.sendWaiting()
		}))
	}
}

// nextToSend removes the oldest waiting task, if there is space for it. The caller must call
// doneSending.
func (s *session) nextToSend() (_ actors.Task, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := &s.sends
	for len(q.waiting) > 0 {
		t := s.tasks.get(q.waiting[0])
		if t != nil && (q.resuming != 0 || q.loading+uint64(s.conn.Queued()) >= uint64(min(inputWindow, s.gw.cfg.MaxQueue/2))) {
			s.watchTransfers()
			return actors.Task{}, false
		}
		if q.waiting = q.waiting[1:]; t == nil {
			continue
		}
		q.loading += t.Spec.GetInput().GetSize()
		if q.partial != nil && bytes.Equal(q.partial.GetSha256(), t.Spec.GetInput().GetSha256()) {
			q.resuming = t.Token
		}
		next := t.Task
		if !t.acked {
			next.AckDeadlineUs = t.deadline.UnixMicro()
		}
		return next, true
	}
	q.waiting = nil
	return actors.Task{}, false
}

// doneSending notes that a task has been passed to the connection or given back.
func (s *session) doneSending(sent actors.Task) {
	d := s.conn.Delivery()
	s.mu.Lock()
	s.sends.loading -= sent.Spec.GetInput().GetSize()
	if s.sends.resuming == sent.Token {
		s.sends.resuming = 0
	}
	if t := s.tasks.get(sent.Token); t != nil {
		t.sending, t.inputEnd = false, d.Sent
	}
	s.mu.Unlock()
	if d.Confirmed < d.Marked {
		s.watchTransfers()
	}
}

// inputOffset returns the number of bytes of an input that the worker has kept from a broken
// connection. The worker keeps them for one task only.
func (s *session) inputOffset(input *eventv1.BlobRef) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.sends.partial
	if p == nil || !bytes.Equal(p.GetSha256(), input.GetSha256()) || p.GetSize() > input.GetSize() {
		return 0
	}
	s.sends.partial = nil
	return p.GetSize()
}

// handleCredits stores the worker's credits, and gives back the waiting tasks that exceed them. A
// worker with many credits lowers them when its inputs turn out to be large.
func (s *session) handleCredits(credits uint32) {
	var excess []actors.Task
	s.updateStatus(func(w *workStatus) {
		earlier := w.credits
		w.credits = min(credits, s.gw.cfg.MaxCredits)
		excess = s.removeWaitingLocked(func(*task) bool { return len(s.tasks.inFlight) > int(w.credits) })
		s.watchQueueLocked(earlier)
	})
	for _, t := range excess {
		s.gw.commands.strip(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, "the worker has lowered its credits")
	}
}

// removeWaitingLocked removes and returns the waiting tasks for which unwanted reports true, newest
// first. The caller holds mu.
func (s *session) removeWaitingLocked(unwanted func(*task) bool) (removed []actors.Task) {
	for _, token := range slices.Backward(s.sends.waiting) {
		if t := s.tasks.get(token); t != nil && !t.acked && unwanted(t) {
			s.tasks.remove(token)
			removed = append(removed, t.Task)
		}
	}
	s.sends.waiting = slices.DeleteFunc(s.sends.waiting, func(token uint64) bool { return s.tasks.get(token) == nil })
	return removed
}

// gather queues replies and waiting tasks. The connection calls it before each write.
func (s *session) gather() {
	s.sendReplies()
	s.sendWaiting()
}
