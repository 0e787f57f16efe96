package referee

import (
	"context"
	"crypto/sha256"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

const (
	// longFuel is the limit above which a chunk may be long. It is the default for programs, about ten seconds.
	longFuel = 100_000_000_000
	// A run is starved if it has taken starvedAfter, and starvedFactor times its CPU time in addition.
	starvedAfter  = time.Second
	starvedFactor = 4
	starvedPoll   = 250 * time.Millisecond
	// busyMemory is how long the machine counts as busy after a run was starved.
	busyMemory = time.Minute
)

// idleCores holds the sandboxes with the lowest priority, whose time is not charged to a budget.
type idleCores struct {
	count   int
	enabled func() bool

	mu        sync.Mutex
	free      []*sandbox.Sandbox // a stack, so that few of them are started; guarded by mu
	starvedAt time.Time          // guarded by mu
}

// take returns nil if all sandboxes are in use, or if the machine was busy and the caller has an alternative.
func (c *idleCores) take(hasAlternative bool) *sandbox.Sandbox {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := len(c.free) - 1
	if last < 0 || hasAlternative && time.Since(c.starvedAt) < busyMemory {
		return nil
	}
	box := c.free[last]
	c.free = c.free[:last]
	return box
}

func (c *idleCores) release(box *sandbox.Sandbox, starved bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.free = append(c.free, box)
	if starved {
		c.starvedAt = time.Now()
	}
}

// IdleCores returns the number of calls of [Referee.RunIdle] that can run at once.
func (r *Referee) IdleCores() int {
	if r.idle.count == 0 || !r.idle.enabled() {
		return 0
	}
	return r.idle.count
}

// RunIdle is like [Referee.RunSample], but uses only the CPU time that no other process wants. It takes a chunk if the
// budget is used up, the short sandbox is occupied or the chunk may be long, and otherwise reports false. If the machine
// turns out to be busy, it interrupts the run as soon as the budget can pay for it.
func (r *Referee) RunIdle(ctx, wanted context.Context, q sample.Request) (a sample.Answer, ok bool) {
	if r.IdleCores() == 0 || r.jobs.hasTrustedWorker(q.Spec) || len(q.Spec.GetModule()) != sha256.Size {
		return a, false
	}
	hasBudget := func() bool {
		wait, _ := r.waitFor(q)
		return wait == 0
	}
	mayBeLong := q.Long || q.Spec.FuelLimit > longFuel && !r.box.Loaded([32]byte(q.Spec.Module))
	if hasBudget() && (q.Interrupted || !mayBeLong && !r.isOccupied()) {
		return a, false
	}
	need := r.memoryNeed(ctx, q.Spec)
	if need > 0 && q.Interrupted { // It must run to its end, and at this priority it could keep a dispute waiting without limit.
		return a, false
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	release, ok := r.memory.tryAcquire(need, stop)
	if !ok {
		return a, false
	}
	defer release()
	core := r.idle.take(hasBudget() || q.Interrupted)
	if core == nil {
		return a, false
	}
	box := r.sandboxFor(q, core)
	var watch sync.WaitGroup
	began := time.Now()
	before := box.TimeUsed()
	watch.Go(func() {
		for !q.Interrupted && ctxtime.Sleep(running, starvedPoll) == nil {
			used := box.TimeRunning() + box.TimeUsed() - before
			if time.Since(began) > starvedAfter+starvedFactor*used && hasBudget() {
				stop()
			}
		}
	})
	a, _ = r.runSample(running, wanted, box, q, r.longRun(q.Spec), func(time.Duration) time.Duration { return 0 })
	a.Interrupted = a.Ruling == nil && running.Err() != nil
	stop()
	watch.Wait()
	r.idle.release(core, a.Interrupted || a.Delayed > starvedFactor*a.Used)
	return a, true
}

func (r *Referee) isOccupied() bool {
	if !r.sandboxMu.TryLock() {
		return true
	}
	r.sandboxMu.Unlock()
	return false
}
