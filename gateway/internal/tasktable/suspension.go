package tasktable

import (
	"time"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file holds the tasks that a worker may save on its disk, and continue after an absence. Only a slot knows for
// certain whether its task was saved, so the table reports every such absence, and the slot decides whether it waits.

const (
	// maxSuspension is longer than any wait of a slot. It ends a suspension whose recall was lost.
	maxSuspension = 25 * time.Hour
	// saveReportInterval is the least time between two reports of a task's save to its slot. They are repeated because
	// the report of an absence, from another gateway, may arrive after the worker has returned.
	saveReportInterval = 30 * time.Second
)

// mayBeSaved reports whether the slot waits for a task that the worker has, and that belongs to a long chunk.
func (t *task) mayBeSaved() bool {
	isLong := t.Spec.GetSegment() != nil || t.Spec.GetMaxStateBytes() > 0
	return isLong && t.slot == slotCurrent && t.ack != unacked
}

func (tb *Table) saved(e Saved) {
	t, state := tb.lookUp(e.Token)
	if !state.InFlight() || !t.mayBeSaved() || !t.savedAt.IsZero() && tb.now.Sub(t.savedAt) < saveReportInterval {
		return
	}
	t.savedAt = tb.now
	tb.forwardAck(t)
	tb.emit(Action{Kind: RecordSave, Task: t.Task})
}

// resume continues a task that the worker has brought to a new connection. Its slot may be suspended, and must learn of
// the return whether or not the worker reports a save.
func (tb *Table) resume(t *task) {
	tb.move(t, Resumed)
	if t.mayBeSaved() {
		tb.emit(Action{Kind: RecordAck, Task: t.Task, At: tb.now})
	}
}

// banned gives back the tasks of a worker that cannot return.
func (tb *Table) banned() {
	for t := range tb.in(Suspended) {
		tb.giveBack(t, eventv1.StripReason_STRIP_REASON_BANNED, "")
	}
}

// suspend is like stripAbsent for a task that may be saved.
func (tb *Table) suspend(t *task, why eventv1.StripReason, detail string) {
	t.absence = why
	t.deadline = deadline{} // The slot moves its deadline by the length of the absence.
	t.due = tb.now.Add(maxSuspension)
	tb.move(t, Suspended)
	tb.wakeBy(t.due)
	tb.reportAbsence(t, detail)
}

// reportAbsence asks the slot of a suspended task to wait for the worker, or else to revoke the attempt.
func (tb *Table) reportAbsence(t *task, detail string) {
	c := &eventv1.StripSlot{Token: t.Token, Reason: t.absence, Detail: detail, Departure: t.departureFor(t.absence), MayReturn: true}
	tb.emit(Action{Kind: GiveBack, Task: t.Task, Strip: c})
}

func (tb *Table) expireSuspended() {
	for t := range tb.in(Suspended) {
		if tb.expired(t.due) {
			tb.lapse(t)
		}
	}
}
