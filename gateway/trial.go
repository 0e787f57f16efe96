package gateway

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
)

// A trial limits the work of a worker that is new or was just contradicted, until its results have
// agreed with those of others. It counts results as well as held tasks, because a fast worker could
// otherwise return hundreds of wrong ones before the first is compared. The session's lock guards it.
type trial struct {
	active bool
	left   uint32      // the tasks that the worker may still complete, including those that it holds
	grant  uint32      // the next extension of left
	timer  *time.Timer // extends the trial; nil unless the limit has been reached
}

// A trial begins with trialTasks. Whenever its limit has been reached for trialPause, the total
// doubles, because verdicts may take long: tasks may run for hours, or wait for a second worker.
const (
	trialTasks = 16
	trialPause = 5 * time.Second
	maxTrial   = 1 << 20 // prevents overflow
)

// set begins or ends the trial. A trial that is in progress continues.
func (t *trial) set(active bool) {
	if active == t.active {
		return
	}
	if t.timer != nil {
		t.timer.Stop()
	}
	*t = trial{active: active, left: trialTasks, grant: trialTasks}
}

// countResult charges a result to the trial. One that will not be compared with another cannot end
// the trial, so it raises the limit instead.
func (t *trial) countResult(task *actors.Task) {
	if task.Policy.GetMargin() < 2 {
		t.left = min(t.left+1, maxTrial)
	} else if t.left > 0 {
		t.left--
	}
}

// countTrialResultLocked applies a result that has just arrived to the worker's trial, if any. The
// dispatcher learns of the lower credits before it learns of the result. The caller holds the session's lock.
func (ws *workState) countTrialResultLocked(t *actors.Task) {
	if ws.status.trial.active {
		ws.status.trial.countResult(t)
		ws.publishLocked()
	}
}

// watchTrialLocked schedules the extension of the worker's trial if it has reached its limit. The
// caller holds the session's lock.
func (ws *workState) watchTrialLocked() {
	t := &ws.status.trial
	if !t.active || t.timer != nil || ws.tableLocked().InFlight() < int(t.left) {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(trialPause, func() {
		ws.updateStatus(func(*workStatus) {
			if t.timer == timer { // Otherwise the trial ended while this call was waiting for the lock.
				t.left = min(t.left+t.grant, maxTrial)
				t.grant = min(2*t.grant, maxTrial)
				t.timer = nil
				ws.watchTrialLocked()
			}
		})
	})
	t.timer = timer
}
