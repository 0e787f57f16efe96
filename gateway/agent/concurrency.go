package agent

import (
	"sync/atomic"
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

// A coreWait measures a task's wait for a core. It takes no lock, because that would slow down tiny tasks.
type coreWait struct {
	since   time.Time // owned by the task's runner
	waiting atomic.Bool
	total   atomic.Int64 // in nanoseconds
}

func (w *coreWait) begin() {
	w.since = time.Now()
	w.waiting.Store(true)
}

func (w *coreWait) end() {
	if w.waiting.Swap(false) {
		w.total.Add(int64(time.Since(w.since)))
	}
}

// runningSince returns the time at which the task would have left the queue if it had not had to wait for a core.
func (it *heldTask) runningSince() time.Time {
	return it.started.Add(time.Duration(it.wait.total.Load()))
}

// running reports whether the task has left the queue and does not wait for a core. The caller holds taskTable.mu.
func (it *heldTask) running() bool { return it.stop != nil && !it.wait.waiting.Load() }
