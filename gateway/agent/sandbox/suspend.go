package sandbox

import (
	"context"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// Suspend stops or continues the sandbox's processes, including those that start later. Time limits do not run
// meanwhile. A suspended call can still be cancelled.
func (s *Sandbox) Suspend(suspended bool) { s.group.suspend(suspended) }

// wakeTime is how long a woken task may take to reach its next pause. That needs about two seconds on a fast machine.
const wakeTime = 10 * time.Second

// Wake lets a task that pauses reach its next pause although the sandbox is suspended, so that its Keeper can save it.
// The effect ends with the run, with a call with false, or after ten seconds unless the Keeper is at work then.
func (s *Sandbox) Wake(on bool) {
	g := s.group
	if !on {
		g.endWake()
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.wake == nil {
		g.wake = time.AfterFunc(wakeTime, g.expireWake)
		g.apply()
	}
}

func (g *processGroup) expireWake() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.wake != nil && g.paused {
		g.wake.Reset(time.Second)
		return
	}
	g.wake = nil
	g.apply()
}

func (g *processGroup) endWake() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.wake != nil {
		g.wake.Stop()
		g.wake = nil
		g.apply()
	}
}

func (g *processGroup) setPaused(paused bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.paused = paused
}

// PIDs returns the IDs of the sandbox's processes.
func (s *Sandbox) PIDs() (pids []int) {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	for _, p := range s.group.processes {
		pids = append(pids, p.Pid)
	}
	return pids
}

// A processGroup holds a sandbox's child and its temporary ones, which are suspended together.
type processGroup struct {
	mu        sync.Mutex // guards all fields
	processes []*os.Process
	wanted    bool          // the argument of the last call of Suspend
	wake      *time.Timer   // ends the effect of Wake; nil without one
	paused    bool          // a Keeper is at work
	suspended bool          // the processes are stopped
	since     time.Time     // the start of the current suspension
	total     time.Duration // the length of the earlier ones
	priority  sessionPriority
	usage     cpuUsage
}

func (g *processGroup) add(p *os.Process) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.processes = append(g.processes, p)
	g.applyPriority()
	if g.suspended {
		suspendProcess(p, true)
	}
}

func (g *processGroup) remove(p *os.Process) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.processes = slices.DeleteFunc(g.processes, func(x *os.Process) bool { return x == p })
}

func (g *processGroup) suspend(suspended bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.wanted = suspended
	g.apply()
}

// apply stops or continues the processes. The caller holds mu.
func (g *processGroup) apply() {
	suspended := g.wanted && g.wake == nil
	if g.suspended == suspended {
		return
	}
	g.suspended = suspended
	if suspended {
		g.since = time.Now()
	} else {
		g.total += time.Since(g.since)
	}
	for _, p := range g.processes {
		suspendProcess(p, suspended)
	}
}

// now reads a clock that does not advance while the group is suspended.
func (g *processGroup) now() time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.suspended {
		return g.since.Add(-g.total)
	}
	return time.Now().Add(-g.total)
}

// withTimeout returns a context that ends with ErrTimeout when the group's clock has advanced by limit.
func (g *processGroup) withTimeout(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	end := g.now().Add(limit)
	timer := time.AfterFunc(limit, func() {
		for ctx.Err() == nil && g.now().Before(end) {
			_ = ctxtime.Sleep(ctx, max(end.Sub(g.now()), minCPUPoll)) // The loop condition checks ctx.
		}
		cancel(ErrTimeout)
	})
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}
