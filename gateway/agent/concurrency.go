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

// lastDelayed returns the last time at which the worker's other operators kept all of this one's tasks waiting.
func (a *Agent) lastDelayed() time.Time {
	if a.pool == nil {
		return time.Time{}
	}
	return a.pool.member.LastDelayed()
}
