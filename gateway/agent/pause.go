package agent

import (
	"context"
	"time"

	"github.com/shardy-network/orchestrator/gateway/x/activity"
)

// paceInterval is the time between two checks of the deadlines of delayed tasks.
const paceInterval = 250 * time.Millisecond

// pauseState holds the restrictions on an agent's work. taskTable.mu guards all fields.
type pauseState struct {
	holds    map[string]string // reasons by name
	pace     activity.Pace
	changed  time.Time     // tasks that arrived before this time may have been delayed
	pausedAt time.Time     // when resumed was created
	resumed  chan struct{} // closed when the pause ends; nil unless the agent is paused
}

func (p *pauseState) paused() bool { return p.pace >= activity.Paused }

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

// SetPace tells the agent how fast its Runner computes. The caller suspends the Runner.
func (a *Agent) SetPace(pace activity.Pace) {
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

// changePause calls change with mu held, and applies the outcome to the runners and the session.
func (tt *taskTable) changePause(change func(*pauseState)) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	wanted := tt.pause.wantsTasks()
	change(&tt.pause)
	tt.wake.Broadcast()
	s := tt.session
	if s == nil {
		return
	}
	if tt.pause.pace == activity.Stopped {
		s.left.Store(true)
		_ = s.conn.Close()
		return
	}
	if wanted != tt.pause.wantsTasks() && s.offer.limit > 0 {
		tt.sendCredits(s, tt.wantedCredits(s))
	}
	s.requestPaceCheck()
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

// checkPace reports whether the session must end. If that can change with time, again fires when the next check is due.
func (tt *taskTable) checkPace() (leave bool, again <-chan time.Time) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	now := time.Now()
	p := &tt.pause
	facts := activity.Session{Pace: p.pace, PausedFor: now.Sub(p.pausedAt), Benchmarking: tt.agent.benchmarks.Load() > 0}
	slow := p.pace != activity.Full
	// Other operators can begin to delay a task at any time.
	watch := slow || tt.agent.pool != nil && len(tt.byToken) > 0
	displaced := tt.agent.lastDelayed()
	for _, it := range tt.byToken {
		delayed := slow || it.arrived.Before(p.changed) || it.arrived.Before(displaced)
		if !delayed || it.result != nil {
			continue
		}
		watch = true
		limit := time.Duration(it.assign.GetExecutionTimeoutMs()) * time.Millisecond
		if limit > 0 && now.Sub(it.limitFrom) >= limit-min(activity.DeadlineMargin, limit/2) {
			facts.TaskDue = true
		}
	}
	if watch {
		again = time.After(paceInterval)
	}
	return facts.MustLeave(), again
}
