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

// cpuUsage compares the CPU time of a group's processes with the time for which they had work.
type cpuUsage struct {
	requests int           // those that wait for a reply
	at       time.Time     // the last update of busy, by the group's clock
	busy     time.Duration // the time with requests since the last measurement
	used     time.Duration // the total CPU time at the last measurement
	starved  bool
}

// addRequests accounts for the time until now, and then changes the number of requests by n.
func (g *processGroup) addRequests(n int) {
	now := g.now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.usage.requests > 0 {
		g.usage.busy += now.Sub(g.usage.at)
	}
	g.usage.at = now
	g.usage.requests += n
}

// Starved reports whether a Background sandbox has lately got less than half of a core while it had work and was not
// suspended. It measures from one call to a later one. It is always false outside Linux.
func (s *Sandbox) Starved() bool {
	g := s.group
	g.addRequests(0)
	g.mu.Lock()
	defer g.mu.Unlock()
	u := &g.usage
	if g.priority.nice == 0 || !hasCPUClock || u.busy < usageWindow {
		return u.starved
	}
	var used time.Duration
	for _, p := range g.processes {
		used += processCPUTime(p.Pid)
	}
	u.starved = used >= u.used && used-u.used < u.busy/2 // A lower total means that a process has ended.
	u.used = used
	u.busy = 0
	return u.starved
}
