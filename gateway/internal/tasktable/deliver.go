package tasktable

import (
	"bytes"
	"time"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file holds the path of a task from its slot to the worker.

const (
	// ForbiddenDetail explains why a task is given back that its worker may not compute. The attempt does not count.
	ForbiddenDetail = "the worker's membership of a pool has changed"

	notConnectedDetail = "worker is not connected"
	notHeldDetail      = "the worker reconnected without the task"
)

// These are shorter names for the reasons for giving a task back.
const (
	undelivered   = eventv1.StripReason_STRIP_REASON_UNDELIVERED
	drained       = eventv1.StripReason_STRIP_REASON_DRAINED
	notResumed    = eventv1.StripReason_STRIP_REASON_NOT_RESUMED
	socketDropped = eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED
	takenBack     = eventv1.StripReason_STRIP_REASON_TAKEN_BACK
)

func (tb *Table) deliver(e Deliver) {
	t, state := tb.lookUp(e.Task.Token)
	switch {
	case state == None:
		tb.deliverNew(e)
	case (state == Suspended || state == Lapsed) && e.Origin == Transferred: // The worker resumes it if it holds it.
	case state == Suspended: // The slot may not have learnt of the absence.
		tb.reportAbsence(t, notConnectedDetail)
	case state == Lapsed || state == Cancelled:
		// The delivery has probably crossed the end of the attempt, in which case the slot refuses this command.
		// Otherwise the slot would wait for a task that the worker does not run.
		tb.refuse(e.Task, notResumed, "the task was already taken from the worker")
	case state == Recording:
	case e.Forbidden:
		t.Task = e.Task
		tb.giveBack(t, drained, ForbiddenDetail)
	case state == Unclaimed:
		tb.claim(t, e)
	default:
		tb.update(t, e)
	}
}

// deliverNew handles an attempt that is not in the table.
func (tb *Table) deliverNew(e Deliver) {
	t := &task{Task: e.Task}
	if t.Acked {
		t.ack = acked
	}
	canSend := tb.link.admitted || tb.link.proven && !e.Draining // A proven worker will be admitted soon.
	switch {
	case e.Origin == Transferred, e.Origin == Restored && (!tb.link.connected || tb.handshake.held.has(t.Token)):
		tb.await(t, e.Grace)
	case e.Forbidden:
		tb.refuse(e.Task, drained, ForbiddenDetail)
	case !canSend && e.Origin == Dispatched:
		tb.refuse(e.Task, undelivered, notConnectedDetail)
	case !canSend:
		tb.refuse(e.Task, notResumed, notHeldDetail)
	case !t.Acked && e.Unresponsive:
		tb.refuse(e.Task, undelivered, "the worker has not acknowledged its previous task")
	case !t.Acked && e.Draining:
		tb.refuse(e.Task, undelivered, "worker is draining")
	default:
		tb.move(t, Queued)
	}
}

// update stores the latest version of an attempt.
func (tb *Table) update(t *task, e Deliver) {
	t.Task = e.Task
	switch {
	case t.Acked && t.ack == unacked:
		t.ack = acked
	case !t.Acked && t.ack == acked && e.Origin != Transferred:
		tb.repeatAck(t) // The member that received the acknowledgement may have died before recording it.
	}
}

// claim matches an unclaimed task with its attempt, and acts on what the worker has said about it so far.
func (tb *Table) claim(t *task, e Deliver) {
	if t.parked || t.failure != nil {
		t.Task = e.Task
	} else {
		tb.update(t, e)
	}
	tb.expectUpload(t.Token, tb.outputLimit(t))
	switch {
	case t.parked:
		t.ack = acked
		tb.move(t, Recording)
		tb.emit(Action{Kind: RecordParked, Task: t.Task})
	case t.failure != nil:
		tb.fail(t, *t.failure, nil)
	default:
		tb.resume(t)
	}
}

// admitted allows tasks to be sent. The worker keeps the start of only one input, and would replace it if another one
// broke first, so that input goes first.
func (tb *Table) admitted(e Admitted) {
	tb.link.admitted = true
	if len(e.PartialInput) == 0 {
		return
	}
	for t := range tb.in(Queued) {
		if bytes.Equal(t.Spec.GetInput().GetSha256(), e.PartialInput) {
			tb.lists[Queued].remove(t)
			tb.lists[Queued].insertAfter(t, nil)
			tb.link.resuming = t
			return
		}
	}
}

// writable starts loading the oldest queued tasks. An input of any size fits while there is space left.
func (tb *Table) writable(e Writable) {
	for tb.Blocked() && tb.loading < e.Space {
		if t := tb.link.resuming; t != nil && t.state == Loading {
			return
		}
		t := tb.lists[Queued].first
		tb.move(t, Loading)
		tb.emit(Action{Kind: Load, Task: t.current()})
	}
}

// loaded sends a task, unless it has left the state Loading during the read.
func (tb *Table) loaded(e Loaded) {
	if t, state := tb.lookUp(e.Token); state == Loading {
		tb.move(t, Sent)
		tb.emit(Action{Kind: Assign, Task: t.current()})
	}
}

func (tb *Table) undeliverable(e Undeliverable) {
	if t, state := tb.lookUp(e.Token); state == Loading || state == Sent {
		tb.giveBack(t, e.Reason, e.Detail)
	}
}

// giveBackQueued gives back the unacknowledged tasks that wait for space on the connection and for which unwanted
// reports true, newest first.
func (tb *Table) giveBackQueued(detail string, unwanted func(*task) bool) {
	if !tb.link.admitted {
		return
	}
	for t := tb.lists[Queued].last; t != nil; {
		prev := t.prev
		if t.ack == unacked && unwanted(t) {
			tb.giveBack(t, undelivered, detail)
		}
		t = prev
	}
}

const (
	// ackDelay is how long an acknowledgement is held back in case the result follows. If the result arrives first, the
	// acknowledgement is not recorded separately. This saves an event, because most tasks of a busy orchestrator finish
	// within milliseconds and the result carries the same information.
	ackDelay = 50 * time.Millisecond
	// A worker with tiny tasks holds a long queue of them, so a task may wait for longer than ackDelay although its
	// result follows soon. Every resultsPerAckDelay results therefore add another ackDelay, up to maxAckDelay in total.
	resultsPerAckDelay = 8
	maxAckDelay        = 10 * ackDelay
	// ackDeadlineMargin is the minimum time that must remain until the slot's acknowledgement deadline after
	// maxAckDelay. With less time, the acknowledgement is forwarded at once.
	ackDeadlineMargin = time.Second
)

// ackDue returns the time until which a task's acknowledgement is held back, unless more results arrive.
func (tb *Table) ackDue(t *task) time.Time {
	delays := 1 + (tb.results-t.resultsAtAck)/resultsPerAckDelay
	return t.ackedAt.Add(min(time.Duration(delays)*ackDelay, maxAckDelay))
}

func (tb *Table) acked(e Acked) {
	for _, token := range e.Tokens {
		t, state := tb.lookUp(token)
		switch {
		case state == Unclaimed:
			t.ack = acked
			t.uploadAtAck = tb.uploadTime
		case !state.InFlight():
			tb.emit(Action{Kind: CountStale})
		case t.ack == unacked:
			tb.firstAck(t)
		}
		if state == Sent {
			tb.move(t, Running)
		}
	}
}

func (tb *Table) firstAck(t *task) {
	t.ack = ackDelayed
	t.ackedAt = tb.now
	t.resultsAtAck = tb.results
	t.uploadAtAck = tb.uploadTime
	t.deadline.set(tb.now.Add(t.executionTimeout()), tb.now)
	t.deadline.lastUpload = 0
	if time.UnixMicro(t.AckDeadlineUs).Sub(tb.now) < maxAckDelay+ackDeadlineMargin {
		tb.forwardAck(t)
		return
	}
	tb.acks = append(tb.acks, t)
}

// forwardAck sends a task's acknowledgement to its slot, if it is being held back.
func (tb *Table) forwardAck(t *task) {
	if t.ack == ackDelayed {
		t.ack = acked
		tb.emit(Action{Kind: RecordAck, Task: t.Task, At: t.ackedAt})
	}
}

// repeatAck sends an acknowledgement again. The slot measures the run time from its time, which is therefore the
// original one unless transfers have moved the deadline since.
func (tb *Table) repeatAck(t *task) {
	if t.slot != slotCurrent {
		return
	}
	at := tb.now
	if !t.ackedAt.IsZero() {
		at = earliest(at, latest(t.ackedAt, t.deadline.at.Add(-t.executionTimeout())))
	}
	tb.emit(Action{Kind: RecordAck, Task: t.Task, At: at})
}

// forwardDueAcks forwards the oldest delayed acknowledgements for as long as they are due.
func (tb *Table) forwardDueAcks() {
	for _, t := range tb.acks {
		if t.ack == ackDelayed && tb.ackDue(t).After(tb.now) {
			return
		}
		tb.forwardAck(t)
	}
}

// trimAcks removes the tasks from the front of acks whose acknowledgements are no longer delayed.
func (tb *Table) trimAcks() {
	for len(tb.acks) > 0 && tb.acks[0].ack != ackDelayed {
		tb.acks[0] = nil
		tb.acks = tb.acks[1:]
	}
}
