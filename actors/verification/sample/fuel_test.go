package sample

import (
	"math"
	"math/rand/v2"
	"testing"
)

// A fuelRun passes claims through a history, with a referee that answers at once.
type fuelRun struct {
	history      FuelHistory
	random       *rand.Rand
	checks       int
	actual, paid float64
}

func newFuelRun(seed uint64) *fuelRun { return &fuelRun{random: rand.New(rand.NewPCG(seed, 0))} }

func (r *fuelRun) claim(claimed, actual uint64) {
	r.actual += float64(actual)
	checked := claimed >= r.history.Threshold(r.random.Uint64())
	if checked {
		r.checks++
	}
	if checked && claimed > actual {
		r.history = r.history.Refute(actual)
		return
	}
	r.history = r.history.Accept(claimed, checked)
	r.paid += float64(claimed)
}

const usualFuel = 1_000_000

func TestHonestClaimsNeedFewChecks(t *testing.T) {
	for name, c := range map[string]struct {
		fuel      func(*rand.Rand) float64
		maxChecks int
	}{
		"alike":       {fuel: func(r *rand.Rand) float64 { return 1 + r.Float64()/2 }, maxChecks: 1},
		"exponential": {fuel: (*rand.Rand).ExpFloat64, maxChecks: 30},
		"log-normal":  {fuel: func(r *rand.Rand) float64 { return math.Exp(2 * r.NormFloat64()) }, maxChecks: 90},
	} {
		for seed := range uint64(10) {
			r := newFuelRun(seed)
			for range 100_000 {
				fuel := uint64(c.fuel(r.random)*usualFuel) + 1
				r.claim(fuel, fuel)
			}
			if r.checks > c.maxChecks {
				t.Errorf("%s, seed %d: %d checks, want at most %d", name, seed, r.checks, c.maxChecks)
			}
		}
	}
}

// The liars have a new key for every claim, and 5% of the chunks, which a small sample may miss.
func TestInventedFuelAddsLittle(t *testing.T) {
	const chunks, lies, seeds = 10_000, 500, 50
	claims := map[string]func(FuelHistory) uint64{
		"the limit":          func(FuelHistory) uint64 { return 1000 * usualFuel },
		"never checked":      func(h FuelHistory) uint64 { return h.Threshold(0) - 1 },
		"rarely checked":     func(h FuelHistory) uint64 { return h.Threshold(math.MaxUint64 / 100) },
		"checked one in two": func(h FuelHistory) uint64 { return h.Threshold(math.MaxUint64 / 2) },
	}
	times := map[string]func(chunk int) bool{
		"first":  func(n int) bool { return n < lies },
		"last":   func(n int) bool { return n >= chunks-lies },
		"spread": func(n int) bool { return n%(chunks/lies) == 0 },
	}
	for how, claim := range claims {
		for when, isLie := range times {
			ratio := 0.0
			for seed := range uint64(seeds) {
				r := newFuelRun(seed)
				for n := range chunks {
					claimed := uint64(usualFuel)
					if isLie(n) {
						claimed = max(claimed, claim(r.history))
					}
					r.claim(claimed, usualFuel)
				}
				ratio += r.paid / r.actual / seeds
			}
			if ratio > 1.2 {
				t.Errorf("%s, %s: the stage is charged %.2f times its fuel", how, when, ratio)
			}
		}
	}
}

func TestOneLongChunkDoesNotExcuseOtherClaims(t *testing.T) {
	r := newFuelRun(1)
	for range 1000 {
		r.claim(usualFuel, usualFuel)
	}
	r.claim(1000*usualFuel, 1000*usualFuel)
	r.claim(1000*usualFuel, usualFuel)
	if r.paid > r.actual {
		t.Errorf("paid %g for %g", r.paid, r.actual)
	}
}
