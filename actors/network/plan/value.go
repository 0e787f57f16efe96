package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
)

// buffer is a part of the work memory that steps write and read.
type buffer struct {
	size        int
	first, last int // steps between which it is alive
	at          int // where place put it
	producer    *step
	shared      bool // somebody else may look at the numbers as they are now
}

// value is what stands behind a name of the network: a view of a buffer, or of constants. Transposed, cut and repeated values
// are views too, so most of what only moves numbers costs nothing.
type value struct {
	kind    onnx.Type
	dims    []int
	strides []int // of the numbers in memory, for each axis; 0: the same number again
	offset  int
	in      *buffer
	floats  []float32 // of a constant, when its type is a floating one
	ints    []int64   // of a constant, else
	wide    bool      // whole numbers that may be beyond those that float32 has: rounded, which only a change to float32 may do
}

func (v *value) constant() bool { return v.in == nil }

func (v *value) rank() int { return len(v.dims) }

// maxSize is how many numbers a value may have: beyond it, one sample would not fit into a job's memory anyway.
const maxSize = 1 << 28

func size(dims []int) int {
	n := 1
	for _, d := range dims {
		if d < 0 || d > 0 && n > maxSize/d {
			fail("a shape of %v is too large", dims)
		}
		n *= d
	}
	return n
}

// rowMajor are the strides of axes that lie in memory as they are written, the last one closest.
func rowMajor(dims []int) []int { return packed(dims, inOrder(len(dims))) }

func inOrder(rank int) []int {
	o := make([]int, rank)
	for i := range o {
		o[i] = i
	}
	return o
}

// channelsLast is the order in which convolutions want their axes: the channels, axis 1, closest.
func channelsLast(rank int) []int {
	if rank < 3 {
		return inOrder(rank)
	}
	return append(append([]int{0}, inOrder(rank)[2:]...), 1)
}

// packed are the strides without gaps of axes in an order from far to near.
func packed(dims, order []int) []int {
	s, n := make([]int, len(dims)), 1
	for _, a := range slices.Backward(order) {
		s[a] = n
		n *= dims[a]
	}
	return s
}

func pick(x, order []int) []int {
	r := make([]int, len(order))
	for i, a := range order {
		r[i] = x[a]
	}
	return r
}

// liesIn tells whether the value fills its memory without gaps, its axes in this order.
func (v *value) isContiguous(order []int) bool {
	for a, s := range packed(v.dims, order) {
		if v.dims[a] != 1 && v.strides[a] != s {
			return false
		}
	}
	return true
}

// order is how the axes lie in memory from far to near. ok: there are no gaps and no repetitions.
func (v *value) order() (order []int, ok bool) {
	for _, o := range [][]int{inOrder(v.rank()), channelsLast(v.rank())} {
		if v.isContiguous(o) {
			return o, true
		}
	}
	order = inOrder(v.rank())
	slices.SortStableFunc(order, func(a, b int) int { return v.strides[b] - v.strides[a] })
	return order, v.isContiguous(order)
}

// view shows the same numbers under another shape.
func (v *value) view(dims, strides []int, from int) *value {
	w := *v
	w.dims, w.strides, w.offset = slices.Clone(dims), slices.Clone(strides), v.offset+from
	return &w
}

// stretched repeats a value along the axes that it lacks, or has one element of.
func (v *value) broadcastTo(dims []int) *value {
	s := make([]int, len(dims))
	for i := range v.dims {
		if v.dims[i] != 1 {
			s[len(dims)-v.rank()+i] = v.strides[i]
		}
	}
	return v.view(dims, s, 0)
}

// broadcast is the shape that two shapes have together.
func broadcast(a, b []int) []int {
	n := max(len(a), len(b))
	out := make([]int, n)
	at := func(d []int, i int) int {
		if i += len(d) - n; i >= 0 {
			return d[i]
		}
		return 1
	}
	for i := range n {
		x, y := at(a, i), at(b, i)
		if x != y && x != 1 && y != 1 {
			fail("shapes %v and %v do not fit", a, b)
		}
		if out[i] = x; x == 1 {
			out[i] = y
		}
	}
	return out
}

// walk calls f for every element in the written order with its place in memory.
func (v *value) walk(f func(i, at int)) {
	index, at := make([]int, v.rank()), v.offset
	for i := range size(v.dims) {
		f(i, at)
		for a := v.rank() - 1; a >= 0; a-- {
			index[a]++
			if at += v.strides[a]; index[a] < v.dims[a] {
				break
			}
			at -= v.strides[a] * v.dims[a]
			index[a] = 0
		}
	}
}

func floatConstant(v []float32, dims ...int) *value {
	return &value{kind: onnx.Float32, dims: dims, strides: rowMajor(dims), floats: v}
}

func intConstant(v []int64, dims ...int) *value {
	return &value{kind: onnx.Int64, dims: dims, strides: rowMajor(dims), ints: v}
}

func scalar(f float32) *value { return floatConstant([]float32{f}) }

// allFloats returns a constant's numbers in the written order.
func (v *value) allFloats() []float32 {
	if v.floats != nil && v.offset == 0 && len(v.floats) == size(v.dims) && v.isContiguous(inOrder(v.rank())) {
		return v.floats
	}
	out := make([]float32, size(v.dims))
	v.walk(func(i, at int) {
		if v.floats != nil {
			out[i] = v.floats[at]
		} else {
			out[i] = float32(v.ints[at])
		}
	})
	return out
}

// allInts does the same for whole numbers. Fractions are cut off.
func (v *value) allInts() []int64 {
	out := make([]int64, size(v.dims))
	v.walk(func(i, at int) {
		if v.floats != nil {
			out[i] = int64(v.floats[at])
		} else {
			out[i] = v.ints[at]
		}
	})
	return out
}
