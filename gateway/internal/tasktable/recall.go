package tasktable

import (
	"math"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file holds the ways in which a connected worker loses a task.

const (
	// cancelledTTL is how long after its cancellation a task's result may still begin to arrive. The worker may have
	// queued it behind other data before it received the cancellation.
	cancelledTTL = time.Minute
	// maxCancelled limits the cancelled tasks of a table. It is the default limit of a worker's credits.
	maxCancelled = 2048
)

func (tb *Table) recall(e Recall) {
	t, state := tb.lookUp(e.Token)
	switch {
	case state == None:
		// The task may be on its way from its slot or from another gateway.
		if e.Reason == Final && (tb.link.connected || !tb.handshake.until.IsZero()) {
			tb.cancel(&task{Task: actors.Task{Token: e.Token}})
		}
	case state == Cancelled, state == Lapsed && e.Reason != Final:
	case state == Suspended && e.Reason != Final:
		tb.lapse(t)
	case state == Recording && e.Reason == Final:
		t.slot = slotClosed
	case state == Recording:
		t.revoke()
	case e.Reason == Absent && state == Unclaimed:
		t.revoke()
	case e.Reason == Absent && state == Resumed:
		// The worker has returned while its absence was being recorded. It keeps its progress, and the slot will accept
		// its result.
		t.revoke()
		tb.enforceLimit(t)
	default:
		tb.stop(t, e.Reason, e.Detail)
	}
}

// stop takes a task from the worker because its attempt has ended.
func (tb *Table) stop(t *task, why RecallReason, detail string) {
	if t.state.InFlight() || t.state == Unclaimed {
		t.crossingEnd = tb.now.Add(cancelledTTL)
		t.crossingSize = tb.outputLimit(t)
		if t.state == Unclaimed {
			t.crossingSize = math.MaxUint64
			if tb.expectUpload(t.Token, t.crossingSize) {
				t.crossingEnd = time.Time{}
			}
		}
		tb.emit(Action{Kind: Cancel, Tokens: []uint64{t.Token}, Detail: detail})
	}
	if why == Final || t.state == Unclaimed {
		tb.cancel(t)
		return
	}
	tb.lapse(t)
}

// revoke notes that the slot no longer waits for the attempt, but accepts a late result. The task is never sent again,
// and the slot would refuse an acknowledgement.
func (t *task) revoke() {
	if t.slot == slotCurrent {
		t.slot = slotLapsed
		t.ack = acked
		t.deadline = deadline{}
	}
}

func (tb *Table) lapse(t *task) {
	t.revoke()
	t.due = tb.now
	tb.move(t, Lapsed)
}

func (tb *Table) cancel(t *task) {
	t.slot = slotClosed
	t.due = tb.now.Add(cancelledTTL)
	tb.move(t, Cancelled)
	t.Task = actors.Task{Token: t.Token} // This frees the job's specification.
	tb.wakeBy(t.due)
	if tb.Count(Cancelled) > maxCancelled {
		tb.move(tb.lists[Cancelled].first, None)
	}
}

func (tb *Table) forget(e Forget) {
	for t := range tb.in(Lapsed) {
		if !t.due.After(e.Until) {
			tb.move(t, None)
		}
	}
}

// takeBack asks a slot to recall a task that is in flight.
func (tb *Table) takeBack(t *task, why eventv1.StripReason, detail string) {
	tb.emit(Action{Kind: TakeBack, Task: t.Task, Strip: &eventv1.StripSlot{Token: t.Token, Reason: why, Detail: detail}})
}

func (tb *Table) quarantined() {
	for _, t := range tb.oldestFirst(flightStates...) {
		tb.takeBack(t, drained, "the worker is quarantined")
	}
}

const (
	// takeBackDelay is how long credits must stay low before acknowledged tasks are taken back. A worker with short
	// tasks lowers its credits after any brief delay, and empties its queue within this time.
	takeBackDelay = 2 * time.Second

	lowCreditsDetail = "the worker has lowered its credits"
)

// tasksToKeep returns the number of tasks that a worker may keep. It is at least two for each core, which is all that a
// worker with fixed credits holds.
func (l *link) tasksToKeep() int { return max(l.credits, 2*l.cores) }

// farAboveCredits reports whether n tasks are far more than the worker wants. Credits of 0 only pause assignments.
func (l *link) farAboveCredits(n int) bool { return l.credits > 0 && n > 2*l.tasksToKeep() }

// credits gives back the queued tasks that exceed the worker's credits, and starts or stops the wait for
// takeBackExcess. A worker with many credits lowers them when its inputs turn out to be large.
func (tb *Table) credits(e Credits) {
	earlier := tb.link.credits // Tasks for these credits may still be on their way to the table.
	tb.link.credits = e.Credits
	tb.giveBackQueued(lowCreditsDetail, func(*task) bool { return tb.inFlight > e.Credits })
	switch {
	case !tb.link.farAboveCredits(max(tb.inFlight, earlier)):
		tb.link.takeBack = time.Time{}
	case tb.link.takeBack.IsZero():
		tb.link.takeBack = tb.now.Add(takeBackDelay)
		tb.wakeBy(tb.link.takeBack)
	}
}

// takeBackExcess takes back the tasks that were acknowledged last, if the worker still holds far more than it wants.
// They would otherwise delay more urgent jobs or time out.
func (tb *Table) takeBackExcess() {
	if !tb.link.farAboveCredits(tb.inFlight) {
		return
	}
	held := 0
	for t := range tb.in(Resumed, Running) {
		held++
		if held > tb.link.tasksToKeep() {
			tb.takeBack(t, takenBack, lowCreditsDetail)
		}
	}
}
