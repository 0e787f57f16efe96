package sandbox

import (
	"context"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

const (
	// stallTimeout is how long a child may use no CPU time during a request. A runnable process gets some even on
	// a very busy machine, so such a child is blocked.
	stallTimeout = 10 * time.Minute
	// These are the bounds of the pause between two readings of a child's CPU time.
	minCPUPoll = 10 * time.Millisecond
	maxCPUPoll = time.Second
)

// TimeUsed returns the time that the sandbox's children have spent on finished requests. It is CPU time if
// Config.CPUTime has an effect, and elapsed time otherwise.
func (s *Sandbox) TimeUsed() time.Duration { return time.Duration(s.used.Load()) }

// TimeRunning is like [Sandbox.TimeUsed] for the request in progress.
func (s *Sandbox) TimeRunning() time.Duration {
	if meter := s.meter.Load(); meter != nil {
		return (*meter)()
	}
	return 0
}

// startMeter returns a function that adds the child's time since this call to s.used. The caller holds s.token.
func (s *Sandbox) startMeter() (stop func()) {
	begin := time.Now()
	meter := func() time.Duration { return time.Since(begin) }
	if c := s.child; s.cfg.CPUTime && hasCPUClock {
		before := c.cpuTime()
		meter = func() time.Duration { return max(c.cpuTime()-before, 0) }
	}
	s.meter.Store(&meter)
	return func() {
		s.used.Add(int64(meter()))
		s.meter.Store(nil)
	}
}

// withLimit returns a context that ends with ErrTimeout after limit, by the clock that Config.CPUTime selects.
// The caller holds s.token.
func (s *Sandbox) withLimit(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if s.cfg.CPUTime {
		return s.child.withCPULimit(ctx, limit)
	}
	return s.group.withTimeout(ctx, limit)
}

// withCPULimit returns a context that ends with ErrTimeout when the child has used limit more CPU time, or is
// blocked. On a system that does not report CPU time, elapsed time counts.
func (c *child) withCPULimit(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if !hasCPUClock {
		return c.group.withTimeout(ctx, limit)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	begin := c.cpuTime()
	used := func() time.Duration { return c.cpuTime() - begin }
	go func() { cancel(c.group.awaitCPULimit(ctx, used, limit)) }()
	return ctx, func() { cancel(nil) }
}

// awaitCPULimit returns ErrTimeout when used has reached limit or has not advanced for stallTimeout. It adds up
// its own pauses, so the time for which this process or the group was suspended does not count.
func (g *processGroup) awaitCPULimit(ctx context.Context, used func() time.Duration, limit time.Duration) error {
	var last, stalled time.Duration
	for last < limit {
		if stalled >= stallTimeout {
			return fmt.Errorf("%w: the child has used no CPU time for %s", ErrTimeout, stallTimeout)
		}
		pause := min(max(limit-last, minCPUPoll), maxCPUPoll)
		before := g.now()
		if err := ctxtime.Sleep(ctx, pause); err != nil {
			return err
		}
		stalled += min(pause, g.now().Sub(before))
		if now := used(); now > last {
			last = now
			stalled = 0
		}
	}
	return ErrTimeout
}

// cpuTime returns the CPU time of all threads of the child, or 0 while the child is being reaped.
func (c *child) cpuTime() time.Duration {
	if c.alive() || c.cmd.ProcessState == nil {
		return processCPUTime(c.cmd.Process.Pid)
	}
	return c.cmd.ProcessState.UserTime() + c.cmd.ProcessState.SystemTime()
}
