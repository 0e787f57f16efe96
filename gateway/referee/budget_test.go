package referee

import (
	"testing"
	"time"
)

func TestCPUBudget(t *testing.T) {
	now := time.Now()
	b := newCPUBudget(constant(15 * time.Second))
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
	if got := newCPUBudget(constant(0)).delay(now, 0); got < 24*time.Hour {
		t.Errorf("with a zero budget, delay = %v", got)
	}
}

func constant(d time.Duration) func() time.Duration {
	return func() time.Duration { return d }
}

func TestBudgetFollowsThePolicy(t *testing.T) {
	size := time.Second
	b := newCPUBudget(func() time.Duration { return size })
	now := time.Now()
	b.spend(2 * time.Second)
	before := b.delay(now, 0)
	size = time.Minute
	if after := b.delay(now, 0); before < time.Minute || after != 0 {
		t.Errorf("the delay is %v before the budget is raised, and %v afterwards", before, after)
	}
}
