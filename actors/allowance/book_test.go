package allowance

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestRestoredBookNeverExceedsOriginal checks that a Book restored from persisted balances has no
// more budget than the original, whichever checks were pending. After a final flush it has exactly
// the same budget.
func TestRestoredBookNeverExceedsOriginal(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		full := func(of Name) Accounts { return Promise(of.MaxWrong, &eventv1.AllowancePolicy{Span: 1000}, 1, 1) }
		names := []Name{{"a", 100_000}, {"a", 10_000}, {"b", 100_000}}
		b := NewBook(full)
		var kept State
		open := map[string]Name{}
		note := func(end bool) {
			if changed := b.Changed(end); len(changed) > 0 {
				kept = kept.withAccounts(changed)
			}
		}
		for i := range rapid.IntRange(1, 60).Draw(t, "steps") {
			of, backing := rapid.SampledFrom(names).Draw(t, "name"), eventv1.Backing(rapid.IntRange(0, 2).Draw(t, "backing"))
			switch job := fmt.Sprint(i); rapid.IntRange(0, 3).Draw(t, "step") {
			case 0:
				b.Hold(job, of, max(b.Balance(of, backing), 0)/2, backing)
				open[job] = of
			case 1:
				b.Earn(of, 1, backing)
			case 2:
				if jobs := slices.Sorted(maps.Keys(open)); len(jobs) > 0 {
					job = rapid.SampledFrom(jobs).Draw(t, "job")
					delete(open, job)
					found := !rapid.Bool().Draw(t, "confirmed")
					if b.Release(job, !found); found {
						note(false)
					}
				}
			case 3:
				b.Refit(full)
				note(false)
			}
		}
		end := rapid.Bool().Draw(t, "end")
		if end {
			note(true)
		}
		again := NewBook(full)
		again.Restore(kept.Accounts)
		for _, of := range names {
			was, now := b.entry(of).settledBalances(), again.entry(of).settledBalances()
			if now[0] > was[0] || now[1] > was[1] || now[2] > was[2] || end && now != was {
				t.Fatalf("%v: balances were %v, but %v after restoring", of, was, now)
			}
		}
	})
}

func TestTooManyAccounts(t *testing.T) {
	b := NewBook(func(of Name) Accounts { return Promise(of.MaxWrong, nil, 1, 1) })
	for i := range MaxAccounts {
		b.Hold(fmt.Sprint(i), Name{Tenant: fmt.Sprint(i), MaxWrong: 5}, 1, 0)
	}
	if got := b.Balance(Name{Tenant: "one more", MaxWrong: 5}, 0); got != 0 {
		t.Errorf("balance of an account beyond the limit = %d, want 0", got)
	}
	b.Release("7", true)
	if got := b.Balance(Name{Tenant: "one more", MaxWrong: 5}, 0); got == 0 {
		t.Error("a full account was not dropped to free capacity")
	}
}
