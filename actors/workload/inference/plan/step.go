package plan

import (
	"cmp"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// Step codes, as in kernel.c.
const (
	stepConvolve = 1 + iota
	stepMultiply
	stepCopy
	stepCombine
	stepSoftmax
	stepReduce
	stepPool
	stepResample
	stepSelect
	stepGeneral
	stepIntegerProduct
	stepWinograd
	stepWiden
	_ // The interpreter writes the products of a language model itself.
	stepGenerate
)

// arg is an argument of a step: an integer, or an offset in a buffer or in the weights.
type arg struct {
	n      int
	in     *buffer
	weight bool
}

func word(n int) arg { return arg{n: n} }

func words(n ...int) []arg {
	w := make([]arg, len(n))
	for i, x := range n {
		w[i].n = x
	}
	return w
}

func bits(f float32) arg { return arg{n: int(int32(math.Float32bits(f)))} }

// activation is the function that a step applies to each element before storing it.
type activation struct {
	code int
	a, b float32
}

const actScaled = 256 // flag: scale and shift the function's result by the two words that follow a and b

// Activation codes, as in c/functions.h of package interpreter.
const (
	actNone = iota
	actClip
	actHardSwish
	actHardSigmoid
	actSigmoid
	actSwish
	actSqrt
	actExp
	actTanh
	actAbs
	actNegate
	actLeaky
	actReciprocal
	actFloor
	actCeil
	actRound
	actLog
	actErf
	actElu
	actSign
	actSoftplus
	actThreshold
	actNot
	actSin
	actCos
	actNaN
	actTrunc
	actBytes
	actWords
	actDividedSwish
)

// step is one operation of a plan, such as a convolution or a copy.
type step struct {
	code     int
	args     []arg
	act      int              // index in args of the activation's five words, or 0 if the step cannot have one
	weights  *foldableWeights // the step's own weights, if it is a convolution or a product with a constant matrix
	foldInto *foldableWeights // weights into which a following constant operation can be folded; usually the step's own
	tiling   *tiling          // set if the step is a convolution for which Winograd's algorithm is faster
	guarded  bool             // no stage may start here, because an earlier step may skip this one or widens its weights
	narrow   *narrowForm      // set if the step is a product whose weights can stay in a narrower type
	scratch  int              // words of the heap that a general step may use while it runs

	operations, work int64      // totals of all earlier steps
	node             *onnx.Node // node that the step belongs to, or nil for input preprocessing
}

// foldableWeights holds the weights of a convolution or matrix product. They are put into their
// final layout (packed) only after all nodes are lowered, because a scale or offset that follows
// the step can be folded into them.
type foldableWeights struct {
	scale, bias []float64 // per output channel
	pack        func(scale, bias []float64) (weights, biases []float32)
	panels      storedPanels // replaces pack if its constant is not nil

	convolution bool    // false for a matrix product, into which only one bias is folded
	largest     float64 // the largest magnitude among a convolution's weights, before scaling
	// matrix is the constant of a matrix product, on which pack depends besides its arguments.
	matrix *value

	weights weightBlock // the result of packing
	biases  []float32
}

// These are the indices in a product's arguments of the addresses of its weights and biases.
const (
	weightsArg = 1
	biasesArg  = 2
)

func (s *step) hasActivation() bool { return s.act > 0 && s.args[s.act].n != actNone }

// noShift is the only number whose addition changes no float32. Adding +0 would change -0.
var noShift = float32(math.Copysign(0, -1))

// addScaling makes the step multiply each result by a factor and then add a shift. It reports false
// if the step already has a scaling with which that cannot be combined exactly.
func (s *step) addScaling(by, shift float32) bool {
	a := s.args[s.act:]
	switch {
	case a[0].n&actScaled == 0:
		a[0].n |= actScaled
		a[3], a[4] = bits(by), bits(shift)
	case by == 1 && a[4] == bits(noShift):
		a[4] = bits(shift)
	default:
		return false
	}
	return true
}

func (s *step) activate(a activation) {
	copy(s.args[s.act:], []arg{word(a.code), bits(a.a), bits(a.b)})
}

// stepWork is the work of starting a step. It dominates in recurrent networks of small width.
const stepWork = 40

// emit appends a step. If to is not nil, the step is recorded as the producer of that buffer.
func (b *builder) emit(code int, to *buffer, args ...arg) *step {
	s := &step{code: code, args: args, operations: b.operations, work: b.work, node: b.node}
	b.steps, b.work = append(b.steps, s), b.work+stepWork
	if len(b.steps) > maxSteps {
		fail("the network needs more than %d steps", maxSteps)
	}
	if to != nil {
		to.producer = s
		b.work += int64(to.size)
	}
	return s
}

// withActivation appends the five words of an activation, initially none, to the step's arguments.
func (s *step) withActivation() *step {
	s.act = len(s.args)
	s.args = append(s.args, words(actNone, 0, 0, 0, 0)...)
	return s
}

func (s *step) setWeights(f *foldableWeights) { s.weights, s.foldInto = f, f }

const maxSteps = 200_000

// constantAt adds v to the weights, unless the same slice is already there, and returns its
// location.
func (b *builder) constantAt(v []float32) arg {
	return b.blockAt(weightBlock{numbers: v})
}

func (b *builder) blockAt(w weightBlock) arg {
	if w.words() == 0 {
		return arg{weight: true}
	}
	at, ok := b.placed[w.id()]
	if !ok {
		at = b.weights.add(w)
		b.placed[w.id()] = at
	}
	return arg{n: at, weight: true}
}

// weights lists the constants that are stored contiguously in an encoded plan. They are not copied
// into one slice before that, because they may take up most of the available memory.
type weights []weightBlock

// weightBlock is one constant and its offset, in elements, among the weights.
type weightBlock struct {
	at       int
	numbers  []float32
	deferred *deferredBlock // replaces numbers if it is not nil
}

func (w weightBlock) words() int {
	if w.deferred != nil {
		return w.deferred.words()
	}
	return len(w.numbers)
}

func (w weights) size() int {
	if len(w) == 0 {
		return 0
	}
	last := w[len(w)-1]
	return last.at + last.words()
}

func (w *weights) add(block weightBlock) (at int) {
	at = (w.size() + 3) &^ 3
	if block.words() >= 16 { // A vector that spans two cache lines is slow to load.
		at = align(at)
	}
	block.at = at
	*w = append(*w, block)
	return at
}

// operand returns the location of a value's first element. A constant's whole backing array is
// added to the weights, so its strides remain valid.
func (b *builder) operand(v *value) arg {
	if !v.constant() {
		return arg{n: v.offset, in: v.in}
	}
	if v.floats == nil {
		fail("a constant of type %s is not supported as an operand here", v.kind)
	}
	a := b.constantAt(v.floats)
	a.n += v.offset
	return a
}

func (p port) operand() arg { return arg{n: p.offset * p.encoding.words(), in: p.in} }

// allocateBuffers assigns each buffer an offset in the working memory and returns the size of that
// memory. Buffers whose live ranges do not overlap may share space.
func (b *section) allocateBuffers() int {
	all := b.liveRanges()
	for _, x := range all {
		if x.persistent {
			x.first, x.last = 0, math.MaxInt
		}
	}
	slices.SortStableFunc(all, func(x, y *buffer) int { return cmp.Compare(y.size, x.size) })
	paddedSize := func(x *buffer) int { return align(x.size + 8) }
	var done []*buffer // sorted by offset
	total := 0
	for _, x := range all {
		x.at = 0
		for _, o := range done {
			if o.first <= x.last && x.first <= o.last && x.at+paddedSize(x) > o.at && o.at+paddedSize(o) > x.at {
				x.at = o.at + paddedSize(o)
			}
		}
		i, _ := slices.BinarySearchFunc(done, x.at, func(o *buffer, at int) int { return cmp.Compare(o.at, at) })
		done = slices.Insert(done, i, x)
		total = max(total, x.at+paddedSize(x))
	}
	return total
}

// liveRanges returns the buffers in order of first use, and sets their first and last fields.
// Inputs are used at time 1, step i at time i+2, and outputs after the last step.
func (b *section) liveRanges() (all []*buffer) {
	known := map[*buffer]bool{}
	touch := func(in *buffer, at int) {
		if in == nil {
			return
		}
		if !known[in] {
			known[in], in.first = true, at
			all = append(all, in)
		}
		in.last = at
	}
	for _, p := range b.inputs {
		touch(p.in, 1)
	}
	for i, s := range b.steps {
		for _, a := range s.args {
			touch(a.in, i+2)
		}
	}
	for _, p := range b.outputs {
		touch(p.in, len(b.steps)+2)
	}
	return all
}
