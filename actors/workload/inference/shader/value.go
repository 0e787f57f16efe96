package shader

import (
	"math"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// value represents the contents of one buffer of the plan. It becomes a WGSL function that returns
// one element. The function either computes the element, or reads it from memory if the value is
// stored by a pass.
type value struct {
	name  string
	size  int // elements per sample
	order int // index of the last step that writes it
	node  *onnx.Node
	steps []*plan.Step // steps that write it
	form
	ready bool // resolve has translated the value, or it is an input

	body        func() string // generates the body of the function for element i of sample n
	sources     []*value      // values that it reads
	byteFormula *formula      // the value as a function of at most two quantised bytes, or nil if it is not one
	product     *product      // not nil if it is a product, which has its own pass
	input       bool
	from        int // for an entry of writer.copiesForProducts, the index of its first element in the source

	uses   int
	reread bool // its elements are read more than once
	called bool
	storage
}

// form is the representation of a value's elements. If bytes is set, they are integers from low to
// low+255. Otherwise they are float32 bits.
type form struct {
	bytes bool
	low   int
}

// storage describes where a value is kept in GPU memory, if it is stored there. The samples of a
// batch are contiguous: sample n starts at word at + n*words of the binding.
type storage struct {
	stored      bool
	inner       int // elements per row, if each row is padded as pitch describes; otherwise 0
	words       int // words per sample
	binding, at int
	first, last int // the pass that writes it and the last pass that reads it
}

func (v *value) kind() string {
	if v.bytes {
		return "i32"
	}
	return "u32"
}

// pitch returns the number of words per row.
func (v *value) pitch() int {
	if v.bytes {
		return (v.inner + 3) / 4
	}
	// The only other values with padded rows are the results of a product. Each element takes a
	// word, and a row is padded to a multiple of four.
	return (v.inner + 3) &^ 3
}

// formula computes an element from at most two bytes, which are at the same index in other values.
// It can therefore be tabulated.
type formula struct {
	inputs  []*value
	compute func(in []int) float32
}

// operand is an input of a step, either constants or a value. Its index is the WGSL for the input
// element that corresponds to output element i.
type operand struct {
	*value
	constants []float32
	index     string
	reach     int // number of constants that the step can read
}

func (o operand) scalar() (x float32, ok bool) {
	if o.constants == nil || o.index != "0" {
		return 0, false
	}
	return o.constants[0], true
}

// formula returns the operand as a formula, or nil if it is not a scalar constant or a function of
// bytes at index i.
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

// with returns the formula do(f, g), or nil if it would depend on more than two bytes.
func (f *formula) with(g *formula, do func(x, y float32) float32) *formula {
	if f == nil || g == nil {
		return nil
	}
	all := append([]*value{}, f.inputs...)
	where := make([]int, len(g.inputs)) // index in all of each of g's inputs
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

// table returns the formula's result for every byte or pair of bytes. The second byte varies
// fastest.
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

// asBytes reports whether all numbers are integers from low to low+255. Negative zero does not
// qualify, because a byte cannot represent its sign.
func asBytes(numbers []float32, low int) bool {
	for _, x := range numbers {
		if x != float32(math.Trunc(float64(x))) || x < float32(low) || x > float32(low+255) || x == 0 && math.Signbit(float64(x)) {
			return false
		}
	}
	return true
}
