package shader

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/network/plan"
)

// axis is one along which a step walks: so many numbers, and how far the next one is, there where it writes and where it reads.
type axis struct{ n, out, in int }

// axesOf reads them from a step, and makes one of neighbours that are walked as one.
func axesOf(n, out, in []plan.Arg) (all []axis) {
	for i := range n {
		if n[i].N != 1 {
			all = append(all, axis{n[i].N, out[i].N, in[i].N})
		}
	}
	slices.SortStableFunc(all, func(a, b axis) int { return b.out - a.out })
	for i := len(all) - 1; i > 0; i-- {
		if far, near := all[i-1], all[i]; far.out == near.out*near.n && far.in == near.in*near.n {
			all[i-1] = axis{far.n * near.n, near.out, near.in}
			all = slices.Delete(all, i, i+1)
		}
	}
	return all
}

// walked is the place that is read for the one that is written, which is the name of a variable. The text is i where both are the same.
func indexExpression(i string, axes []axis, from int) string {
	var terms []string
	for k, a := range axes {
		if a.in == 0 {
			continue
		}
		t := i
		if k > 0 {
			t += fmt.Sprintf(" %% %d", axes[k-1].out)
		}
		if a.out > 1 {
			t += fmt.Sprintf(" / %d", a.out)
		}
		if a.in != 1 {
			t += fmt.Sprintf(" * %du", uint32(a.in)) // below zero, it wraps around
		}
		terms = append(terms, t)
	}
	if from != 0 || len(terms) == 0 {
		terms = append(terms, strconv.Itoa(from))
	}
	return strings.Join(terms, " + ")
}

// reach is how many numbers are looked at, from the first on.
func reach(axes []axis) int {
	n := 1
	for _, a := range axes {
		n += (a.n - 1) * max(a.in, 0)
	}
	return n
}

// contiguous are the distances between numbers that are written one after the other.
func contiguous(n []plan.Arg) []plan.Arg {
	out, all := make([]plan.Arg, len(n)), 1
	for i := len(n) - 1; i >= 0; i-- {
		out[i].N = all
		all *= n[i].N
	}
	return out
}
