package plan

import (
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// scalarInput returns the optional input i, which must have a single element.
func (c *call) scalarInput(i int) *value {
	v := c.optional(i)
	if v != nil && size(v.dims) != 1 {
		fail("input %d must be a single number", i+1)
	}
	return v
}

// integerConvInputs reads the inputs that ConvInteger and QLinearConv have in common. The arguments
// are the positions, among the node's inputs, of the image, its zero point, the weights and their
// zero points.
func (c *call) integerConvInputs(x, zero, w, shifts int) (*value, *integerProduct, window) {
	in, weights := c.arg(x), c.requireConstant(c.arg(w), "weights")
	if weights.rank() != in.rank() || weights.rank() < 3 {
		fail("the input has %d axes, but the weights have %d", in.rank(), weights.rank())
	}
	q := &integerProduct{zero: c.scalarInput(zero), w: asImage(weights)}
	if v := c.optional(shifts); v != nil {
		c.requireConstant(v, "zero point of the weights")
	}
	q.weightZeros = intsPerChannel(c.optional(shifts), weights.dims[0])
	return asImage(in), q, c.window(in.dims[2:], weights.dims[2:])
}

func (c *call) convInteger() *value {
	x, q, win := c.integerConvInputs(0, 2, 1, 3)
	return fromImage(c.convolveQuantized(x, q, c.int("group", 1), win), c.arg(0).rank())
}

// requantizationScales returns the factor by which the sums of each of n output channels are
// multiplied. The arguments x, w and y are the positions of the input, weight and output scales.
func (c *call) requantizationScales(x, w, y, n int) []float32 {
	in, out := c.requireConstant(c.arg(x), "scales").allFloats(), c.requireConstant(c.arg(y), "scales").allFloats()
	if len(in) != 1 || len(out) != 1 {
		fail("the input and output scales must each be a single number")
	}
	by := slices.Clone(floatsPerChannel(c.requireConstant(c.arg(w), "scales"), n))
	for i := range by {
		by[i] = float32(in[0]*by[i]) / out[0]
	}
	return by
}

// outputQuantization returns the parameters for quantising a node's sums. The argument by holds the
// factor for each output channel, and zero is the position of the result's zero point among the
// node's inputs.
func (c *call) outputQuantization(by []float32, zero int) *requantization {
	z := c.requireConstant(c.arg(zero), "zero point")
	if size(z.dims) != 1 {
		fail("the zero point must be a single number")
	}
	return &requantization{by, z.allFloats()[0], z.kind}
}

func (c *call) qLinearConv() *value {
	x, q, win := c.integerConvInputs(0, 2, 3, 5)
	out := q.w.dims[0]
	if b := c.optional(8); b != nil {
		q.bias = intsPerChannel(c.requireConstant(b, "bias"), out)
	}
	q.to = c.outputQuantization(c.requantizationScales(1, 4, 6, out), 7)
	return fromImage(c.convolveQuantized(x, q, c.int("group", 1), win), c.arg(0).rank())
}

// integerProduct lowers a product of quantised matrices. If to is nil, the result is the int32
// sums.
func (c *call) integerProduct(x, xZero, y, yZero *value, to func(columns int) *requantization) *value {
	if y.constant() && y.rank() == 2 && !x.constant() && x.rank() > 1 && (yZero == nil || yZero.constant()) {
		q := &integerProduct{zero: xZero, w: transposed(y), weightZeros: intsPerChannel(yZero, y.dims[1])}
		if to != nil {
			q.to = to(y.dims[1])
		}
		return c.denseQuantized(x, q)
	}
	if x.rank() < 2 || y.rank() < 2 {
		fail("the inputs have %d and %d axes, want at least two each", x.rank(), y.rank())
	}
	if k := x.dims[x.rank()-1]; k*255*255 >= maxExactInt {
		fail("the product of two non-constant matrices has sums of %d terms, but at most %d can be computed exactly", k, (maxExactInt-1)/(255*255))
	}
	for _, v := range []struct{ from, zero **value }{{&x, &xZero}, {&y, &yZero}} {
		if *v.zero != nil {
			*v.from = c.markShared(c.combined(binaryCodes["Sub"], *v.from, *v.zero))
		}
	}
	out := c.markShared(c.multiply(x, y))
	if out.kind = onnx.Int32; to == nil {
		return out
	}
	t := to(1)
	return c.rounded(c.combined(binaryCodes["Mul"], out, scalar(t.by[0])), scalar(t.zero), t.kind)
}

func (c *call) matMulInteger() *value {
	return c.integerProduct(c.arg(0), c.scalarInput(2), c.arg(1), c.optional(3), nil)
}

func (c *call) qLinearMatMul() *value {
	return c.integerProduct(c.arg(0), c.scalarInput(2), c.arg(3), c.arg(5), func(n int) *requantization { return c.outputQuantization(c.requantizationScales(1, 4, 6, n), 7) })
}

// qGemm lowers QGemm, ONNX Runtime's variant of QLinearMatMul with a bias.
func (c *call) qGemm() *value {
	x, y := c.arg(0), c.requireConstant(c.arg(3), "weights")
	if x.rank() != 2 || y.rank() != 2 || c.float("alpha", 1) != 1 {
		fail("the inputs must have two axes each (they have %d and %d), and alpha must be 1", x.rank(), y.rank())
	}
	if c.int("transA", 0) != 0 {
		x = transposed(x)
	}
	if c.int("transB", 0) == 0 {
		y = transposed(y)
	}
	n := y.dims[0]
	q := &integerProduct{zero: c.scalarInput(2), w: y, weightZeros: intsPerChannel(c.requireConstant(c.arg(5), "zero point"), n)}
	if b := c.optional(6); b != nil {
		q.bias = intsPerChannel(c.requireConstant(b, "bias"), n)
	}
	if c.optional(7) == nil {
		fail("an output that is not quantised is not supported")
	}
	q.to = c.outputQuantization(c.requantizationScales(1, 4, 7, n), 8)
	return c.denseQuantized(x, q)
}

// dequantizedInput returns input i, dequantised with the scale and zero point in the next two
// inputs.
func (c *call) dequantizedInput(i int) *value {
	c.arg(i + 1)
	return c.markShared(c.dequantized(c.arg(i), c.scalarInput(i+1), c.scalarInput(i+2)))
}

// microsoft maps ONNX Runtime's quantised operators to their float equivalents. They are lowered by
// dequantising the inputs, applying the float operator and quantising the result.
var microsoft = map[string]string{
	"QLinearAdd": "Add", "QLinearMul": "Mul", "QLinearGlobalAveragePool": "GlobalAveragePool", "QLinearAveragePool": "AveragePool",
	"QLinearSigmoid": "Sigmoid", "QLinearLeakyRelu": "LeakyRelu", "QLinearConcat": "Concat", "QLinearSoftmax": "Softmax",
}

func (c *call) quantizedForm() *value {
	if c.int("channels_last", 0) != 0 {
		fail("attribute channels_last must be 0")
	}
	op := strings.TrimPrefix(c.node.Op, "com.microsoft:") // some files put the domain in the operator name
	var in []*value
	first, last, out := 0, len(c.in)-2, len(c.in)-2
	if op == "QLinearConcat" {
		first, last, out = 2, len(c.in), 0
	}
	if (last-first)%3 != 0 || last <= first {
		fail("%d inputs is not a valid number for this operator", len(c.in))
	}
	for i := first; i < last; i += 3 {
		in = append(in, c.dequantizedInput(i))
	}
	scale, zero := c.scalarInput(out), c.scalarInput(out+1)
	if scale == nil || zero == nil {
		fail("the scale or zero point of the result is missing")
	}
	return c.quantized(c.applyWith(microsoft[op], c.node.Attributes, in...)[0], scale, zero, zero.kind)
}
