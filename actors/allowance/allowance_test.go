package allowance

import (
	"fmt"
	"math/rand/v2"
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// simulateDishonestWorkers runs jobs for which all workers return the same wrong result whenever
// shouldLie returns true. The workers know everything except the draw.
func simulateDishonestWorkers(seed uint64, jobs int, maxWrong uint32, p *eventv1.AllowancePolicy, shouldLie func(job int, a *Account) bool) (wrong, checks int) {
	rng := rand.New(rand.NewPCG(seed, 1))
	a := Promise(maxWrong, p, 1, 1)[1]
	for i := range jobs {
		lie := shouldLie(i, &a)
		check, price, _ := Check(&eventv1.Draw{Number: rng.Uint64(), Balance: a.Balance, Caution: Caution(p)}, 1)
		switch {
		case check:
			checks++
			a.Pay(price)
			if !lie {
				a.Earn(price)
			}
		case lie:
			wrong++
		}
		a.Earn(a.Rate)
	}
	return wrong, checks
}

// TestWrongResultsStayWithinBudget checks the bound when every worker is dishonest, either always
// or only when that is most profitable.
func TestWrongResultsStayWithinBudget(t *testing.T) {
	const jobs, seeds, maxWrong = 100_000, 10, 1000
	p := &eventv1.AllowancePolicy{Span: jobs}
	for name, wants := range map[string]func(int, *Account) bool{
		"always":          func(int, *Account) bool { return true },
		"when it is full": func(_ int, a *Account) bool { return a.Balance == a.Cap },
		"when half full":  func(_ int, a *Account) bool { return 2*a.Balance >= a.Cap },
		"at the end":      func(i int, _ *Account) bool { return i > jobs*9/10 },
	} {
		sum := 0
		for seed := range uint64(seeds) {
			wrong, _ := simulateDishonestWorkers(seed, jobs, maxWrong, p, wants)
			sum += wrong
		}
		// 15% is three standard deviations
		if mean := sum / seeds; mean > jobs*maxWrong/1_000_000*115/100 || mean == 0 {
			t.Errorf("%s: %d of %d results are wrong, want at least 1 and at most about %d", name, mean, jobs, jobs*maxWrong/1_000_000)
		}
	}
	if _, checks := simulateDishonestWorkers(1, 1_000_000, maxWrong, nil, func(int, *Account) bool { return false }); checks > 8_000 {
		t.Errorf("%d of a million honest verdicts were checked, want at most 8000", checks)
	}
}

func TestCheck(t *testing.T) {
	full := Promise(1000, nil, 1, 1)
	if full[0].Balance != 18*Wrong || full[1].Balance != 364*Wrong || full[2] != full[0] {
		t.Errorf("accounts for 1000 wrong results per million = %+v", full)
	}
	if half := Promise(1000, nil, 128, 256); half[1].Cap != full[1].Cap/2 || half[1].Rate != full[1].Rate {
		t.Errorf("accounts for half of the shards = %+v", half)
	}
	for name, c := range map[string]struct {
		draw  *eventv1.Draw
		value int64
		check bool
		price int64
		often uint32
	}{
		"no draw":          {nil, 1, true, 0, 1_000_000},
		"nothing left":     {&eventv1.Draw{Number: 1 << 63}, 1, true, 0, 1_000_000},
		"in debt":          {&eventv1.Draw{Number: 1 << 63, Balance: -5, Caution: 2}, 1, true, 0, 1_000_000},
		"drawn":            {&eventv1.Draw{Number: 0, Balance: 18 * Wrong, Caution: 2}, 1, true, 9 * Wrong, 100_000},
		"just not drawn":   {&eventv1.Draw{Number: 1<<64/10 + 1, Balance: 18 * Wrong, Caution: 2}, 1, false, 0, 100_000},
		"just drawn":       {&eventv1.Draw{Number: 1<<64/10 - 1, Balance: 18 * Wrong, Caution: 2}, 1, true, 9 * Wrong, 100_000},
		"worth a hundred":  {&eventv1.Draw{Number: 1 << 62, Balance: 18 * Wrong, Caution: 2}, 100, true, 9 * Wrong, 917_431},
		"the largest sums": {&eventv1.Draw{Number: 1<<64 - 1, Balance: 1 << 62, Caution: MaxCaution}, MaxValue, false, 0, 3},
	} {
		check, price, often := Check(c.draw, c.value)
		if check != c.check || price != c.price || often != c.often {
			t.Errorf("%s: %v at %d, %d in a million; want %v at %d, %d", name, check, price, often, c.check, c.price, c.often)
		}
	}
}

func TestDrawsDifferByKeyAndRound(t *testing.T) {
	seen := map[string]string{}
	for _, secret := range []string{"a", "b"} {
		for _, node := range []string{"one", "two"} {
			for opening := range uint32(3) {
				k := KeyOf([]byte(secret), node, opening)
				for round := range uint32(2) {
					label := fmt.Sprint(secret, node, opening, round)
					n := fmt.Sprint(k.Number("job", round)) // prints both numbers
					if seen[n] != "" {
						t.Errorf("%s has the same draw as %s", label, seen[n])
					}
					seen[n] = label
				}
			}
		}
	}
}

func TestOften(t *testing.T) {
	for rate, want := range map[uint32]string{
		0: "one in 1000000", 1: "one in 1000000", 50_000: "one in 20", 333_333: "one in 3", 500_000: "one in 2", 980_100: "98 in 100",
		1_000_000: "100 in 100",
	} {
		if got := Often(rate); got != want {
			t.Errorf("%d: %q, want %q", rate, got, want)
		}
	}
}
