package referee

import (
	"testing"
	"time"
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
