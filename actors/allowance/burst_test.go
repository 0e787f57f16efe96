package allowance

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// decideBurst decides the given number of jobs before the referee starts to check the first one. It
// returns the number of verdicts that were accepted unchecked.
func decideBurst(draws *rand.Rand, b *Book, jobs int, lies bool) (accepted int) {
	type check struct {
		job  string
		draw *eventv1.Draw
	}
	var queue []check
	of := Name{"a tenant", 100_000}
	const backing = eventv1.Backing_BACKING_KNOWN
	for i := range jobs {
		d := &eventv1.Draw{Number: draws.Uint64(), Caution: 2, Balance: b.Balance(of, backing)}
		drawn, price, _ := Check(d, 1)
		if !drawn {
			accepted++
			continue
		}
		queue = append(queue, check{fmt.Sprint(i), d})
		b.Hold(fmt.Sprint(i), of, price, backing)
	}
	for _, c := range queue {
		if _, wanted := b.Turn(c.job, c.draw, 1); !wanted {
			accepted++
			continue
		}
		b.Release(c.job, !lies)
	}
	return accepted
}

// TestBudgetHoldsForBurstOfVerdicts checks that the bound holds for wrong results that arrive
// together, and that a burst of honest results causes no extra checks.
func TestBudgetHoldsForBurstOfVerdicts(t *testing.T) {
	soaktest.SkipShort(t)
	const jobs, rounds = 2000, 200
	draws := rand.New(rand.NewPCG(1, 2))
	full := func(of Name) Accounts { return Promise(of.MaxWrong, &eventv1.AllowancePolicy{Span: 10_000}, 1, 1) }
	allowed := int(full(Name{"", 100_000})[eventv1.Backing_BACKING_KNOWN].Cap / Wrong)
	wrong, unchecked := 0, 0
	for range rounds {
		wrong += decideBurst(draws, NewBook(full), jobs, true)
		unchecked += decideBurst(draws, NewBook(full), jobs, false)
	}
	if mean := wrong / rounds; mean > allowed*21/20 || mean < allowed/2 {
		t.Errorf("%d of %d wrong results were accepted; the budget is %d", mean, jobs, allowed)
	}
	if mean := unchecked / rounds; mean < jobs*98/100 {
		t.Errorf("%d of %d honest results were accepted unchecked, want at least 98%%", mean, jobs)
	}
}
