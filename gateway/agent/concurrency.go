package agent

import (
	"time"
)

// SetRunners changes the number of tasks that run concurrently, which is at least 1, and the credits with it. Tasks
// that have started continue. The number of cores in the worker's profile stays the same.
func (a *Agent) SetRunners(n int) {
	tt := a.tasks
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if n < tt.runners && tt.session != nil { // The Runner may suspend tasks that have started.
		tt.pause.changed = time.Now()
		tt.session.requestPaceCheck()
	}
	tt.runners = max(n, 1)
	tt.addLoops()
	tt.adjustCredits()
	tt.wake.Broadcast()
}

// startRunners calls startLoop once for each runner, now and when their number rises.
func (tt *taskTable) startRunners(startLoop func()) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	tt.startLoop = startLoop
	tt.addLoops()
}

// addLoops starts the missing goroutines. The caller holds mu.
func (tt *taskTable) addLoops() {
	for tt.startLoop != nil && !tt.closed && tt.loops < tt.runners {
		tt.loops++
		tt.startLoop()
	}
}

// setConnected lets the worker's other operators use this one's share while it is unreachable.
func (a *Agent) setConnected(connected bool) {
	if a.pool != nil {
		a.pool.member.SetConnected(connected)
	}
}

// limitChanged returns a channel that receives a value when the worker's other operators leave this one more or fewer
// cores. It is nil if there can be no others.
func (a *Agent) limitChanged() <-chan struct{} {
	if a.pool == nil {
		return nil
	}
	return a.pool.member.LimitChanged()
}

// noteQueue tells the sandboxes whether more tasks will follow. The caller holds mu.
func (tt *taskTable) noteQueue() {
	if pool := tt.agent.pool; pool != nil {
		pool.member.SetQueued(len(tt.queue) > 0)
	}
}

// setWaiting records that a task begins or ends to wait for a core.
func (tt *taskTable) setWaiting(it *heldTask, waiting bool) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if waiting {
		it.waitingSince = time.Now()
	} else if !it.waitingSince.IsZero() {
		it.started = it.started.Add(time.Since(it.waitingSince))
		it.waitingSince = time.Time{}
	}
}

// running reports whether the task has left the queue and does not wait for a core. The caller holds taskTable.mu.
func (it *heldTask) running() bool { return it.stop != nil && it.waitingSince.IsZero() }
