package referee

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// cpuBudget is a token bucket of CPU time that holds at most perMinute and refills at that rate,
// measured by the monotonic clock. A run may overdraw it; the next run then waits until the debt is
// repaid.
type cpuBudget struct {
	perMinute func() time.Duration // follows the policy
	// rest is the budget of samples, which also pays for all that this one pays for. Samples thus get
	// only the time that is left, and their debts delay no other run. It is nil in that budget itself.
	rest *cpuBudget
	// reserved is the half of the budget that samples may use when the other runs leave less. This one pays for that too.
	reserved *cpuBudget

	mu   sync.Mutex
	used time.Duration // the time that the bucket lacks; guarded by mu
	at   time.Time     // when used was last updated; guarded by mu
}

const never = time.Duration(math.MaxInt64)

func newCPUBudget(perMinute func() time.Duration) *cpuBudget {
	half := func() time.Duration { return perMinute() / 2 }
	return &cpuBudget{perMinute: perMinute, rest: &cpuBudget{perMinute: perMinute}, reserved: &cpuBudget{perMinute: half}}
}

// forSample returns the time until a sample with the given recent use may run, and the function that pays for its run.
func (b *cpuBudget) forSample(used time.Duration) (wait time.Duration, spend func(time.Duration)) {
	payer := b.rest
	wait = b.rest.delay(time.Now(), b.rest.reserveFor(used))
	if reservedWait := b.reserved.delay(time.Now(), b.reserved.reserveFor(used)); reservedWait < wait {
		payer = b
		wait = reservedWait
		b.delay(time.Now(), 0) // A later refill for the time before this run would cancel the charge.
	}
	return wait, func(d time.Duration) {
		payer.spend(d)
		// A sample that has had the whole budget to itself must not owe the reserved half for all that time.
		b.reserved.spend(min(d, b.rest.debt()-b.reserved.debt()))
	}
}

func (b *cpuBudget) debt() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// reserveFor returns the part of the budget that a sample must leave, given its recent use. It grows
// with that use, so a refilling budget goes first to the sample that has had the least.
func (b *cpuBudget) reserveFor(used time.Duration) time.Duration {
	size := b.perMinute()
	return time.Duration(float64(size) * float64(used) / float64(used+size+1))
}

// delay returns how long it will take until more than reserve is available. For a bucket that never
// refills, it returns never.
func (b *cpuBudget) delay(now time.Time, reserve time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	size := b.perMinute()
	if !b.at.IsZero() {
		refill := float64(size) * now.Sub(b.at).Minutes()
		b.used -= time.Duration(min(refill, float64(b.used)))
	}
	b.at = now
	left := size - b.used
	switch {
	case left > reserve:
		return 0
	case size <= 0:
		return never
	}
	return time.Duration(min(float64(time.Millisecond+reserve-left)/float64(size)*float64(time.Minute), 1e18))
}

// await waits until more than reserve is available or ctx ends. It returns false immediately if the
// wait would exceed timeout.
func (b *cpuBudget) await(ctx context.Context, timeout, reserve time.Duration) bool {
	wait := b.delay(time.Now(), reserve)
	if wait > timeout {
		return false
	}
	_ = ctxtime.Sleep(ctx, wait) // if ctx has ended, the run itself fails
	return true
}

func (b *cpuBudget) spend(d time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used += d
	if b.rest != nil {
		b.rest.delay(time.Now(), 0) // A later refill for the time before this run would cancel the charge.
		b.rest.spend(d)
	}
}

// meter returns a function that spends the time that box has used since this call.
func (b *cpuBudget) meter(box *sandbox.Sandbox) (charge func()) {
	before := box.TimeUsed()
	return func() { b.spend(box.TimeUsed() - before) }
}
