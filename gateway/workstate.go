package gateway

import (
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// workState holds the tasks of a session's worker, and the status that decides whether it may receive more. They share
// one lock because most operations change both in one step: a result, for example, removes a task and may lower the
// credits of a trial.
type workState struct {
	*workerConn
	receipts *receiptQueue // flushed when a draining worker may be about to leave

	// mu guards the fields below, except for their atomic members. A part of the session whose state must change
	// together with the tasks or the status uses it for that state too.
	mu       sync.Mutex
	ended    bool // once set, no task enters flight and the status is no longer published
	welcomed bool // Welcome has been sent, which no task may precede
	status   workStatus
	tasks    taskTable
	orphans  orphanTable
}

func (ws *workState) hasEnded() bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return ws.ended
}

func (ws *workState) isWelcomed() bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return ws.welcomed
}

// taskCount returns the number of tasks that are in flight or being recorded.
func (ws *workState) taskCount() int {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return ws.tasks.len()
}

// hasTask reports whether a task is in flight in this session.
func (ws *workState) hasTask(token uint64) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return ws.tasks.get(token) != nil
}

// inFlightAmong returns the tasks in flight that have one of the tokens.
func (ws *workState) inFlightAmong(tokens []uint64) (found []actors.Task) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, token := range tokens {
		if t := ws.tasks.get(token); t != nil {
			found = append(found, t.Task)
		}
	}
	return found
}

// addNewTask adds a task to the table before it is sent, so that it is reassigned if the connection
// ends in the meantime. fresh is false if another goroutine has just added it. If the session
// cannot accept the task, why is the reason.
func (ws *workState) addNewTask(t actors.Task) (fresh bool, why string) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	switch {
	case ws.ended || !ws.welcomed:
		return false, "worker is not connected"
	case ws.status.draining && !t.Acked:
		return false, "worker is draining"
	case ws.tasks.get(t.Token) != nil:
		return false, ""
	}
	ws.addTaskLocked(newTaskToSend(t))
	return true, ""
}

// addTaskLocked marks a task as in flight and permits a result of the size that the task allows. The caller holds mu.
func (ws *workState) addTaskLocked(t *task) {
	if t.deadline.IsZero() && !t.Acked {
		t.setDeadline(time.UnixMicro(t.AckDeadlineUs), time.Now())
	}
	if t.deadline.IsZero() && t.inherited.IsZero() {
		t.inherited = time.Now()
	}
	ws.tasks.add(t)
	ws.watchTrialLocked()
	ws.in.allowOutput(min(t.Spec.GetOutput().GetMaxBytes(), ws.gw.cfg.MaxFrameTier3))
}

// deleteTask removes an in-flight task and reports whether it was present.
func (ws *workState) deleteTask(token uint64) (*task, bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	t, ok := ws.tasks.remove(token)
	if ws.needsReceiptsNow() {
		ws.receipts.flush()
	}
	return t, ok
}

func (ws *workState) undeliverable(t actors.Task, why eventv1.StripReason, detail string) {
	if _, ok := ws.deleteTask(t.Token); ok {
		ws.gw.commands.strip(t, why, detail)
	}
}

// startRecording moves a task from in flight to recording. See taskTable.startRecording.
func (ws *workState) startRecording(token uint64) (*task, workerv1.TaskOutcome) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	t, outcome := ws.tasks.startRecording(token)
	if t != nil {
		ws.countTrialResultLocked(t)
	}
	return t, outcome
}

// inheritRecording tracks a task whose result the previous session received, if the worker still
// awaits its acknowledgement.
func (ws *workState) inheritRecording(t *task) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if !ws.ended && ws.tasks.isReported(t.Token) {
		ws.tasks.addRecording(t)
	}
}

// endRecording removes a task from the set of tasks that are being recorded.
func (ws *workState) endRecording(token uint64) {
	ws.mu.Lock()
	ws.tasks.endRecording(token)
	ws.mu.Unlock()
}
