package shader

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// axis is one axis of a step's iteration: its size, and its strides in the output and in the input.
type axis struct{ n, out, in int }

// axesOf returns the axes of a step, outermost first, merging adjacent axes that are contiguous in
// both input and output.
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

// indexExpression returns the WGSL for the input index that corresponds to the output index in the
// variable named i. If the two are the same, the result is exactly i.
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
			t += fmt.Sprintf(" * %du", uint32(a.in)) // a negative stride works by wrapping around
		}
		terms = append(terms, t)
	}
	if from != 0 || len(terms) == 0 {
		terms = append(terms, strconv.Itoa(from))
	}
	return strings.Join(terms, " + ")
}

// reach returns the number of input elements from the first one to the furthest one that the step
// reads.
func reach(axes []axis) int {
	n := 1
	for _, a := range axes {
		n += (a.n - 1) * max(a.in, 0)
	}
	return n
}

// contiguous returns the row-major strides for axes of sizes n.
func contiguous(n []plan.Arg) []plan.Arg {
	out, all := make([]plan.Arg, len(n)), 1
	for i := len(n) - 1; i >= 0; i-- {
		out[i].N = all
		all *= n[i].N
	}
	return out
}
