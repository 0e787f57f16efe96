package main

import "github.com/mmcloughlin/avo/operand"

// These functions repeat those of actors/workload/inference/interpreter/c/functions.h, operation by operation.

// A parameter returns a vector with one of an activation's parameters in every lane.
type parameter = func(index int) value

func (g *generator) activations() {
	plain := func(name string, f func(value) value) {
		g.unary(name, func(x value, _ parameter) value { return f(x) })
	}
	unit := func(x value) value { return g.clamp(x, g.number(0), g.number(1)) }
	plain("HardSwish", func(x value) value { return g.mul(x, unit(g.plus(g.times(x, 1/6.), 0.5))) })
	plain("DividedSwish", func(x value) value {
		return g.div(g.mul(x, g.clamp(g.plus(x, 3), g.number(0), g.number(6))), g.number(6))
	})
	plain("Sigmoid", g.sigmoid)
	plain("Swish", func(x value) value { return g.mul(x, g.sigmoid(x)) })
	plain("Sqrt", func(x value) value { return g.apply(g.VSQRTPS, x) })
	plain("Exp", g.exponential)
	plain("Tanh", g.tangent)
	plain("Abs", g.abs)
	plain("Negate", g.negate)
	plain("Reciprocal", g.reciprocal)
	plain("Floor", func(x value) value { return g.round(x, down) })
	plain("Ceil", func(x value) value { return g.round(x, up) })
	plain("Round", func(x value) value { return g.round(x, toNearest) })
	plain("Trunc", func(x value) value { return g.round(x, toZero) })
	plain("Erf", g.errorFunction)
	plain("FromInteger", func(x value) value { return g.apply(g.VCVTDQ2PS, x) })
	g.unary("Clip", func(x value, p parameter) value { return g.clamp(x, p(0), p(1)) })
	g.unary("HardSigmoid", func(x value, p parameter) value { return unit(g.add(g.mul(x, p(0)), p(1))) })
	g.unary("Leaky", func(x value, p parameter) value { return g.ifLess(x, g.number(0), g.mul(x, p(0)), x) })
	g.unary("Elu", func(x value, p parameter) value {
		negative := g.mul(g.plus(g.exponential(g.mul(x, p(1))), -1), p(0))
		return g.ifLess(x, g.number(0), negative, x)
	})
	g.unary("Quantize", func(x value, p parameter) value {
		return g.clamp(g.add(g.round(x, toNearest), p(0)), p(1), p(2))
	})
	g.unary("Affine", func(x value, p parameter) value { return g.add(g.mul(x, p(0)), p(1)) })
}

// polynomial evaluates Horner's scheme, with the highest coefficient first.
func (g *generator) polynomial(x value, coefficients ...float32) value {
	p := g.number(coefficients[0])
	for _, c := range coefficients[1:] {
		p = g.plus(g.mul(p, x), c)
	}
	return p
}

// rounder is 3 * 2^22, and rounderBits its encoding. Its sum with a small number has the nearest integer in the low bits.
const (
	rounder     = 12582912
	rounderBits = 0x4b400000
)

func (g *generator) exponential(x value) value {
	y := g.most(g.least(x, g.number(89)), g.number(-104))
	t := g.plus(g.times(y, 1.44269504), rounder)
	k := g.plus(t, -rounder)
	r := g.add(g.sub(y, g.times(k, 0.693359375)), g.times(k, 2.12194440e-4))
	p := g.polynomial(r, 1/5040., 1/720., 1/120., 1/24., 1/6., 0.5, 1, 1)
	both := g.apply(g.VPSUBD, t, g.bits(rounderBits-254))
	half := g.apply(g.VPSRAD, both, operand.U8(1))
	first := g.apply(g.VPSLLD, half, operand.U8(23))
	second := g.apply(g.VPSLLD, g.apply(g.VPSUBD, both, half), operand.U8(23))
	return g.mul(g.mul(p, first), g.ifLess(g.number(-104), y, second, g.number(0)))
}

func (g *generator) reciprocal(x value) value { return g.div(g.number(1), x) }

func (g *generator) sigmoid(x value) value {
	return g.reciprocal(g.plus(g.exponential(g.negate(x)), 1))
}

// odd returns y, or -y where x is negative.
func (g *generator) odd(x, y value) value { return g.ifLess(x, g.number(0), g.negate(y), y) }

func (g *generator) tangent(x value) value {
	a := g.abs(x)
	small := g.mul(x, g.polynomial(g.mul(x, x), 62/2835., -17/315., 2/15., -1/3., 1))
	divisor := g.plus(g.exponential(g.times(a, 2)), 1)
	large := g.odd(x, g.sub(g.number(1), g.div(g.number(2), divisor)))
	return g.ifLess(a, g.number(0.25), small, large)
}

func (g *generator) errorFunction(x value) value {
	a := g.abs(x)
	q := g.mul(x, x)
	small := g.times(g.mul(x, g.polynomial(q, -1/1320., 1/216., -1/42., 1/10., -1/3., 1)), 1.12837917)
	t := g.reciprocal(g.plus(g.times(a, 0.3275911), 1))
	s := g.polynomial(t, 1.061405429, -1.453152027, 1.421413741, -0.284496736, 0.254829592)
	rest := g.mul(g.mul(s, t), g.exponential(g.negate(q)))
	return g.ifLess(a, g.number(0.5), small, g.odd(x, g.sub(g.number(1), rest)))
}
