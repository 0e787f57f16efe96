package gateway

import (
	"sync/atomic"

	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
)

// workState connects a session with its worker's task table, and holds the status that decides whether the worker may
// receive more tasks. They share one lock because most operations change both in one step: a result, for example,
// removes a task and may lower the credits of a trial.
type workState struct {
	*workerConn
	receipts *receiptQueue // flushed when a draining worker may be about to leave

	// entry provides the session's lock. Until the session registers, it is a private entry without tasks. It changes
	// once, while both locks are held.
	entry atomic.Pointer[workerEntry]
	// active is set from the time the worker has a task until deactivateIfIdle clears it. An active session keeps its
	// reader goroutine while it waits for data.
	active atomic.Bool

	// The session's lock guards the fields below, except for their atomic members. A part of the session whose state
	// must change together with the tasks or the status uses it for that state too.
	ended  bool // once set, the session does not touch the table and the status is no longer published
	status workStatus
}

// lock acquires the session's lock, and returns the entry to which it belongs.
func (ws *workState) lock() *workerEntry {
	for {
		w := ws.entry.Load()
		w.mu.Lock()
		if ws.entry.Load() == w {
			return w
		}
		w.mu.Unlock()
	}
}

func (ws *workState) unlock() { ws.entry.Load().unlock() }

// withTable calls f with the session's lock held, unless the session has ended. The table may then belong to the
// worker's next session.
func (ws *workState) withTable(f func(*workerEntry)) {
	w := ws.lock()
	defer w.unlock()
	if !ws.ended {
		f(w)
	}
}

// step applies an event of this session to the table.
func (ws *workState) step(e tasktable.Event) {
	ws.withTable(func(w *workerEntry) { w.step(e) })
}

// tableLocked returns the worker's table. The caller holds the session's lock.
func (ws *workState) tableLocked() *tasktable.Table { return &ws.entry.Load().table }

// followTable updates the session after the table has taken a step. The caller holds the session's lock.
func (ws *workState) followTable(table *tasktable.Table) {
	if table.Busy() > 0 && !ws.active.Load() {
		ws.active.Store(true)
	}
	ws.in.allowOutput(min(table.MaxOutput(), ws.gw.cfg.MaxFrameTier3))
	ws.watchTrialLocked()
	ws.flushReceiptsIfLeavingLocked()
}

func (ws *workState) hasEnded() bool {
	ws.lock()
	defer ws.unlock()
	return ws.ended
}

// taskCount returns the number of the session's tasks that are in flight or being recorded.
func (ws *workState) taskCount() (n int) {
	ws.withTable(func(w *workerEntry) { n = w.table.Busy() })
	return n
}
