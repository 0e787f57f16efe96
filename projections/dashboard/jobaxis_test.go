package dashboard

import (
	"testing"

	"pgregory.net/rapid"
)

// The axis is monotonic, every position lies on it, and no labels overlap.
func TestAxisKeepsTheOrderOfTime(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		us := rapid.Int64Range(0, 1<<50)
		busy := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) interval {
			return interval{us.Draw(t, "from"), us.Draw(t, "to")}
		}), 0, 12).Draw(t, "busy")
		a := newAxis(busy)
		times := rapid.SliceOfN(us, 2, 20).Draw(t, "times")
		for _, x := range times {
			for _, y := range times {
				if x < y && a.at(x) > a.at(y) {
					t.Fatalf("%d at %v, %d at %v", x, a.at(x), y, a.at(y))
				}
			}
			if p := a.at(x); p < 0 || p > 100 {
				t.Fatalf("%d lies at %v", x, p)
			}
		}
		last := -tickLabelWidth
		for _, k := range a.ticks() {
			if k.At < 0 || k.At > 100 || k.At-last < tickLabelWidth {
				t.Fatalf("tick %v after %v", k, last)
			}
			last = k.At
		}
	})
}

// Two attempts of 100 ms that are two days apart both stay wide enough to see.
func TestAxisCollapsesLongGaps(t *testing.T) {
	t.Parallel()
	const ms, day = 1000, 24 * 3600 * 1e6
	a := newAxis([]interval{{0, 100 * ms}, {2 * day, 2*day + 100*ms}})
	for _, b := range []interval{{0, 100 * ms}, {2 * day, 2*day + 100*ms}} {
		if width := a.at(b.toUs) - a.at(b.fromUs); width < 40 {
			t.Errorf("%v is %v wide", b, width)
		}
	}
	broken := false
	for _, k := range a.ticks() {
		broken = broken || k.Break && k.Text == "1 d 23 h"
	}
	if !broken {
		t.Errorf("no break in %v", a.ticks())
	}
}

// A gap about as long as the activity around it is not collapsed.
func TestAxisDrawsShortGapsToScale(t *testing.T) {
	t.Parallel()
	a := newAxis([]interval{{0, 10_000}, {20_000, 40_000}})
	if got := a.at(20_000); got != 50 {
		t.Errorf("the middle lies at %v", got)
	}
}
