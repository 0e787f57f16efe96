package plan

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// binaryCodes maps the element-wise binary operators to their codes in the C program (see package
// kernel).
var binaryCodes = map[string]int{
	"Add": 0, "Sub": 1, "Mul": 2, "Div": 3, "Min": 4, "Max": 5, "Pow": 6, "PRelu": 7, "Equal": 8, "Less": 9, "LessOrEqual": 10,
	"Greater": 11, "GreaterOrEqual": 12, "And": 4, "Or": 5, "Xor": 13,
}

const combineFirst = 14 // code of the binary operation that returns its first operand unchanged

var booleanOperators = []string{"Equal", "Less", "LessOrEqual", "Greater", "GreaterOrEqual", "And", "Or", "Xor"}

// newValue returns a value backed by a new buffer, for a step to write.
func (b *builder) newValue(kind onnx.Type, dims, order []int) *value {
	return &value{kind: kind, dims: slices.Clone(dims), strides: packed(dims, order), in: &buffer{size: size(dims)}}
}

// asFloats converts an integer constant to float32, which is the only type that steps can read. It
// returns other values unchanged.
func (v *value) asFloats() *value {
	v = v.decoded()
	if !v.constant() || v.floats != nil {
		return v
	}
	w := floatConstant(v.allFloats(), v.dims...)
	w.kind = v.kind
	return w
}

// fusableStep returns the step that produced v if another operation can still be fused into it, and
// nil otherwise. That requires v to cover the step's whole output and to have no other reader.
func fusableStep(v *value) *step {
	if v.constant() || v.in.shared || v.in.producer == nil || v.in.producer.act == 0 || v.offset != 0 || size(v.dims) != v.in.size {
		return nil
	}
	if _, contiguous := v.order(); !contiguous {
		return nil
	}
	return v.in.producer
}

// activated applies an activation function to every element of v, fusing it into the preceding step
// if possible.
func (b *builder) activated(v *value, a activation) *value {
	if s := fusableStep(v); s != nil && !s.hasActivation() {
		s.activate(a)
		return v
	}
	out := b.combined(combineFirst, v, v)
	out.in.producer.activate(a)
	return out
}

// combined emits an element-wise binary operation with broadcasting.
func (b *builder) combined(code int, x, y *value) *value {
	dims := broadcast(x.dims, y.dims)
	x, y = x.asFloats(), y.asFloats()
	order := inOrder(len(dims))
	for _, v := range []*value{y, x} { // the result gets the memory layout of the first full-size operand
		if o, ok := v.order(); ok && !v.constant() && size(v.dims) == size(dims) && v.rank() == len(dims) {
			order = o
		}
	}
	return b.combinedIn(order, code, x, y)
}

// combinedIn is like combined, but lays out the axes of the result in the given order.
func (b *builder) combinedIn(order []int, code int, x, y *value) *value {
	dims := broadcast(x.dims, y.dims)
	out := b.newValue(x.kind, dims, order)
	args := append([]arg{word(code), b.operand(x), b.operand(y), {in: out.in}},
		mergeAxes(pick(dims, order), pick(x.broadcastTo(dims).strides, order), pick(y.broadcastTo(dims).strides, order))...)
	b.emit(stepCombine, out.in, args...).withActivation()
	return out
}

const maxStepAxes = 6 // number of axes that a step can iterate over

// mergeAxes encodes dims and each operand's strides as step arguments. It merges adjacent axes that
// are contiguous in every operand, and pads the result to maxStepAxes axes.
func mergeAxes(dims []int, strides ...[]int) []arg {
	var d []int
	s := make([][]int, len(strides))
	for i, n := range dims {
		if n == 1 {
			continue
		}
		together := len(d) > 0
		for j := range strides {
			together = together && s[j][len(d)-1] == strides[j][i]*n
		}
		if together {
			d[len(d)-1] *= n
			for j := range strides {
				s[j][len(d)-1] = strides[j][i]
			}
			continue
		}
		d = append(d, n)
		for j := range strides {
			s[j] = append(s[j], strides[j][i])
		}
	}
	if len(d) == 0 { // a single element, or none
		d = []int{min(size(dims), 1)}
		for j := range s {
			s[j] = []int{1}
		}
	}
	if len(d) > maxStepAxes {
		fail("the operation iterates over more than %d non-contiguous axes", maxStepAxes)
	}
	out := words(slices.Repeat([]int{1}, maxStepAxes-len(d))...)
	out = append(out, words(d...)...)
	for _, x := range s {
		out = append(append(out, words(make([]int, maxStepAxes-len(d))...)...), words(x...)...)
	}
	return out
}

// binary lowers an element-wise binary operator. It folds constant operands, and it folds a
// constant scale or offset that follows a convolution or matrix product into that step's weights.
func (b *builder) binary(op string, x, y *value) *value {
	if x.constant() && y.constant() {
		if v := foldBinary(op, x, y); v != nil {
			return v
		}
	}
	if x.constant() && !y.constant() && (op == "Add" || op == "Mul") {
		x, y = y, x
	}
	if y.constant() && foldIntoWeights(op, x, y) {
		return x
	}
	if by, shift, ok := asScaleAndShift(op, y); ok && !x.kind.Whole() && slices.Equal(broadcast(x.dims, y.dims), x.dims) {
		return b.scaled(x, by, shift)
	}
	out := b.combined(binaryCodes[op], x, y)
	if out.kind = x.kind; slices.Contains(booleanOperators, op) {
		out.kind = onnx.Bool
	}
	return out
}

// asScaleAndShift expresses an operation with a scalar constant y as x*by + shift, if that gives the
// same bits.
func asScaleAndShift(op string, y *value) (by, shift float32, ok bool) {
	if !y.constant() || size(y.dims) != 1 {
		return 0, 0, false
	}
	switch k := y.allFloats()[0]; op {
	case "Add":
		return 1, k, true
	case "Sub":
		return 1, -k, true
	case "Mul":
		return k, noShift, true
	case "Div": // Only a power of two has an exact reciprocal.
		fraction, exponent := math.Frexp(float64(k))
		return 1 / k, noShift, math.Abs(fraction) == 0.5 && exponent > -126
	}
	return 0, 0, false
}

// scaled computes v*by + shift for every element, fusing it into the preceding step if possible.
func (b *builder) scaled(v *value, by, shift float32) *value {
	if s := fusableStep(v); s == nil || !s.addScaling(by, shift) {
		v = b.combined(combineFirst, v, v)
		v.in.producer.addScaling(by, shift)
	}
	return v
}

// foldIntoWeights tries to fold the operation "x op k", where k is constant, into the weights and
// biases of the step that produced x. It reports whether it succeeded.
func foldIntoWeights(op string, x, k *value) bool {
	s := fusableStep(x)
	if s == nil || s.foldInto == nil || s.hasActivation() || !slices.Equal(broadcast(x.dims, k.dims), x.dims) {
		return false
	}
	f := s.foldInto
	each := make([]float64, len(f.scale))
	spread := k.asFloats().broadcastTo(x.dims)
	for a, stride := range spread.strides { // the constant may vary only along the channel axis
		if stride != 0 && x.dims[a] != 1 && (x.strides[a] != 1 || x.dims[a] != len(each)) {
			return false
		}
	}
	all := spread.floats
	for i := range each {
		at := spread.offset
		for a, stride := range spread.strides {
			if x.dims[a] != 1 && stride != 0 {
				at += i * stride
			}
		}
		each[i] = float64(all[at])
	}
	if !f.canFold(op, each) {
		return false
	}
	for i, v := range each {
		if op == "Add" {
			f.bias[i] += v
		} else {
			f.scale[i], f.bias[i] = float64(f.scale[i]*v), float64(f.bias[i]*v)
		}
	}
	return true
}

// canFold reports whether an operation with one constant per channel may be folded into f. The first
// bias does not change the result, because it is added after all terms. Further biases and factors
// change the rounding, so as in onnxruntime, they are folded only into a convolution. Even there, a
// bias must not be so much larger than the weights that it may be cancelling a large input.
func (f *foldableWeights) canFold(op string, each []float64) bool {
	if op == "Add" && !slices.ContainsFunc(f.bias, func(b float64) bool { return b != 0 }) {
		return true
	}
	if op != "Add" && op != "Mul" || !f.convolution {
		return false
	}
	const maxBiasRatio = 1 << 10
	for i, v := range each {
		weight := f.largest * math.Abs(f.scale[i])
		if !(math.Abs(v)*max(weight, math.Abs(f.bias[i])) < math.MaxFloat32) || weight > 0 && math.Abs(f.bias[i]) > maxBiasRatio*weight {
			return false
		}
	}
	return true
}

// combineAll lowers the binary and variadic element-wise operators.
func (c *call) combineAll() *value {
	op, x := c.node.Op, c.arg(0)
	if op == "Sum" || op == "Mean" {
		op = "Add"
	}
	if c.int("broadcast", 0) != 0 { // before opset 7, the second operand was aligned to a given axis of the first
		c.in[1] = c.alignToAxis(c.arg(1), x.rank())
	}
	if op == "PRelu" && c.opset < 7 && c.arg(1).rank() == 1 && x.rank() > 1 {
		c.in[1] = perChannel(c.arg(1), x.rank())
	}
	for i := 1; i < len(c.in); i++ {
		if op == "Pow" {
			x = c.power(x, c.arg(i))
			continue
		}
		x = c.binary(op, x, c.arg(i))
	}
	if c.node.Op == "Mean" {
		x = c.binary("Div", x, scalar(float32(len(c.in))))
	}
	return x
}

// alignToAxis appends axes of size 1 to v so that it starts at the node's axis attribute when it is
// broadcast to the given rank.
func (c *call) alignToAxis(v *value, rank int) *value {
	after := rank - v.rank() - axis(c.int("axis", rank-v.rank()), rank+1)
	if after < 0 {
		fail("an operand of shape %v cannot be broadcast at the given axis", v.dims)
	}
	return v.view(append(slices.Clone(v.dims), slices.Repeat([]int{1}, after)...), append(slices.Clone(v.strides), make([]int, after)...), 0)
}

func (c *call) power(x, y *value) *value {
	if y.constant() && size(y.dims) == 1 && !x.constant() && size(broadcast(x.dims, y.dims)) == size(x.dims) {
		x := x.view(broadcast(x.dims, y.dims), append(make([]int, max(y.rank()-x.rank(), 0)), x.strides...), 0)
		switch y.allFloats()[0] {
		case 1:
			return x
		case 2:
			return c.combined(binaryCodes["Mul"], x, x)
		case 3:
			return c.combined(binaryCodes["Mul"], c.combined(binaryCodes["Mul"], x, x), x)
		}
	}
	return c.binary("Pow", x, y)
}
