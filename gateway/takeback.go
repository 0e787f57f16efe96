package gateway

import (
	"cmp"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// takeBackDelay is how long credits must stay low before acknowledged tasks are taken back. A worker
// with short tasks lowers its credits after any brief delay, and empties its queue within this time.
const takeBackDelay = 2 * time.Second

// tasksToKeep returns the number of tasks that a worker may keep. It is at least two for each core,
// which is all that a worker with fixed credits holds.
func (w *workStatus) tasksToKeep() int { return max(int(w.credits), 2*int(w.worker.Cores)) }

// farAboveCredits reports whether n tasks are far more than the worker wants. Credits of 0 only pause
// assignments.
func (w *workStatus) farAboveCredits(n int) bool { return w.credits > 0 && n > 2*w.tasksToKeep() }

// takeBack takes acknowledged tasks from a worker that has lowered its credits far below their number.
type takeBack struct {
	commands *commandSender
	work     *workState

	// work.mu guards the fields below.
	timer *time.Timer // calls takeBackExcess; nil until first needed
	due   time.Time   // when takeBackExcess is due; zero if it is not
}

// watchQueueLocked starts or stops the wait for takeBackExcess after the credits have changed. Tasks
// for the earlier credits may still be on their way to the session. The caller holds work.mu.
func (tb *takeBack) watchQueueLocked(earlierCredits uint32) {
	switch {
	case !tb.work.status.farAboveCredits(max(len(tb.work.tasks.inFlight), int(earlierCredits))):
		tb.due = time.Time{}
	case tb.due.IsZero():
		tb.due = time.Now().Add(takeBackDelay)
		if tb.timer == nil {
			tb.timer = time.AfterFunc(takeBackDelay, tb.takeBackExcess)
		} else {
			tb.timer.Reset(takeBackDelay)
		}
	}
}

// takeBackExcess gives the newest acknowledged tasks back to their slots, which recall them, if the
// worker still holds far more than it wants. They would otherwise delay more urgent jobs or time out.
func (tb *takeBack) takeBackExcess() {
	tb.work.mu.Lock()
	var excess []actors.Task
	if due := tb.due; !tb.work.ended && !due.IsZero() && !time.Now().Before(due) {
		tb.due = time.Time{}
		excess = tb.excessTasksLocked()
	}
	tb.work.mu.Unlock()
	for _, t := range excess {
		tb.commands.strip(t, eventv1.StripReason_STRIP_REASON_TAKEN_BACK, "the worker has lowered its credits")
	}
}

// excessTasksLocked returns the acknowledged tasks beyond tasksToKeep. The caller holds work.mu.
func (tb *takeBack) excessTasksLocked() (excess []actors.Task) {
	if !tb.work.status.farAboveCredits(len(tb.work.tasks.inFlight)) {
		return nil
	}
	var acked []*task
	for _, t := range tb.work.tasks.inFlight {
		if t.acked {
			acked = append(acked, t)
		}
	}
	slices.SortFunc(acked, func(a, b *task) int {
		return cmp.Or(a.ackedAt.Compare(b.ackedAt), cmp.Compare(a.ackNumber, b.ackNumber))
	})
	for _, t := range acked[min(tb.work.status.tasksToKeep(), len(acked)):] {
		excess = append(excess, t.Task)
	}
	return excess
}
