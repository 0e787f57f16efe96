package plan

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// buffer is a region of the working memory that steps write and read.
type buffer struct {
	size        int
	first, last int  // live range; see liveRanges
	at          int  // offset assigned by allocateBuffers
	persistent  bool // the contents are kept for the next sample, so no other buffer may share the space
	producer    *step
	heap        int  // if not 0, the buffer describes a variable value of at most about this many words
	shared      bool // the current contents may have other readers, so nothing may be fused into the producer
}

// value is a tensor of the network, represented as a strided view of a buffer or of a constant.
// Transposed, sliced and broadcast values are views too, so most operators that only rearrange
// elements cost nothing.
type value struct {
	kind    onnx.Type
	dims    []int
	strides []int // in elements, for each axis; 0 for a broadcast axis
	offset  int
	in      *buffer
	floats  []float32    // data of a floating-point constant
	ints    []int64      // data of an integer, boolean or string constant
	doubles []float64    // data of a float64 constant
	stored  *storedArray // data of a constant that is not decoded; see stored.go
	// encoding is the form of the elements in the buffer. It is either EncodingOf(kind) or Float32.
	// Offsets and strides count elements, not words.
	encoding       Encoding
	keys           []string // see Port.Keys
	items          []*value // the tensors of a sequence; nil if the value is a tensor
	unknownStrings bool     // the value may contain UnknownString
	// largestSum is the largest possible magnitude of quantised sums, which are stored as float32.
	// It is 0 for other values.
	largestSum int64
}

func (v *value) constant() bool { return v.in == nil }

// isComputed reports whether v is present and not constant.
func (v *value) isComputed() bool { return v != nil && v.in != nil }

// isVariable reports whether v is present and has a shape that depends on the sample. Such a value
// has no dims or strides, and only general steps can read it.
func (v *value) isVariable() bool { return v.isComputed() && v.in.heap > 0 }

// isRounded reports whether v has integers that may exceed 2^24, and so were rounded when they were
// stored as float32. Only the operators in acceptsWideInts may read them.
func (v *value) isRounded() bool { return v.largestSum > maxExactInt }

// largestSize returns the number of elements of v, or an estimate of the most if v is variable.
func (v *value) largestSize() int {
	if v.isVariable() {
		return v.in.heap / v.encoding.words()
	}
	return size(v.dims)
}

// as returns v with another type, without converting its elements.
func (v *value) as(kind onnx.Type) *value {
	w := *v
	w.kind = kind
	return &w
}

func (v *value) rank() int { return len(v.dims) }

// maxSize limits the number of elements in a value. A larger one would not fit in a job's memory
// anyway.
const maxSize = 1 << 28

func size(dims []int) int {
	n := 1
	for _, d := range dims {
		if d < 0 || d > 0 && n > maxSize/d {
			fail("shape %v is too large or has a negative size", dims)
		}
		n *= d
	}
	return n
}

// rowMajor returns the strides of a contiguous row-major layout.
func rowMajor(dims []int) []int { return packed(dims, inOrder(len(dims))) }

func inOrder(rank int) []int {
	o := make([]int, rank)
	for i := range o {
		o[i] = i
	}
	return o
}

// channelsLast returns the axis order that convolutions need, with the channels (axis 1) innermost.
func channelsLast(rank int) []int {
	if rank < 3 {
		return inOrder(rank)
	}
	return append(append([]int{0}, inOrder(rank)[2:]...), 1)
}

// packed returns the strides of a contiguous layout with the axes in the given order, outermost
// first.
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

// isContiguous reports whether v is stored without gaps, with its axes in the given order.
func (v *value) isContiguous(order []int) bool {
	for a, s := range packed(v.dims, order) {
		if v.dims[a] != 1 && v.strides[a] != s {
			return false
		}
	}
	return true
}

// order returns the order of v's axes in memory, outermost first, and reports whether v is stored
// without gaps or broadcasting.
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

// view returns a view of the same data with another shape and strides. The argument from is added
// to the offset of the first element.
func (v *value) view(dims, strides []int, from int) *value {
	w := *v
	w.dims, w.strides, w.offset = slices.Clone(dims), slices.Clone(strides), v.offset+from
	return &w
}

// broadcastTo returns a view of v that is repeated along the axes that it lacks or that have size
// 1.
func (v *value) broadcastTo(dims []int) *value {
	s := make([]int, len(dims))
	for i := range v.dims {
		if v.dims[i] != 1 {
			s[len(dims)-v.rank()+i] = v.strides[i]
		}
	}
	return v.view(dims, s, 0)
}

// broadcast returns the shape to which two shapes broadcast.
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
			fail("shapes %v and %v are incompatible", a, b)
		}
		if out[i] = x; x == 1 {
			out[i] = y
		}
	}
	return out
}

// walk calls f for every element in row-major order, with the element's index and its offset in
// memory.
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
	if v == nil {
		v = []int64{}
	}
	return &value{kind: onnx.Int64, dims: dims, strides: rowMajor(dims), ints: v}
}

func doubleConstant(v []float64, dims ...int) *value {
	return &value{kind: onnx.Float64, dims: dims, strides: rowMajor(dims), doubles: v}
}

func scalar(f float32) *value { return floatConstant([]float32{f}) }

// allFloats returns a constant's elements in row-major order. The result may alias the constant.
func (v *value) allFloats() []float32 {
	if v.floats != nil && v.offset == 0 && len(v.floats) == size(v.dims) && v.isContiguous(inOrder(v.rank())) {
		return v.floats
	}
	out := make([]float32, size(v.dims))
	v.walk(func(i, at int) {
		switch {
		case v.floats != nil:
			out[i] = v.floats[at]
		case v.stored != nil:
			out[i] = v.stored.float(at)
		case v.doubles != nil:
			out[i] = float32(v.doubles[at])
		case v.kind == onnx.Uint64:
			out[i] = float32(uint64(v.ints[at]))
		default:
			out[i] = float32(v.ints[at])
		}
	})
	return out
}

// allInts returns a constant's elements in row-major order, truncated to integers.
func (v *value) allInts() []int64 {
	out := make([]int64, size(v.dims))
	v.walk(func(i, at int) {
		if v.ints != nil {
			out[i] = v.ints[at]
		} else {
			out[i] = truncate(v.number(at), onnx.Int64)
		}
	})
	return out
}

// allDoubles returns a constant's elements in row-major order.
func (v *value) allDoubles() []float64 {
	out := make([]float64, size(v.dims))
	v.walk(func(i, at int) { out[i] = v.number(at) })
	return out
}

// number returns the element of a constant at the given offset, without rounding it to float32.
func (v *value) number(at int) float64 {
	switch {
	case v.floats != nil:
		return float64(v.floats[at])
	case v.stored != nil:
		return float64(v.stored.float(at))
	case v.doubles != nil:
		return v.doubles[at]
	case v.kind == onnx.Uint64:
		return float64(uint64(v.ints[at]))
	}
	return float64(v.ints[at])
}

// encoded returns a constant's elements in row-major order and in the encoding of its type, as
// words for the plan's weights.
func (v *value) encoded() []float32 {
	if EncodingOf(v.kind) == Float32 {
		return v.allFloats()
	}
	out := make([]float32, 2*size(v.dims))
	v.walk(func(i, at int) {
		n := math.Float64bits(v.number(at))
		if v.ints != nil {
			n = uint64(v.ints[at])
		}
		out[2*i], out[2*i+1] = math.Float32frombits(uint32(n)), math.Float32frombits(uint32(n>>32))
	})
	return out
}
