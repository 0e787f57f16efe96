package plan

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// quantizedRange returns the minimum of a quantised type and the distance from there to its
// maximum.
func quantizedRange(kind onnx.Type) (low, span float32) {
	switch kind {
	case onnx.Uint8:
		return 0, 255
	case onnx.Int8:
		return -128, 255
	case onnx.Uint16:
		return 0, 65535
	case onnx.Int16:
		return -32768, 65535
	}
	fail("quantisation to %s is not supported", kind)
	return 0, 0
}

// alongAxis returns a view of a scale or zero point that broadcasts to like. A single number
// applies to all elements, and a vector applies along the node's axis attribute.
func (c *call) alongAxis(v *value, like *value) *value {
	if size(v.dims) == 1 {
		return v.view([]int{}, []int{}, 0)
	}
	a := axis(c.int("axis", 1), like.rank())
	if v.rank() != 1 || v.dims[0] != like.dims[a] {
		fail("scales or zero points of shape %v do not match an input of shape %v", v.dims, like.dims)
	}
	dims, strides := slices.Repeat([]int{1}, like.rank()-a), make([]int, like.rank()-a)
	dims[0], strides[0] = v.dims[0], v.strides[0]
	return v.view(dims, strides, 0)
}

func (c *call) refuseBlockQuantization() {
	if c.int("block_size", 0) != 0 {
		fail("attribute block_size must be 0")
	}
}

func (c *call) quantizeLinear() *value {
	c.refuseBlockQuantization()
	if p := onnx.Type(c.int("precision", 0)); p != 0 && computedType(p) != onnx.Float32 {
		fail("the precision %s is not supported", p)
	}
	x, scale, kind := c.arg(0).asFloats(), c.arg(1), onnx.Uint8
	if to := c.int("output_dtype", 0); to != 0 {
		kind = onnx.Type(to)
	}
	zero := c.optional(2)
	if zero == nil {
		zero = scalar(0)
	} else {
		kind = zero.kind
	}
	return c.quantized(x, c.alongAxis(scale, x), c.alongAxis(zero, x), kind)
}

// quantized computes x/scale, rounds it half to even, adds zero and saturates to the given type. It
// must divide, because multiplying by 1/scale rounds differently.
func (b *builder) quantized(x, scale, zero *value, kind onnx.Type) *value {
	if x.constant() && scale.constant() && zero.constant() {
		return quantizeConstant(x, scale, zero, kind)
	}
	return b.rounded(b.combined(binaryCodes["Div"], x, scale), zero, kind)
}

// quantizeConstant quantises a constant at planning time. Some exporters leave weights to be
// quantised by the network.
func quantizeConstant(x, scale, zero *value, kind onnx.Type) *value {
	low, span := quantizedRange(kind)
	out := intConstant(make([]int64, size(x.dims)), x.dims...)
	out.kind = kind
	all, by, from := x.allFloats(), scale.broadcastTo(x.dims).allFloats(), zero.broadcastTo(x.dims).allFloats()
	for i, v := range all {
		n := math.RoundToEven(float64(v/by[i])) + float64(from[i])
		out.ints[i] = int64(min(max(n, float64(low)), float64(low+span)))
	}
	return out
}

// rounded rounds x, adds the zero point and saturates to the given type. It is the last stage of
// quantisation.
func (b *builder) rounded(x, zero *value, kind onnx.Type) *value {
	low, span := quantizedRange(kind)
	if code := actBytes; zero.constant() && size(zero.dims) == 1 {
		if span > 255 {
			code = actWords
		}
		x = b.activated(x, activation{code, zero.allFloats()[0], low})
	} else {
		x = b.activated(b.combined(binaryCodes["Add"], b.activated(x, activation{code: actRound}), zero), activation{actClip, low, low + span})
	}
	y := *x
	y.kind = kind
	return &y
}

func (c *call) dequantizeLinear() *value {
	c.refuseBlockQuantization()
	x, scale, zero := c.arg(0), c.alongAxis(c.arg(1), c.arg(0)), c.optional(2)
	if zero != nil {
		zero = c.alongAxis(zero, x)
	}
	if zero == nil {
		zero = scalar(0).as(x.kind)
	}
	if x.stored != nil && x.kind.Whole() && scale.constant() && zero.constant() && zero.kind == x.kind {
		return dequantizeStored(x, scale, zero)
	}
	return c.dequantized(x, scale, zero)
}

// dequantized computes (x - zero) * scale. The difference is exact, so the result is rounded only
// once. Constants are dequantised at planning time.
func (b *builder) dequantized(x, scale, zero *value) *value {
	if zero == nil {
		zero = scalar(0)
	}
	if x.constant() && scale.constant() && zero.constant() {
		out := make([]float32, size(x.dims))
		at, from := make([]int, len(out)), make([]int, len(out))
		scale, zero = scale.asFloats().broadcastTo(x.dims), zero.broadcastTo(x.dims)
		scale.walk(func(i, a int) { at[i] = a })
		zero.walk(func(i, a int) { from[i] = a })
		x.walk(func(i, a int) { // computed in float64 and rounded to float32 once
			out[i] = float32(float64(x.number(a)-zero.number(from[i])) * float64(scale.floats[at[i]]))
		})
		return floatConstant(out, x.dims...)
	}
	x = b.combined(binaryCodes["Sub"], x, zero)
	x.kind = onnx.Float32
	if scale.constant() && size(scale.dims) == 1 {
		return b.scaled(x, scale.allFloats()[0], noShift)
	}
	return b.combined(binaryCodes["Mul"], x, scale)
}

// dynamicQuantizeLinear lowers DynamicQuantizeLinear, which derives the scale and zero point from
// the range of its input.
func (c *call) dynamicQuantizeLinear() []*value {
	x := c.markShared(c.arranged(c.arg(0), inOrder(c.arg(0).rank())))
	all := x.view([]int{size(x.dims)}, []int{1}, 0)
	end := func(code, with int) *value {
		return c.markShared(c.combined(with, c.reduce(code, all, []int{0}), scalar(0)))
	}
	low, high := end(reduceMin, binaryCodes["Min"]), end(reduceMax, binaryCodes["Max"])
	scale := c.markShared(c.combined(binaryCodes["Div"], c.combined(binaryCodes["Sub"], high, low), scalar(255)))
	// Replace a scale of 0, which results if the input is all zeros, with 1.
	scale = c.markShared(c.combined(binaryCodes["Add"], scale, c.combined(binaryCodes["Equal"], scale, scalar(0))))
	zero := c.rounded(c.combined(binaryCodes["Div"], c.combined(binaryCodes["Sub"], scalar(0), low), scale), scalar(0), onnx.Uint8)
	one := func(v *value) *value { return c.markShared(v.view([]int{}, []int{}, 0)) }
	scale, zero = one(scale), one(zero)
	return []*value{c.quantized(x, scale, zero, onnx.Uint8), scale, zero}
}
