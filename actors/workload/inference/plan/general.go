package plan

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// A general step computes one operator on tensors of any type and shape; see c/tensor.h in package
// kernel. The planner uses general steps wherever the float32 steps would be inexact, and for
// values whose shape depends on the sample.

// generalOp is the code of a general step. Its second byte selects the C file that implements it.
type generalOp int

const opSkip generalOp = 0

const (
	tensorWords = 3 + maxRank // size of a Tensor in c/tensor.h

	// An operand has one of these ranks if it is omitted or variable.
	omittedRank  = -1
	variableRank = -2

	// These are the work of a general step relative to a float32 step: for an operation in an inner
	// loop, and for an element of a result, which includes finding and converting its operands.
	generalCost = 4
	resultCost  = 3 * generalCost
)

// result describes an output of a general step.
type result struct {
	kind     onnx.Type
	dims     []int
	variable bool // the shape depends on the sample, and dims is ignored
	bound    int  // estimate of the largest size of a variable result; 0 means that of the largest input
}

// shapedBy returns a result whose shape follows from the shapes of the given values. It calls dims
// only if none of them is variable.
func shapedBy(kind onnx.Type, dims func() []int, from ...*value) result {
	if slices.ContainsFunc(from, (*value).isVariable) {
		return result{kind: kind, variable: true}
	}
	return result{kind: kind, dims: dims()}
}

// like returns a result with the shape of v.
func like(v *value, kind onnx.Type) result {
	return result{kind: kind, dims: v.dims, variable: v.isVariable()}
}

// general emits a general step with one result. An omitted input is nil.
func (b *builder) general(op generalOp, out result, in []*value, parameters ...int) *value {
	return b.generalAll(op, []result{out}, in, parameters...)[0]
}

// generalAll emits a general step. The step checks that its results have the planned shapes.
func (b *builder) generalAll(op generalOp, results []result, in []*value, parameters ...int) (out []*value) {
	args := words(int(op), 0, len(in), len(results)) // section.encode fills in the node's number
	largest := 1
	for _, v := range in {
		if v != nil {
			v = b.generalOperand(v)
			largest = max(largest, v.largestSize())
		}
		args = append(args, b.tensor(v)...)
	}
	for _, r := range results {
		v := b.newResult(r, largest)
		out, args = append(out, v), append(args, b.tensor(v)...)
		b.work += resultCost * int64(v.largestSize())
	}
	for _, p := range parameters {
		args = append(args, word(max(min(p, math.MaxInt32), math.MinInt32)))
	}
	b.emit(stepGeneral, nil, args...)
	return out
}

// appendParameters adds parameters that are locations to the most recent step, which is a general one.
func (b *builder) appendParameters(locations ...arg) {
	s := b.steps[len(b.steps)-1]
	s.args = append(s.args, locations...)
}

// addGeneralWork accounts for n element operations that a general step performs besides writing
// its results. The work of a plan determines its fuel.
func (b *builder) addGeneralWork(n int) { b.work += generalCost * int64(n) }

// reserveScratch makes the heap large enough for the most recent step to use the given number of
// bytes of scratch memory.
func (b *builder) reserveScratch(bytes int) { b.steps[len(b.steps)-1].scratch = align(bytes/4 + 1) }

func (b *builder) newResult(r result, largestInput int) *value {
	encoding := EncodingOf(r.kind)
	if !r.variable {
		if len(r.dims) > maxRank {
			fail("the result has %d axes, but at most %d are supported", len(r.dims), maxRank)
		}
		return b.newEncoded(r.kind, encoding, r.dims, inOrder(len(r.dims)))
	}
	if r.bound == 0 {
		r.bound = largestInput
	}
	return &value{kind: r.kind, encoding: encoding, in: &buffer{size: tensorWords, heap: min(r.bound, maxSize) * encoding.words()}}
}

// generalOperand returns v as general steps read it: in row-major order and in the encoding of its
// type.
func (b *builder) generalOperand(v *value) *value {
	if v.isVariable() {
		return v
	}
	if v = b.exact(v); v.constant() {
		return v
	}
	return b.arranged(v, inOrder(v.rank()))
}

// exact returns v in the encoding of its type. The float32 steps leave indices and quantised sums
// in float32.
func (b *builder) exact(v *value) *value {
	if v.constant() || v.encoding == EncodingOf(v.kind) {
		return v
	}
	if v.isRounded() {
		fail("an input may contain integers above 2^24: cast it to float32 first")
	}
	return b.general(opCast, like(v, v.kind), []*value{v.as(onnx.Float32)})
}

// tensor encodes an operand of a general step.
func (b *builder) tensor(v *value) []arg {
	args := make([]arg, tensorWords)
	switch {
	case v == nil:
		args[2] = word(omittedRank)
		return args
	case v.isVariable():
		args[0], args[2] = arg{in: v.in}, word(variableRank)
	case v.rank() > maxRank:
		fail("a tensor has %d axes, but at most %d are supported", v.rank(), maxRank)
	case v.constant():
		args[0], args[2] = b.constantAt(derive[[]float32, int64](b.cache, "encoded", v, nil, v.encoded)), word(v.rank())
	default:
		args[0], args[2] = arg{n: v.offset * v.encoding.words(), in: v.in}, word(v.rank())
	}
	args[1] = word(int(v.kind))
	copy(args[3:], words(v.dims...))
	return args
}

// listInput returns a list of integers that is an attribute in older opsets and an input in newer
// ones, as an input of a general step. It returns nil if both are absent.
func (c *call) listInput(name string, input int) *value {
	if a := c.attribute(name, onnx.Ints); a != nil {
		return intConstant(a.Ints, len(a.Ints))
	}
	return c.optional(input)
}

// requireSameType fails unless the values, some of which may be nil, have the same type.
func requireSameType(first *value, others ...*value) {
	for _, v := range others {
		if v != nil && v.kind != first.kind {
			fail("the inputs have the types %s and %s, but must have the same type", first.kind, v.kind)
		}
	}
}

// The heap holds the elements of variable values. Its size in words is twice their estimated size,
// within these limits.
const (
	minHeap = 16 << 20 / 4
	maxHeap = 128 << 20 / 4
)

func (b *section) heapSize() int {
	variable, scratch := 0, 0
	for _, x := range b.liveRanges() {
		variable += x.heap
	}
	for _, s := range b.steps {
		scratch = max(scratch, s.scratch)
	}
	if variable == 0 {
		return scratch
	}
	return scratch + align(min(max(2*variable, minHeap), maxHeap))
}
