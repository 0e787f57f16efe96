package main

import (
	"fmt"

	"github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

const panel = 8 // columns whose weights are stored together

func (g *generator) products() {
	const signature = "func(y, x, w, bias, next *float32, ys, xs, terms, panels int)"
	for _, rows := range []int{1, 4, g.rows} {
		for _, vectors := range []int{1, 2} {
			shape := fmt.Sprintf("[%d][%d]", rows, vectors)
			g.function("floatTile"+shape, signature, func() { g.tile(rows, vectors, g.VMULPS, g.VADDPS) })
			g.function("pairTile"+shape, signature, func() { g.tile(rows, vectors, g.VPMADDWD, g.VPADDD) })
		}
	}
}

// tile writes a product whose sums all stay in registers. Each sum starts at zero and takes its terms in order, with a
// separate multiplication and addition. One index counts up to zero, so all pointers are those of the ends.
func (g *generator) tile(rows, vectors int, times, plus instruction) {
	index := g.argument("terms")
	g.SHLQ(operand.U8(2), index)
	weight := func(base reg.Register) operand.Mem { return operand.Mem{Base: base, Index: index, Scale: panel} }
	input := func(base reg.Register) operand.Mem { return operand.Mem{Base: base, Index: index, Scale: 1} }
	panels := []reg.Register{g.address(weight(g.argument("w")))}
	count := g.argument("panels")
	for i := 1; i < vectors*g.lanes/panel; i++ { // The last panel stands in for those that do not exist.
		panels = append(panels, g.address(weight(panels[i-1])))
		g.CMPQ(count, operand.U8(i))
		g.CMOVQLE(panels[i-1], panels[i])
	}
	x := g.strided(g.address(input(g.argument("x"))), g.argument("xs"), rows)
	next := g.address(weight(g.argument("next")))
	g.NEGQ(index)
	sums := make([]value, rows*vectors)
	for i := range sums {
		sums[i] = g.bits(0)
	}

	loop := g.here("term")
	var weights []value
	for v := range vectors {
		w := g.newValue()
		g.VMOVUPS(weight(panels[v*g.lanes/panel]), w.AsY())
		if g.isAVX512() {
			g.VINSERTF32X8(operand.U8(1), weight(panels[2*v+1]), w, w)
		}
		weights = append(weights, w)
	}
	g.PREFETCHT1(weight(next))
	for r := range rows {
		factor := g.apply(g.VBROADCASTSS, input(x[r]))
		for v, w := range weights {
			sum := sums[r*vectors+v]
			plus(g.apply(times, factor, w), sum, sum)
		}
	}
	g.ADDQ(operand.U8(4), index)
	g.JNZ(loop)

	bias := operand.Mem{Base: g.argument("bias")}
	for r, y := range g.strided(g.argument("y"), g.argument("ys"), rows) {
		for v := range vectors {
			column := 4 * v * g.lanes
			g.store(g.apply(plus, sums[r*vectors+v], bias.Offset(column)), operand.Mem{Base: y, Disp: column})
		}
	}
}

// depthwise writes a loop over the pixels of a row. A tap is two 32-bit offsets in words: into x, and into w.
func (g *generator) depthwise() {
	const signature = "func(y, x, w, bias *float32, taps *[2]uint32, count, channels, pixels, xs int)"
	g.function("depthwise", signature, func() {
		y := g.argument("y")
		x := g.argument("x")
		pixels := g.argument("pixels")
		pixel := g.here("pixel")
		g.forVectors(g.argument("channels"), func(i reg.Register) {
			inputs := g.address(word(x, i))
			weights := g.address(word(g.argument("w"), i))
			tap := g.argument("taps")
			count := g.argument("count")
			sum := g.bits(0)
			loop := g.here("tap")
			var factors []value
			for field, base := range []reg.Register{inputs, weights} {
				offset := g.GP64()
				g.MOVL(operand.Mem{Base: tap, Disp: 4 * field}, offset.As32())
				factors = append(factors, g.load(word(base, offset)))
			}
			g.VADDPS(g.mul(factors[0], factors[1]), sum, sum)
			g.ADDQ(operand.U8(8), tap)
			g.DECQ(count)
			g.JNZ(loop)
			g.store(g.add(sum, g.load(word(g.argument("bias"), i))), word(y, i))
		})
		g.LEAQ(word(y, g.argument("channels")), y)
		g.LEAQ(word(x, g.argument("xs")), x)
		g.DECQ(pixels)
		g.JNZ(pixel)
	})
}
