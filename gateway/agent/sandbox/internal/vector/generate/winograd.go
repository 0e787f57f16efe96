package main

import (
	"slices"

	"github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// winograd repeats transform_line of actors/workload/inference/interpreter/c/winograd.h.
func (g *generator) winograd() {
	const a, b = 0.70710678, 1.41421356
	g.line("Kernel2", 3, func(x []value) []value {
		even := g.add(x[0], x[2])
		return []value{x[0], g.times(g.add(even, x[1]), 0.5), g.times(g.sub(even, x[1]), 0.5), x[2]}
	})
	g.line("Input2", 4, func(x []value) []value {
		return []value{g.sub(x[0], x[2]), g.add(x[1], x[2]), g.sub(x[2], x[1]), g.sub(x[3], x[1])}
	})
	g.line("Sums2", 4, func(x []value) []value {
		return []value{g.add(x[0], g.add(x[1], x[2])), g.add(g.sub(x[1], x[2]), x[3])}
	})
	g.line("Kernel4", 3, func(x []value) []value {
		pair := func(square, point, scale float32) []value {
			even := g.add(x[0], g.times(x[2], square))
			odd := g.times(x[1], point)
			return []value{g.times(g.add(even, odd), scale), g.times(g.sub(even, odd), scale)}
		}
		return slices.Concat(x[:1], pair(0.5, a, -2/3.), pair(2, b, 1/6.), x[2:])
	})
	g.line("Input4", 6, func(x []value) []value {
		end := func(x []value) []value { return []value{g.sub(g.add(x[0], x[4]), g.times(x[2], 2.5))} }
		pair := func(square, point, other float32) []value {
			even := g.sub(x[4], g.times(x[2], square))
			odd := g.sub(g.times(x[3], point), g.times(x[1], other))
			return []value{g.add(even, odd), g.sub(even, odd)}
		}
		return slices.Concat(end(x), pair(2, a, b), pair(0.5, b, a), end(x[1:]))
	})
	g.line("Sums4", 6, func(x []value) []value {
		evenA := g.add(x[1], x[2])
		oddA := g.times(g.sub(x[1], x[2]), a)
		evenB := g.add(x[3], x[4])
		oddB := g.times(g.sub(x[3], x[4]), b)
		return []value{
			g.add(g.add(x[0], evenA), evenB),
			g.add(oddA, oddB),
			g.add(g.times(evenA, 0.5), g.times(evenB, 2)),
			g.add(g.add(g.times(oddA, 0.5), g.times(oddB, 2)), x[5]),
		}
	})
}

// line writes a transform of n channels along one axis, for count lines. The points of a line are xs and ys words
// apart, and the lines xl and yl words.
func (g *generator) line(name string, inputs int, f func(x []value) []value) {
	g.function("lines["+name+"]", "func(y, x *float32, ys, xs, yl, xl, n, count int)", func() {
		y := g.argument("y")
		x := g.argument("x")
		ys := g.argument("ys")
		xs := g.argument("xs")
		count := g.argument("count")
		loop := g.here("line")
		g.forVectors(g.argument("n"), func(i reg.Register) {
			var points []value
			for _, from := range g.strided(g.address(word(x, i)), xs, inputs) {
				points = append(points, g.load(operand.Mem{Base: from}))
			}
			results := f(points)
			for k, to := range g.strided(g.address(word(y, i)), ys, len(results)) {
				g.store(results[k], operand.Mem{Base: to})
			}
		})
		g.LEAQ(word(y, g.argument("yl")), y)
		g.LEAQ(word(x, g.argument("xl")), x)
		g.DECQ(count)
		g.JNZ(loop)
	})
}
