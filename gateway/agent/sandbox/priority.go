package sandbox

import "time"

const (
	// priorityRetry is the interval at which Linux lets unprivileged processes change the priority of any one session.
	priorityRetry = 100 * time.Millisecond
	// usageWindow is the least time over which Starved measures.
	usageWindow = 500 * time.Millisecond
)

// sessionPriority is the priority of the sessions of a group's processes. Unlike that of a process, it can be raised again.
type sessionPriority struct {
	nice     int // 0 unless Config.Background is set
	urgent   bool
	retrying bool
}

// SetUrgent lifts or restores the effect of Config.Background. A benchmark would otherwise fail on a busy machine.
func (s *Sandbox) SetUrgent(urgent bool) {
	g := s.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.priority.urgent != urgent {
		g.priority.urgent = urgent
		g.applyPriority()
	}
}

// applyPriority sets the priority of the processes, now or as soon as the kernel allows. The caller holds mu.
func (g *processGroup) applyPriority() {
	nice := g.priority.nice
	if nice == 0 {
		return
	}
	if g.priority.urgent {
		nice = 0
	}
	for _, p := range g.processes {
		if again := reniceSession(p.Pid, nice); again && !g.priority.retrying {
			g.priority.retrying = true
			time.AfterFunc(priorityRetry, g.retryPriority)
		}
	}
}

func (g *processGroup) retryPriority() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.priority.retrying = false
	g.applyPriority()
}

// cpuUsage is the last measurement of Starved.
type cpuUsage struct {
	at      time.Time // by the group's clock
	used    time.Duration
	starved bool
}

// Starved reports whether a Background sandbox has lately got less than half of a core while it was not suspended.
// It compares with earlier calls, so it must be called several times a second. It is always false outside Linux.
func (s *Sandbox) Starved() bool {
	g := s.group
	now := g.now()
	g.mu.Lock()
	defer g.mu.Unlock()
	elapsed := now.Sub(g.usage.at)
	if g.priority.nice == 0 || !hasCPUClock || elapsed < usageWindow {
		return g.usage.starved
	}
	var used time.Duration
	for _, p := range g.processes {
		used += processCPUTime(p.Pid)
	}
	// After a gap between the calls, the sandbox may have been idle. A lower total means that a process has ended.
	valid := elapsed < 4*usageWindow && used >= g.usage.used
	g.usage = cpuUsage{at: now, used: used, starved: valid && used-g.usage.used < elapsed/2}
	return g.usage.starved
}
