package main

import (
	"github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

const loopSignature = "func(y, x, z *float32, n int)"

// elementwise writes a loop that stores f of each vector of x in y.
func (g *generator) elementwise(field string, f func(x value, z, i reg.Register) value) {
	g.function(field, loopSignature, func() {
		y := g.argument("y")
		x := g.argument("x")
		z := g.argument("z")
		g.forVectors(g.argument("n"), func(i reg.Register) {
			g.store(f(g.load(word(x, i)), z, i), word(y, i))
		})
	})
}

func (g *generator) broadcast(from reg.Register, index int) value {
	return g.apply(g.VBROADCASTSS, operand.Mem{Base: from, Disp: 4 * index})
}

// unary writes a function whose parameters are at z.
func (g *generator) unary(name string, f func(value, parameter) value) {
	g.elementwise("functions["+name+"]", func(x value, z, _ reg.Register) value {
		return f(x, func(index int) value { return g.broadcast(z, index) })
	})
}

func (g *generator) arithmetic() {
	binary := func(name string, f func(a, b value) value) {
		g.elementwise("withVector["+name+"]", func(x value, z, i reg.Register) value { return f(x, g.load(word(z, i))) })
		g.elementwise("withScalar["+name+"]", func(x value, z, _ reg.Register) value { return f(x, g.broadcast(z, 0)) })
	}
	binary("Add", g.add)
	binary("Subtract", g.sub)
	binary("Multiply", g.mul)
	binary("Divide", g.div)
	binary("Least", g.least)
	binary("Most", g.most)
}

// repeat writes a loop of n > 0 rounds, after each of which y and x advance by the given numbers of words.
func (g *generator) repeat(yStep, xStep int, body func(y, x operand.Mem)) {
	y := g.argument("y")
	x := g.argument("x")
	n := g.argument("n")
	loop := g.here("round")
	body(operand.Mem{Base: y}, operand.Mem{Base: x})
	g.ADDQ(operand.U8(4*yStep), y)
	g.ADDQ(operand.U8(4*xStep), x)
	g.DECQ(n)
	g.JNZ(loop)
}

func (g *generator) conversions() {
	widen := func(name string, f func(x operand.Mem, offset value) value) {
		g.function("widen["+name+"]", loopSignature, func() {
			offset := g.apply(g.VPBROADCASTW, operand.Mem{Base: g.argument("z")})
			g.repeat(g.lanes, g.lanes/2, func(y, x operand.Mem) { g.store(f(x, offset), y) })
		})
	}
	widen("Bytes", func(x operand.Mem, offset value) value { return g.apply(g.VPSUBW, g.apply(g.VPMOVZXBW, x), offset) })
	widen("Float16", func(x operand.Mem, _ value) value { return g.apply(g.VCVTPH2PS, x) })
	widen("BFloat16", func(x operand.Mem, _ value) value {
		return g.apply(g.VPSLLD, g.apply(g.VPMOVZXWD, x), operand.U8(16))
	})
	g.function("toPairs", loopSignature, func() {
		const equal = operand.U8(0)
		shift := g.sub(g.number(rounder), g.broadcast(g.argument("z"), 0)).(reg.Vec).AsY()
		base := g.bits(rounderBits).(reg.Vec).AsY()
		g.repeat(4, 8, func(y, x operand.Mem) {
			v := g.YMM()
			isNumber := g.YMM()
			high := g.XMM()
			g.VMOVUPS(x, v)
			g.VCMPPS(equal, v, v, isNumber)
			g.VADDPS(shift, v, v)
			g.VPSUBD(base, v, v)
			g.VPAND(isNumber, v, v)
			g.VEXTRACTI128(operand.U8(1), v, high)
			g.VPACKSSDW(high, v.AsX(), high)
			g.VMOVUPS(high, y)
		})
	})
}

func (g *generator) reductions() {
	// The number of lanes determines the order of a sum, so these loops keep the module's four.
	fold := func(name string, op instruction) {
		g.function("fold["+name+"]", loopSignature, func() {
			all := g.XMM()
			g.VMOVUPS(operand.Mem{Base: g.argument("z")}, all)
			g.repeat(0, 4, func(_, x operand.Mem) {
				v := g.XMM()
				g.VMOVUPS(x, v)
				op(all, v, all)
			})
			g.VMOVUPS(all, operand.Mem{Base: g.argument("y")})
		})
	}
	fold("Add", g.VADDPS)
	fold("Least", g.VMINPS)
	fold("Most", g.VMAXPS)
	g.function("largest", "func(x *float32, n int) uint32", func() {
		x := g.argument("x")
		all := g.bits(0).(reg.Vec)
		whole := all.(value)
		g.forVectors(g.argument("n"), func(i reg.Register) { g.VPMAXSD(g.abs(g.load(word(x, i))), whole, whole) })
		other := g.YMM()
		if g.isAVX512() {
			g.VEXTRACTI32X8(operand.U8(1), whole, other)
			g.VPMAXSD(other, all.AsY(), all.AsY())
		}
		g.VEXTRACTI128(operand.U8(1), all.AsY(), other.AsX())
		g.VPMAXSD(other.AsX(), all.AsX(), all.AsX())
		for _, swap := range []operand.U8{0b01_00_11_10, 0b10_11_00_01} {
			g.VPSHUFD(swap, all.AsX(), other.AsX())
			g.VPMAXSD(other.AsX(), all.AsX(), all.AsX())
		}
		result := g.GP32()
		g.VMOVD(all.AsX(), result)
		g.Store(result, g.ReturnIndex(0))
	})
}
