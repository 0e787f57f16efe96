package plan

import (
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
)

// single is an input that stands for all of its kind.
func (c *call) scalarInput(i int) *value {
	v := c.optional(i)
	if v != nil && size(v.dims) != 1 {
		fail("its input %d is not one number", i+1)
	}
	return v
}

// sums are what ConvInteger and QLinearConv have in common.
func (c *call) integerConvInputs(x, zero, w, shifts int) (*value, *integerProduct, window) {
	in, weights := c.arg(x), c.requireConstant(c.arg(w), "weights")
	if weights.rank() != in.rank() || weights.rank() < 3 {
		fail("its input has %d axes, its weights %d", in.rank(), weights.rank())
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

// factors are by how much the sums have to be multiplied, for each output channel.
func (c *call) requantizationScales(x, w, y, n int) []float32 {
	in, out := c.requireConstant(c.arg(x), "scales").allFloats(), c.requireConstant(c.arg(y), "scales").allFloats()
	if len(in) != 1 || len(out) != 1 {
		fail("its scales are not one number")
	}
	by := slices.Clone(floatsPerChannel(c.requireConstant(c.arg(w), "scales"), n))
	for i := range by {
		by[i] = float32(in[0]*by[i]) / out[0]
	}
	return by
}

// to says what the result is quantised to.
func (c *call) outputQuantization(by []float32, zero int) *requantization {
	z := c.requireConstant(c.arg(zero), "zero point")
	if size(z.dims) != 1 {
		fail("its zero point is not one number")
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

// integerProduct multiplies matrices of quantised numbers.
func (c *call) integerProduct(x, xZero, y, yZero *value, to func(columns int) *requantization) *value {
	if y.constant() && y.rank() == 2 && !x.constant() && x.rank() > 1 && (yZero == nil || yZero.constant()) {
		q := &integerProduct{zero: xZero, w: transposed(y), weightZeros: intsPerChannel(yZero, y.dims[1])}
		if to != nil {
			q.to = to(y.dims[1])
		}
		return c.denseQuantized(x, q)
	}
	if x.rank() < 2 || y.rank() < 2 {
		fail("its inputs have %d and %d axes, at least two are supported", x.rank(), y.rank())
	}
	if k := x.dims[x.rank()-1]; k*255*255 >= maxExactInt {
		fail("it multiplies two computed matrices with sums of %d terms, at most %d are exact", k, (maxExactInt-1)/(255*255))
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

// qGemm is QLinearMatMul with a bias, of onnxruntime.
func (c *call) qGemm() *value {
	x, y := c.arg(0), c.requireConstant(c.arg(3), "weights")
	if x.rank() != 2 || y.rank() != 2 || c.float("alpha", 1) != 1 {
		fail("its inputs have %d and %d axes, or its alpha is not 1", x.rank(), y.rank())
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
		fail("it gives numbers that are not quantised, which is not supported")
	}
	q.to = c.outputQuantization(c.requantizationScales(1, 4, 7, n), 8)
	return c.denseQuantized(x, q)
}

// as computes another operator with this one's attributes.
func (c *call) lowerAs(op string, in ...*value) *value {
	n := *c.node
	n.Op, n.Domain = op, ""
	return operators[op].lower(&call{builder: c.builder, node: &n, in: in})[0]
}

// triple is a quantised value among the inputs, as a number.
func (c *call) dequantizedInput(i int) *value {
	c.arg(i + 1)
	return c.markShared(c.dequantized(c.arg(i), c.scalarInput(i+1), c.scalarInput(i+2)))
}

// microsoft are onnxruntime's quantised forms of other operators. They are computed as those, between numbers that are quantised.
var microsoft = map[string]string{
	"QLinearAdd": "Add", "QLinearMul": "Mul", "QLinearGlobalAveragePool": "GlobalAveragePool", "QLinearAveragePool": "AveragePool",
	"QLinearSigmoid": "Sigmoid", "QLinearLeakyRelu": "LeakyRelu", "QLinearConcat": "Concat",
}

func (c *call) quantizedForm() *value {
	if c.int("channels_last", 0) != 0 {
		fail("its attribute channels_last is not 0, which is not supported")
	}
	op := strings.TrimPrefix(c.node.Op, "com.microsoft:") // some files say it so
	var in []*value
	first, last, out := 0, len(c.in)-2, len(c.in)-2
	if op == "QLinearConcat" {
		first, last, out = 2, len(c.in), 0
	}
	if (last-first)%3 != 0 || last <= first {
		fail("it has %d inputs", len(c.in))
	}
	for i := first; i < last; i += 3 {
		in = append(in, c.dequantizedInput(i))
	}
	scale, zero := c.scalarInput(out), c.scalarInput(out+1)
	if scale == nil || zero == nil {
		fail("the scale or zero point of its result is missing")
	}
	return c.quantized(c.lowerAs(microsoft[op], in...), scale, zero, zero.kind)
}
