package referee

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors/policy"
)

func TestCPUBudget(t *testing.T) {
	now := time.Now()
	b := newCPUBudget(15 * time.Second)
	wait := func(after, least, most time.Duration) {
		t.Helper()
		now = now.Add(after)
		if got := b.delay(now, 0); got < least || got > most {
			t.Errorf("delay = %v, want %v to %v", got, least, most)
		}
	}
	wait(0, 0, 0)
	b.spend(14 * time.Second)
	wait(0, 0, 0)
	b.spend(6 * time.Second) // overdraws by 5 s, which takes 20 s to refill
	wait(0, 20*time.Second, 21*time.Second)
	wait(15*time.Second, 5*time.Second, 6*time.Second)
	wait(6*time.Second, 0, 0)
	wait(time.Hour, 0, 0)
	b.spend(16 * time.Second) // an idle hour accumulates only one minute's budget
	wait(0, 4*time.Second, 5*time.Second)
	if got := newCPUBudget(0).delay(now, 0); got < 24*time.Hour {
		t.Errorf("with a zero budget, delay = %v", got)
	}
}

// A dispute about a chunk of ten minutes is decided, and leaves time for the short disputes after it.
func TestLongRunDoesNotStarveShortOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{CPUPerMinute: 15 * time.Second, Policy: policy.Default})
		if got := r.runTimeout(true); got != 0 {
			t.Errorf("a check may take %v, want the sandbox's default", got)
		}
		if got := r.runTimeout(false); got != time.Hour {
			t.Errorf("a dispute may take %v, want as long as a worker", got)
		}
		r.budget.delay(time.Now(), 0)
		time.Sleep(10 * time.Minute)
		r.charge(10 * time.Minute)
		if !r.budget.await(t.Context(), budgetTimeout, 0) {
			t.Error("a short dispute is refused after a long one")
		}
		if got := r.runTimeout(false); got != 0 {
			t.Errorf("the next dispute may take %v, although the first is not paid for", got)
		}
		time.Sleep(30 * time.Minute)
		if got := r.runTimeout(false); got != time.Hour {
			t.Errorf("after 40 minutes at a quarter of the time, a dispute may take %v", got)
		}
	})
}
