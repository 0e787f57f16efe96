package shader

import (
	"math"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
	"github.com/shardy-network/orchestrator/actors/network/plan"
)

// value is what a buffer of the plan holds. It becomes a function of the kernel that gives its numbers one by one, or is computed by a
// pass and kept in memory: then the function reads there.
type value struct {
	name  string
	size  int // numbers of a sample
	order int // the step that writes it last
	node  *onnx.Node
	steps []*plan.Step // that write to it
	form
	ready bool // it has been read: nobody writes any more

	body        func() string // the body of its function, for the number i of sample n
	sources     []*value      // that it calls
	byteFormula *formula      // nil: it is not made of few bytes alone
	product     *product      // it has a pass of its own
	input       bool
	from        int // of what it is a copy: the first number

	uses   int
	reread bool // its numbers are looked at more than once
	called bool
	storage
}

// form is how numbers are represented: as bytes, if all are whole ones from low on to low + 255, or as the bits of float32.
type form struct {
	bytes bool
	low   int
}

// place is where a value is kept, for all samples one after the other.
type storage struct {
	stored      bool
	inner       int // bytes and sums lie in rows of so many; 0: as they are counted
	words       int // of a sample
	binding, at int
	first, last int // passes: the one that writes it, and the last one that reads it
}

func (v *value) kind() string {
	if v.bytes {
		return "i32"
	}
	return "u32"
}

// pitch is how many words a row has.
func (v *value) pitch() int {
	if v.bytes {
		return (v.inner + 3) / 4
	}
	return (v.inner + 3) &^ 3 // sums of a product
}

// formula is a number that depends on one byte or two, at the same place of other values.
type formula struct {
	inputs  []*value
	compute func(in []int) float32
}

// operand is what a step reads: constants or a value, and which of them for the number i of the result.
type operand struct {
	*value
	constants []float32
	index     string
	reach     int // constants that are looked at
}

func (o operand) scalar() (x float32, ok bool) {
	if o.constants == nil || o.index != "0" {
		return 0, false
	}
	return o.constants[0], true
}

// formula is nil if the operand depends on more than a few bytes at the place i.
func (o operand) formula(size int) *formula {
	if x, ok := o.scalar(); ok {
		return &formula{nil, func([]int) float32 { return x }}
	}
	if o.value == nil || o.index != "i" || o.size != size {
		return nil
	}
	if o.byteFormula != nil && (!o.bytes || len(o.byteFormula.inputs) < 2) {
		return o.byteFormula
	}
	if o.bytes {
		return &formula{[]*value{o.value}, func(in []int) float32 { return float32(in[0]) }}
	}
	return nil
}

// with computes something of two formulas. It is nil if that needs more than two bytes.
func (f *formula) with(g *formula, do func(x, y float32) float32) *formula {
	if f == nil || g == nil {
		return nil
	}
	all := append([]*value{}, f.inputs...)
	where := make([]int, len(g.inputs)) // g's bytes among all
	for i, v := range g.inputs {
		at := -1
		for j, u := range all {
			if u == v {
				at = j
			}
		}
		if at < 0 {
			at = len(all)
			all = append(all, v)
		}
		where[i] = at
	}
	if len(all) > 2 {
		return nil
	}
	return &formula{all, func(in []int) float32 {
		var other [2]int
		for i, at := range where {
			other[i] = in[at]
		}
		return do(f.compute(in[:len(f.inputs)]), g.compute(other[:len(where)]))
	}}
}

// table has what a formula gives for every byte, or for every pair, the second one changing first.
func (f *formula) table() (all []float32) {
	if len(f.inputs) == 0 {
		return []float32{f.compute(nil)}
	}
	for a := range 256 {
		a += f.inputs[0].low
		if len(f.inputs) == 1 {
			all = append(all, f.compute([]int{a}))
			continue
		}
		for b := range 256 {
			all = append(all, f.compute([]int{a, b + f.inputs[1].low}))
		}
	}
	return all
}

// asBytes tells whether numbers are whole ones from low on to low + 255. What is below zero and rounds to it is none: it has a sign.
func asBytes(numbers []float32, low int) bool {
	for _, x := range numbers {
		if x != float32(math.Trunc(float64(x))) || x < float32(low) || x > float32(low+255) || x == 0 && math.Signbit(float64(x)) {
			return false
		}
	}
	return true
}
