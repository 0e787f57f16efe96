package plan

import (
	"cmp"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
)

// Codes of steps, as in kernel.c.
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
	stepGather
	stepIntegerProduct
)

// arg is a word of a step: a number, or an address in a buffer or among the weights.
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

// activation is what a step does to each number before it stores it.
type activation struct {
	code int
	a, b float32
}

const actScaled = 256 // the function's result is scaled and moved: with the two words behind a and b

// Codes of activations, as in kernel.c.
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
)

// step is one call of a kernel.
type step struct {
	code     int
	args     []arg
	act      int              // place of the activation's five words; 0: the step has none
	weights  *foldableWeights // of this step, a product
	foldInto *foldableWeights // weights that a constant can become part of: mostly the same

	operations, work int64      // of all steps before it
	node             *onnx.Node // that it is for; nil: an input
}

// folded are weights that are packed last, because what follows a product can become part of them.
type foldableWeights struct {
	scale, bias []float64 // for each channel of the output
	pack        func(scale, bias []float64) (weights, biases []float32)
	at          int // place of the two addresses in args

	weights, biases []float32 // packed
}

func (s *step) hasActivation() bool { return s.act > 0 && s.args[s.act].n != actNone }

// scaled multiplies what the step stores, and adds to it.
func (s *step) addScaling(by, shift float32) {
	a := s.args[s.act:]
	if a[0].n&actScaled != 0 {
		old, moved := math.Float32frombits(uint32(int32(a[3].n))), math.Float32frombits(uint32(int32(a[4].n)))
		by, shift = old*by, float32(moved*by)+shift
	}
	a[0].n |= actScaled
	a[3], a[4] = bits(by), bits(shift)
}

func (s *step) activate(a activation) {
	copy(s.args[s.act:], []arg{word(a.code), bits(a.a), bits(a.b)})
}

// emit adds a step that writes to a buffer.
func (b *builder) emit(code int, to *buffer, args ...arg) *step {
	s := &step{code: code, args: args, operations: b.operations, work: b.work, node: b.node}
	b.steps = append(b.steps, s)
	if len(b.steps) > maxSteps {
		fail("more than %d steps", maxSteps)
	}
	if to != nil {
		to.producer = s
		b.work += int64(to.size)
	}
	return s
}

// active adds the words of an activation to a step.
func (s *step) withActivation() *step {
	s.act = len(s.args)
	s.args = append(s.args, words(actNone, 0, 0, 0, 0)...)
	return s
}

func (s *step) setWeights(f *foldableWeights) { s.weights, s.foldInto = f, f }

const maxSteps = 200_000

// constantAt puts numbers among the weights, once.
func (b *builder) constantAt(v []float32) arg {
	if len(v) == 0 {
		return arg{weight: true}
	}
	if at, ok := b.placed[&v[0]]; ok && len(at.numbers) == len(v) {
		return arg{n: at.at, weight: true}
	}
	at := b.weights.add(v)
	b.placed[&v[0]] = weightBlock{at, v}
	return arg{n: at, weight: true}
}

// weights are numbers that lie one behind the other in a plan, but not here: they may be most of the memory.
type weights []weightBlock

type weightBlock struct {
	at      int
	numbers []float32
}

func (w weights) size() int {
	if len(w) == 0 {
		return 0
	}
	last := w[len(w)-1]
	return last.at + len(last.numbers)
}

func (w *weights) add(v []float32) (at int) {
	at = (w.size() + 3) &^ 3
	*w = append(*w, weightBlock{at, v})
	return at
}

// operand is where a value's first number is. A constant is among the weights as a whole, so its strides hold there too.
func (b *builder) operand(v *value) arg {
	if !v.constant() {
		return arg{n: v.offset, in: v.in}
	}
	if v.floats == nil {
		fail("a constant of type %s in a place for computed numbers", v.kind)
	}
	a := b.constantAt(v.floats)
	a.n += v.offset
	return a
}

func (p port) operand() arg { return arg{n: p.offset, in: p.in} }

// place gives every buffer a part of the work memory; those that are not alive at the same time share it. It returns the size.
func (b *section) allocateBuffers() int {
	all := b.liveRanges()
	slices.SortStableFunc(all, func(x, y *buffer) int { return cmp.Compare(y.size, x.size) })
	paddedSize := func(x *buffer) int { return align(x.size + 8) }
	var done []*buffer // in the order of their places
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

// lives finds the buffers in the order in which they are needed, and when: inputs at 1, then each step, then outputs.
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
