package agent

import (
	"context"
	"time"

	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

const (
	// paceInterval is the time between two checks of the deadlines of delayed tasks.
	paceInterval = 250 * time.Millisecond
	// stopTimeout limits how long handing back the tasks may delay the suspension of the process.
	stopTimeout = time.Second
	// starvedHold is the time without new tasks after other programs have made one late.
	starvedHold = time.Minute
)

// pauseState holds the restrictions on an agent's work. taskTable.mu guards all fields.
type pauseState struct {
	holds    map[string]string // reasons by name
	pace     sharing.Pace
	cpuShare uint32        // in percent; 0 stands for 100
	changed  time.Time     // tasks that arrived before this time may have been delayed
	pausedAt time.Time     // when resumed was created
	resumed  chan struct{} // closed when the pause ends; nil unless the agent is paused
}

func (p *pauseState) paused() bool { return p.pace >= sharing.Paused }

func (p *pauseState) wantsTasks() bool { return !p.paused() && len(p.holds) == 0 }

// SetHold keeps the agent from asking for tasks, until it is called with the same name and an empty reason. The agent
// stays connected, and finishes the tasks that it has.
func (a *Agent) SetHold(name, reason string) {
	a.tasks.changePause(func(p *pauseState) {
		if reason == "" {
			delete(p.holds, name)
		} else {
			p.holds[name] = reason
		}
	})
}

// holdFor sets a hold that ends by itself. The caller holds mu.
func (tt *taskTable) holdFor(d time.Duration, reason string) {
	if tt.pause.holds[reason] != "" {
		return
	}
	tt.agent.cfg.Log.Warn("taking no tasks for a while", "pause", d, "cause", reason)
	tt.pause.holds[reason] = reason
	if s := tt.session; s != nil && s.offer.limit > 0 {
		tt.sendCredits(s, 0)
	}
	time.AfterFunc(d, func() { tt.agent.SetHold(reason, "") })
}

// SetCPUShare declares the percentage of the time, from 1 to 100, for which the Runner computes. The orchestrator
// allows for it in the deadlines of later tasks.
func (a *Agent) SetCPUShare(percent int) {
	a.tasks.changePause(func(p *pauseState) { p.cpuShare = uint32(min(max(percent, 0), 100) % 100) })
}

// SetPace tells the agent how fast its Runner computes. The caller suspends the Runner. With sharing.Stopped, SetPace
// waits up to a second for the tasks to be handed back.
func (a *Agent) SetPace(pace sharing.Pace) {
	if pace == sharing.Stopped {
		defer a.tasks.awaitDeparture()
	}
	a.tasks.changePause(func(p *pauseState) {
		if p.pace == pace {
			return
		}
		p.pace = pace
		p.changed = time.Now()
		switch {
		case p.paused() && p.resumed == nil:
			p.pausedAt = p.changed
			p.resumed = make(chan struct{})
		case !p.paused() && p.resumed != nil:
			close(p.resumed)
			p.resumed = nil
		}
	})
}

// awaitDeparture waits for the end of the session, and ends it after stopTimeout.
func (tt *taskTable) awaitDeparture() {
	s := tt.currentSession()
	if s == nil {
		return
	}
	select {
	case <-s.conn.Closed():
	case <-time.After(stopTimeout):
		_ = s.conn.Close()
	}
}

// changePause calls change with mu held, and applies the outcome to the runners and the session.
func (tt *taskTable) changePause(change func(*pauseState)) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	wanted := tt.pause.wantsTasks()
	share := tt.pause.cpuShare
	pace := tt.pause.pace
	change(&tt.pause)
	tt.wake.Broadcast()
	if pace != tt.pause.pace {
		tt.applyPaceToSaves()
	}
	s := tt.session
	if s == nil {
		return
	}
	if (wanted != tt.pause.wantsTasks() || share != tt.pause.cpuShare) && s.offer.limit > 0 {
		tt.sendCredits(s, tt.wantedCredits(s))
	}
	s.requestPaceCheck()
}

// applyPaceToSaves saves the running tasks when a pause begins, and continues them when it ends. A process that is about
// to be suspended has no time for that, and relies on the latest saves. The caller holds mu.
func (tt *taskTable) applyPaceToSaves() {
	if tt.pause.paused() && tt.pause.pace != sharing.Stopped {
		tt.interruptAll(0)
	}
	tt.unparkAll()
}

// awaitResume waits until the agent is not paused. It reports false if ctx has ended.
func (tt *taskTable) awaitResume(ctx context.Context) bool {
	tt.mu.Lock()
	resumed := tt.pause.resumed
	tt.mu.Unlock()
	if resumed != nil {
		select {
		case <-resumed:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

func (s *session) requestPaceCheck() {
	select {
	case s.paceCheck <- struct{}{}:
	default:
	}
}

// checkPace hands back late tasks, and reports whether the session must end. If either can change with time, again
// fires when the next check is due.
func (tt *taskTable) checkPace(s *session) (leave bool, again <-chan time.Time) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	now := time.Now()
	p := &tt.pause
	starved := tt.agent.pool != nil && tt.agent.pool.member.Starved()
	if starved {
		p.changed = now
	}
	late, delayed := tt.lateTasks(now)
	for _, it := range late {
		if starved && it.running() {
			tt.holdFor(starvedHold, "other programs leave too little CPU time")
		}
		tt.handBack(s, it, "the worker has no time for the task")
	}
	if len(late) > 0 {
		tt.agent.cfg.Log.Info("handing back tasks that would be late", "tasks", len(late))
	}
	// Other operators and programs can begin to delay a task at any time.
	if delayed || tt.draining || p.pace != sharing.Full || p.holds[uploadHold] != "" || tt.agent.pool != nil && len(tt.byToken) > 0 {
		again = time.After(paceInterval)
	}
	facts := sharing.Session{
		Pace:         p.pace,
		PausedFor:    now.Sub(p.pausedAt),
		Benchmarking: tt.agent.benchmarks.Load() > 0,
		Drained:      tt.draining && len(tt.byToken) == 0,
	}
	return facts.MustLeave(), again
}

// lateTasks returns the tasks to hand back, and reports whether any task has been slowed down. The caller holds mu.
func (tt *taskTable) lateTasks(now time.Time) (late []*heldTask, slowed bool) {
	var displaced time.Time
	if pool := tt.agent.pool; pool != nil {
		displaced = pool.member.LastDelayed()
	}
	for _, it := range tt.byToken {
		if it.result != nil {
			continue
		}
		progress := sharing.Progress{
			Limit:     time.Duration(it.assign.GetExecutionTimeoutMs()) * time.Millisecond,
			Elapsed:   now.Sub(it.limitFrom),
			Started:   it.running() || it.saved(),
			Slowed:    tt.pause.pace != sharing.Full || it.arrived.Before(tt.pause.changed),
			Displaced: it.arrived.Before(displaced),
		}
		slowed = slowed || progress.Slowed
		if progress.Late() || tt.waitsForUpload(it) {
			late = append(late, it)
		}
	}
	return late, slowed
}

// handBack returns one task without blame. An older orchestrator allows that only after Drain, so the worker then
// finishes its other tasks and reconnects. The caller holds mu.
func (tt *taskTable) handBack(s *session, it *heldTask, detail string) {
	if !s.limits.GetHandBack() {
		tt.drainLocked(s)
	}
	token := it.assign.GetToken()
	s.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskFailed{TaskFailed: &workerv1.TaskFailed{
		Token:      token,
		Detail:     detail,
		HandedBack: true,
		NotStarted: !it.running() && !it.saved(),
	}}})
	tt.stats.HandedBack++
	tt.remove(token)
}
