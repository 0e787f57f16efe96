package tasktable

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file holds the path of a result or failure from the worker to its slot.

// maxNotKept is the number of uploads of one result that a gateway without space lets a worker make.
const maxNotKept = 5

func (tb *Table) result(e Result) {
	tb.results++
	tb.uploadTime += e.Upload
	t, state := tb.lookUp(e.Token)
	token := actors.Task{Token: e.Token}
	switch {
	case state.InFlight():
		tb.record(t, e)
	case e.Malformed:
		tb.emit(Action{Kind: CountStale})
	case state == Unclaimed:
		t.parked = true
		t.failure = nil
		tb.emit(Action{Kind: Park, Task: token, Timing: Timing{NotRunning: tb.uploadTime - t.uploadAtAck}})
	case (state == Suspended || state == Lapsed || state == Awaited) && e.MayRun(t.Spec.GetPool()):
		tb.record(t, e)
	default:
		tb.decline(e.Token)
	}
}

// decline answers a result that is of no use.
func (tb *Table) decline(token uint64) {
	switch t, state := tb.lookUp(token); {
	case state == Recording && t.copyExpected:
		// A reply would make the worker drop the result, which is needed if the first copy is postponed. The worker
		// gets the reply to the first copy instead.
		t.copyExpected = false
		tb.emit(Action{Kind: CountStale})
	case state == Recording:
		tb.emit(Action{Kind: ReplyDuplicate, Task: actors.Task{Token: token}})
	default:
		tb.emit(Action{Kind: ReplyStale, Task: actors.Task{Token: token}})
	}
}

// signed gives a worker the time for its blocks, and leaves the task in flight.
func (tb *Table) signed(e Signed) {
	switch t, state := tb.lookUp(e.Token); {
	case state == Unclaimed:
	case !state.InFlight():
		tb.decline(e.Token)
	case t.signedAt.IsZero():
		t.signedAt = tb.now
		tb.acked(Acked{Tokens: []uint64{e.Token}})
		tb.extendForBlocks(t)
	}
}

// AwaitsResult reports whether a result for a task in this state may be recorded, at once or when a slot claims it.
func (s State) AwaitsResult() bool {
	return s.InFlight() || s == Suspended || s == Lapsed || s == Awaited || s == Unclaimed
}

func (tb *Table) record(t *task, e Result) {
	timing := Timing{NotRunning: tb.uploadTime - t.uploadAtAck}
	if !t.signedAt.IsZero() {
		timing.NotRunning += tb.now.Sub(t.signedAt)
	}
	if !t.ackedAt.IsZero() {
		// The slot may lack the acknowledgement even if it was forwarded: after an outage of the log, the result can
		// overtake it.
		timing.SinceAck = max(tb.now.Sub(t.ackedAt), time.Millisecond)
		// The worker's claim is accepted only up to its previous result, so it cannot disguise a slow run as a wait.
		timing.NotRunning += min(e.Queued, max(tb.lastResult.Sub(t.ackedAt), 0))
	}
	tb.lastResult = tb.now
	tb.move(t, Recording)
	t.ack = acked
	tb.emit(Action{Kind: Record, Task: t.Task, Timing: timing})
}

func (tb *Table) settled(e Settled) {
	t, state := tb.lookUp(e.Token)
	if state != Recording {
		return
	}
	if tb.link.connected {
		tb.emit(Action{Kind: Reply, Task: t.Task})
	}
	if e.Reason != eventv1.StripReason_STRIP_REASON_UNSPECIFIED {
		tb.strip(t, e.Reason, e.Detail, nil)
	}
	if t.copyExpected { // The worker may have begun to send the copy, and its other results wait behind that.
		tb.cancel(t)
		return
	}
	tb.move(t, None)
}

// postponed returns a task to the worker, which keeps a result until it receives a reply.
//
// If the gateway had no space for the result, the next upload extends the deadline again. After maxNotKept such uploads
// the task is given back, so that it neither takes the link for ever nor ends as the worker's timeout.
func (tb *Table) postponed(e Postponed) {
	t, state := tb.lookUp(e.Token)
	if state == Recording && e.NotKept {
		t.notKept++
		t.deadline.lastUpload = 0
	}
	switch {
	case state != Recording:
	case t.slot == slotClosed || t.notKept >= maxNotKept:
		tb.strip(t, undelivered, "the orchestrator has no space for the result", nil)
		if tb.link.connected {
			tb.emit(Action{Kind: ReplyStale, Task: t.Task})
		}
		tb.cancel(t)
	case tb.link.connected:
		tb.move(t, Resumed)
		tb.emit(Action{Kind: Reconnect})
	default:
		tb.await(t, e.Grace)
	}
}

// resultLost sends a task again, which makes the worker send its result again.
func (tb *Table) resultLost(e ResultLost) {
	if t, state := tb.lookUp(e.Token); state == Recording && tb.link.connected {
		if !t.Acked && t.slot == slotCurrent {
			t.ack = unacked
		}
		tb.move(t, Queued)
	}
}

// replied gives back the tasks that were delivered again while the replies to their results were queued. The worker
// drops such a task when it reads the reply, and a slot that has ended the attempt would never recall it.
func (tb *Table) replied(e Replied) {
	for _, token := range e.Tokens {
		if t, state := tb.lookUp(token); state.InFlight() {
			tb.giveBack(t, undelivered, "the task crossed the reply to its result")
		}
	}
}

func (tb *Table) failed(e Failed) {
	switch t, state := tb.lookUp(e.Token); {
	case state.InFlight():
		departure := tb.departure(t)
		// The gateway cannot see that a task waits behind those of other operators.
		departure.Started = departure.Started && !e.NotStarted
		tb.fail(t, e, departure)
	case state != Unclaimed:
		tb.emit(Action{Kind: CountStale})
	case !t.parked:
		t.failure = new(e)
	}
}

// fail gives back a task that the worker will not finish. ifLeaving describes it in case the worker is leaving or hands
// the task back, and may be nil.
func (tb *Table) fail(t *task, e Failed, ifLeaving *eventv1.Departure) {
	if e.HandedBack {
		tb.emit(Action{Kind: Pause})
	}
	if e.HandedBack || e.Draining {
		tb.strip(t, drained, e.Detail, ifLeaving)
	} else if t.slot == slotCurrent {
		tb.emit(Action{Kind: Blame, Task: t.Task, Detail: e.Detail})
	}
	tb.move(t, None)
}
