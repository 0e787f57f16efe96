package tasktable

import (
	"cmp"
	"math"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file holds what happens to tasks when connections begin and end.

// claimTimeout is how long a worker may continue with unclaimed tasks before they are cancelled.
const claimTimeout = 30 * time.Second

// await makes a task wait for the worker's next handshake.
func (tb *Table) await(t *task, g Grace) {
	t.due = latest(g.Until, tb.handshake.until)
	t.absence = g.Reason
	tb.move(t, Awaited)
	tb.announced = true
	tb.wakeBy(t.due)
}

func (tb *Table) authenticated(e Authenticated) {
	for t := range tb.in(Awaited) {
		t.due = latest(t.due, e.Until)
	}
	if e.Clustered {
		tb.handshake = handshake{until: e.Until, held: newTokenSet(e.Held)}
		tb.wakeBy(e.Until)
	}
}

// connected decides the fate of all tasks from earlier connections, and tells the worker in the same step. No other
// event can therefore see a task between two connections.
func (tb *Table) connected(e Connected) {
	if tb.link.connected {
		// Gone would be wrong, because the tasks that the worker holds must keep counting against its credits.
		tb.emit(Action{Kind: Withhold})
		tb.awaitAll(tb.detach(), Grace{Until: tb.now, Reason: socketDropped})
	}
	tb.link = link{connected: true, began: e.Began, proven: e.Proven}
	tb.handshake = handshake{}
	tb.announced = true
	held := newTokenSet(e.Held)
	for _, t := range tb.oldestFirst(Awaited, Suspended, Lapsed) {
		t.deadline.lastUpload = 0
		t.savedAt = time.Time{}
		switch {
		case !e.MayRun(t.Spec.GetPool()):
			tb.giveBack(t, drained, ForbiddenDetail)
		case held.has(t.Token):
			tb.resume(t)
		case t.ack != unacked:
			tb.stripEnded(t, t.absence, notHeldDetail)
			tb.move(t, None)
		case e.Proven && !e.Draining: // The task may not have arrived, so it is sent again.
			tb.move(t, Queued)
		default: // The worker needs a benchmark or is draining, so the task could not be sent soon.
			tb.giveBack(t, notResumed, notHeldDetail)
		}
	}
	tb.emit(Action{Kind: Welcome, Tokens: tb.resumable(e)})
}

// resumable returns those of the worker's tokens that it may continue with. In a cluster this includes unknown tokens,
// because a slot's new owner may yet claim them.
func (tb *Table) resumable(e Connected) (resume []uint64) {
	listed := make(map[uint64]bool, len(e.Held))
	for _, token := range e.Held {
		if tb.State(token) == None && e.Clustered {
			t := &task{Task: actors.Task{Token: token}, due: tb.now.Add(claimTimeout), uploadAtAck: tb.uploadTime}
			tb.move(t, Unclaimed)
			tb.wakeBy(t.due)
			tb.link.maxOutput = math.MaxUint64 // The task's own limit is unknown.
		}
		if state := tb.State(token); state != None && state != Cancelled && !listed[token] {
			listed[token] = true
			resume = append(resume, token)
		}
		if t, state := tb.lookUp(token); state == Recording {
			tb.expectCopy(t)
		}
	}
	return resume
}

// expectCopy prepares the connection for a result that is being recorded. Its worker has had no reply, so it sends the
// result again, and its other messages wait behind it.
func (tb *Table) expectCopy(t *task) {
	t.copyExpected = true
	t.crossingEnd = tb.now.Add(cancelledTTL)
	t.crossingSize = tb.outputLimit(t)
	tb.link.maxOutput = max(tb.link.maxOutput, t.Spec.GetOutput().GetMaxBytes())
}

// detach ends the current connection, and returns its tasks. The caller MUST move them out of flight.
func (tb *Table) detach() []*task {
	for _, t := range tb.acks {
		tb.forwardAck(t)
	}
	for t := range tb.in(Unclaimed) {
		tb.move(t, None)
	}
	tasks := tb.oldestFirst(flightStates...)
	for _, t := range tasks {
		t.departure = tb.departure(t)
	}
	tb.link = link{}
	tb.unstarted = nil
	return tasks
}

func (tb *Table) awaitAll(tasks []*task, g Grace) {
	for _, t := range tasks {
		tb.await(t, g)
	}
}

func (tb *Table) disconnected(e Disconnected) {
	tasks := tb.detach()
	waits := !e.Grace.Until.IsZero() && !e.Leaving
	if waits {
		tb.awaitAll(tasks, e.Grace)
	}
	// The dispatcher is told first, so that it does not assign the tasks to this worker again.
	if tb.Count(Awaited) > 0 {
		tb.emit(Action{Kind: Withhold})
	}
	tb.reportGone()
	if waits {
		return
	}
	for _, t := range tasks {
		switch {
		case e.Reason == eventv1.StripReason_STRIP_REASON_UNSPECIFIED:
			tb.move(t, None)
		case e.Reason == socketDropped && e.Leaving && t.ack == unacked:
			// The worker could not hand the task back, and its slot must not suspect a crash.
			departure := &eventv1.Departure{ConnectedMs: t.departure.ConnectedMs}
			tb.strip(t, drained, "the worker left before the task arrived", departure)
			tb.move(t, None)
		default:
			tb.stripAbsent(t, e.Reason, e.Detail)
		}
	}
}

// moved hands over the tasks that the worker holds, and those that it never acknowledged. The others are given back.
func (tb *Table) moved(e Moved) {
	tb.awaitAll(tb.detach(), Grace{Until: tb.now, Reason: socketDropped})
	tb.handshake = handshake{}
	if tb.announced {
		tb.announced = false
		tb.emit(Action{Kind: Gone})
	}
	held := newTokenSet(e.Held)
	for _, t := range tb.oldestFirst(Awaited, Suspended, Lapsed, Recording) {
		if held.has(t.Token) || t.ack == unacked {
			tb.emit(Action{Kind: Transfer, Task: t.forTransfer()})
		} else if t.state != Recording {
			tb.stripEnded(t, t.absence, "the worker moved to another gateway without the task")
		}
		// Recording is not interrupted. The worker sends the result to the other gateway too, which replies.
		if t.state != Recording {
			tb.move(t, None)
		}
	}
}

// forTransfer returns the attempt for another gateway. A lapsed one takes only the rest of its time limit along.
func (t *task) forTransfer() actors.Task {
	moved := t.Task
	moved.Acked = t.ack != unacked
	if t.slot != slotCurrent {
		left := max(t.executionTimeout()-t.limit.used, time.Millisecond)
		moved.ExecutionTimeoutMs = uint32(left.Milliseconds())
	}
	return moved
}

// reportGone tells the dispatcher to forget a worker that has neither a connection nor awaited tasks.
func (tb *Table) reportGone() {
	if tb.announced && !tb.link.connected && tb.Count(Awaited) == 0 {
		tb.announced = false
		tb.emit(Action{Kind: Gone})
	}
}

// poolsChanged gives back the awaited and suspended tasks that the worker may no longer compute. The connection of such a worker is
// closed, so the tasks in flight need no check.
func (tb *Table) poolsChanged(e PoolsChanged) {
	for t := range tb.in(Awaited, Suspended) {
		if !e.MayRun(t.Spec.GetPool()) {
			tb.giveBack(t, drained, ForbiddenDetail)
		}
	}
}

// departure describes a task of a worker that is leaving now.
func (tb *Table) departure(t *task) *eventv1.Departure {
	since := func(at time.Time) uint32 { return uint32(min(tb.now.Sub(at).Milliseconds(), math.MaxUint32)) }
	return &eventv1.Departure{Started: t.started, ElapsedMs: since(t.since), ConnectedMs: since(tb.link.began)}
}

// stripEnded is like strip for a task whose connection has ended.
func (tb *Table) stripEnded(t *task, why eventv1.StripReason, detail string) {
	tb.strip(t, why, detail, t.departureFor(why))
}

// departureFor returns the departure to report with a reason, or nil if that reason is no departure.
func (t *task) departureFor(why eventv1.StripReason) *eventv1.Departure {
	if why != socketDropped {
		return nil
	}
	return cmp.Or(t.departure, new(eventv1.Departure)) // Nothing is known about a connection at another gateway.
}

// stripAbsent gives back a task of a worker that has not reconnected. The task lapses if the worker may still be
// computing it in good faith.
func (tb *Table) stripAbsent(t *task, why eventv1.StripReason, detail string) {
	mayReturn := why == socketDropped || why == notResumed
	if mayReturn && t.mayBeSaved() {
		tb.suspend(t, why, detail)
		return
	}
	tb.stripEnded(t, why, detail)
	if mayReturn {
		tb.lapse(t)
		return
	}
	tb.move(t, None)
}
