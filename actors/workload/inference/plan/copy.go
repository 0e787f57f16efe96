package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// newEncoded is like newValue, for elements in any encoding.
func (b *builder) newEncoded(kind onnx.Type, encoding Encoding, dims, order []int) *value {
	v := b.newValue(kind, dims, order)
	v.encoding, v.in.size = encoding, v.in.size*encoding.words()
	return v
}

// arranged returns v with its axes contiguous in memory in the given order, copying it if
// necessary.
func (b *builder) arranged(v *value, order []int) *value {
	if v.constant() {
		v = v.asFloats()
	}
	if v.isContiguous(order) {
		return v
	}
	return b.copied(v, order)
}

func (b *builder) copied(v *value, order []int) *value {
	out := b.newEncoded(v.kind, v.encoding, v.dims, order)
	out.largestSum = v.largestSum
	b.copyTo(out, v)
	return out
}

// copyTo emits a step that copies v into to, which has the same shape.
func (b *builder) copyTo(to, v *value) {
	if to.encoding != Float32 {
		to, v = to.asWords(), b.exact(v).asWords()
	}
	v = v.asFloats()
	order := inOrder(v.rank())
	if o, ok := to.order(); ok {
		order = o
	}
	b.emit(stepCopy, nil, append([]arg{b.operand(v), {n: to.offset, in: to.in}},
		mergeAxes(pick(v.dims, order), pick(v.strides, order), pick(to.strides, order))...)...)
	b.work += int64(size(v.dims))
}

// asWords returns a view of a value with 8-byte elements that has a further axis for the two words
// of each element.
func (v *value) asWords() *value {
	dims := append(slices.Clone(v.dims), 2)
	if v.constant() {
		return floatConstant(v.encoded(), dims...)
	}
	strides := make([]int, 0, len(dims))
	for _, s := range v.strides {
		strides = append(strides, 2*s)
	}
	return &value{kind: onnx.Float32, dims: dims, strides: append(strides, 1), offset: 2 * v.offset, in: v.in}
}
