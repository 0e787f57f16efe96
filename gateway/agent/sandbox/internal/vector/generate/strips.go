package main

import (
	"fmt"

	"github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// This file writes the loops for the strips of a language model; see c/project.h of package interpreter.

const (
	stripColumns = 16
	tileBytes    = 512 // of unpacked codes
	blockBytes   = 72  // of quantised activations: a scale, a sum and 16 pairs
	cacheLine    = 64
	// Weights are read once and in order, so they are fetched this many bytes ahead.
	prefetchDistance = 1024
	streams          = 4 // as in package vector
	// A loop has this many vectors of sums, which hides the latency of the instructions that add to them.
	sumVectors = 8
)

func (g *generator) strips() {
	for rows := 1; rows <= 4; rows++ {
		for _, format := range []string{"F32", "F16"} {
			g.function(fmt.Sprintf("strips.numbers[%s][%d]", format, rows), "func(y, x, w *float32, ys, xs, terms int)",
				func() { g.numberStrip(rows, format == "F16") })
		}
	}
	g.codeStrips()
	for bits := 4; bits <= 6; bits++ {
		g.function(fmt.Sprintf("strips.unpack[%d]", bits), loopSignature, func() { g.unpackTiles(bits) })
	}
	g.function("strips.scale", loopSignature, g.scaleFactors)
}

// codeStrips writes the products with quantised weights, which are the only loops that VNNI changes.
func (g *generator) codeStrips() {
	codeRows := sumVectors / g.stripVectors()
	fmt.Fprintf(&g.table, "s.strips.codeRows = %d\n", codeRows)
	for rows := 1; rows <= codeRows; rows++ {
		for _, kind := range []string{"WholeScales", "HalfScales", "WithOffsets"} {
			g.function(fmt.Sprintf("strips.codes[%s][%d]", kind, rows),
				"func(y, x, codes, scales, offsets *float32, next uintptr, ys, xs, blocks, step int)",
				func() { g.codeStrip(rows, kind) })
		}
	}
	g.function("strips.streams", "func(y, x, strip *float32, ys, stride, blocks int)", g.streamedStrips)
}

func (g *generator) stripVectors() int { return stripColumns / g.lanes }

func at(base reg.Register, offset int) operand.Mem { return operand.Mem{Base: base, Disp: offset} }

func (g *generator) prefetch(from reg.Register, bytes int) {
	for line := 0; line < bytes; line += cacheLine {
		g.PREFETCHT0(at(from, prefetchDistance+line))
	}
}

// numberStrip sets rows of y to their products with a strip of floating-point weights.
func (g *generator) numberStrip(rows int, isHalf bool) {
	w := g.argument("w")
	x := g.strided(g.argument("x"), g.argument("xs"), rows)
	terms := g.argument("terms")
	sums := make([]value, rows*g.stripVectors())
	for i := range sums {
		sums[i] = g.bits(0)
	}
	read, width := instruction(g.VMOVUPS), 4
	if isHalf {
		read, width = g.VCVTPH2PS, 2
	}
	term := g.GP64()
	g.XORQ(term, term)

	loop := g.here("term")
	g.prefetch(w, 1)
	var weights []value
	for v := range g.stripVectors() {
		weights = append(weights, g.apply(read, at(w, width*g.lanes*v)))
	}
	for r := range rows {
		factor := g.apply(g.VBROADCASTSS, word(x[r], term))
		for v, weight := range weights {
			sum := sums[r*len(weights)+v]
			g.VADDPS(g.mul(weight, factor), sum, sum)
		}
	}
	g.ADDQ(operand.U8(width*stripColumns), w)
	g.INCQ(term)
	g.CMPQ(term, terms)
	g.JL(loop)

	for i, output := range g.stripOutputs(rows) {
		g.store(sums[i], output)
	}
}

// stripOutputs returns the addresses of a strip's results in rows of y. They are ordered by row and vector.
func (g *generator) stripOutputs(rows int) (outputs []operand.Mem) {
	for _, row := range g.strided(g.argument("y"), g.argument("ys"), rows) {
		for v := range g.stripVectors() {
			outputs = append(outputs, at(row, 4*g.lanes*v))
		}
	}
	return outputs
}

// codeStrip adds the products with unpacked tiles to rows of y. With AVX2 the totals stay in y, because the integer sums need the
// registers.
func (g *generator) codeStrip(rows int, kind string) {
	var totals []operand.Op
	if !g.isAVX512() {
		for _, output := range g.stripOutputs(rows) {
			totals = append(totals, output)
		}
		g.addTiles(totals, rows, kind)
		return
	}
	for _, output := range g.stripOutputs(rows) {
		totals = append(totals, g.load(output))
	}
	g.addTiles(totals, rows, kind)
	for i, output := range g.stripOutputs(rows) { // The loop leaves no registers for the addresses.
		g.VMOVUPS(totals[i], output)
	}
}

// addTiles writes the loop of codeStrip. It also fetches the weights from next on, and step bytes of them for each tile.
func (g *generator) addTiles(totals []operand.Op, rows int, kind string) {
	x := g.strided(g.argument("x"), g.argument("xs"), rows)
	codes, scales, offsets := g.argument("codes"), g.argument("scales"), g.argument("offsets")
	blocks, next := g.argument("blocks"), g.argument("next")
	step, _ := g.Param("step").Resolve() // The other arguments leave no register for it.
	pairs := 16
	if kind == "HalfScales" {
		pairs = 8
	}

	loop := g.here("block")
	g.prefetch(next, tileBytes)
	g.ADDQ(step.Addr, next)
	for first := 0; first < 16; first += pairs {
		sums := g.sumPairs([]reg.Register{codes}, x, first, pairs)
		for r := range rows {
			scale := g.apply(g.VBROADCASTSS, at(x[r], 0))
			for v := range g.stripVectors() {
				i := r*g.stripVectors() + v
				column := 4 * g.lanes * v
				sum := g.apply(g.VCVTDQ2PS, sums[i])
				total := g.apply(g.VADDPS, g.mul(sum, g.apply(g.VMULPS, scale, at(scales, column))), totals[i])
				if kind == "WithOffsets" {
					total = g.add(total, g.apply(g.VMULPS, g.apply(g.VBROADCASTSS, at(x[r], 4)), at(offsets, column)))
				}
				g.VMOVUPS(total, totals[i])
			}
		}
		g.ADDQ(operand.U8(4*stripColumns), scales)
	}
	g.ADDQ(operand.U8(4*stripColumns), offsets)
	g.ADDQ(operand.U32(tileBytes), codes)
	for _, row := range x {
		g.ADDQ(operand.U8(blockBytes), row)
	}
	g.DECQ(blocks)
	g.JNZ(loop)
}

// streamedStrips adds the products of one row with several strips of Q8 to y. The strips are stride words apart, and their results
// ys words.
func (g *generator) streamedStrips() {
	x, blocks := g.argument("x"), g.argument("blocks")
	y := g.strided(g.argument("y"), g.argument("ys"), streams)
	scales := g.strided(g.argument("strip"), g.argument("stride"), streams)
	const scaleWords = stripColumns / 2 // of a block
	firstCode := g.GP64()
	g.IMUL3Q(operand.U8(scaleWords), blocks, firstCode)
	var codes []reg.Register
	for _, strip := range scales {
		codes = append(codes, g.address(word(strip, firstCode)))
	}

	loop := g.here("block")
	sums := g.sumPairs(codes, []reg.Register{x}, 0, 16)
	scale := g.apply(g.VBROADCASTSS, at(x, 0))
	for s := range streams {
		for v := range g.stripVectors() {
			sum := g.apply(g.VCVTDQ2PS, sums[s*g.stripVectors()+v])
			factor := g.mul(scale, g.apply(g.VCVTPH2PS, at(scales[s], 2*g.lanes*v)))
			total := at(y[s], 4*g.lanes*v)
			g.store(g.apply(g.VADDPS, g.mul(sum, factor), total), total)
		}
		g.ADDQ(operand.U8(4*scaleWords), scales[s])
		g.ADDQ(operand.U32(tileBytes), codes[s])
	}
	g.ADDQ(operand.U8(blockBytes), x)
	g.DECQ(blocks)
	g.JNZ(loop)
}

// sumPairs returns the integer products of some pairs of terms in each tile with a block of each row. They are ordered by tile,
// row and vector.
func (g *generator) sumPairs(tiles, x []reg.Register, first, count int) []value {
	sums := make([]value, len(tiles)*len(x)*g.stripVectors())
	for pair := first; pair < first+count; pair++ {
		next := 0
		var factors value
		for t, codes := range tiles {
			var weights []value
			for v := range g.stripVectors() {
				weights = append(weights, g.apply(g.VPMOVSXBW, at(codes, 2*(pair*stripColumns+g.lanes*v))))
			}
			for _, row := range x {
				if g.hasVNNI && pair > first {
					g.VPDPWSSD_BCST(at(row, 8+4*pair), weights[0], sums[next])
					next++
					continue
				}
				if t == 0 || len(x) > 1 { // A single row's pair stays in its register.
					factors = g.apply(g.VBROADCASTSS, at(row, 8+4*pair))
				}
				for _, weight := range weights {
					product := g.apply(g.VPMADDWD, weight, factors)
					if sums[next] == nil {
						sums[next] = product
					} else {
						g.VPADDD(product, sums[next], sums[next])
					}
					next++
				}
			}
		}
	}
	return sums
}

// unpackTiles converts n tiles at x to signed bytes at y. Each byte of the word at z is the code of zero.
func (g *generator) unpackTiles(bits int) {
	y, x, n := g.argument("y"), g.argument("x"), g.argument("n")
	zero := g.apply(g.VBROADCASTSS, at(g.argument("z"), 0))
	masks := map[int]value{0: g.bits(0x0f0f0f0f)} // by their lowest bit
	for bit := 4; bit < bits; bit++ {
		masks[bit] = g.bits(0x01010101 << bit)
	}
	// field moves some bits of each byte from one position to another, and clears the others.
	field := func(offset, from, to int) value {
		v := g.load(at(x, offset))
		if from > to {
			v = g.apply(g.VPSRLW, v, operand.U8(from-to))
		} else if from < to {
			v = g.apply(g.VPSLLW, v, operand.U8(to-from))
		}
		return g.apply(g.VANDPS, v, masks[to])
	}

	loop := g.here("tile")
	for i := 0; i < tileBytes; i += 4 * g.lanes {
		code := field(i%(tileBytes/2), i/(tileBytes/2)*4, 0)
		for bit := 4; bit < bits; bit++ {
			code = g.apply(g.VORPS, code, field(64*bit+i%64, i/64, bit))
		}
		g.store(g.apply(g.VPSUBB, code, zero), at(y, i))
	}
	g.ADDQ(operand.U32(tileBytes), y)
	g.ADDQ(operand.U32(tileBytes/8*bits), x)
	g.DECQ(n)
	g.JNZ(loop)
}

// scaleFactors multiplies n rows of signed bytes at x with the row of float16 numbers at z.
func (g *generator) scaleFactors() {
	y, x, z, n := g.argument("y"), g.argument("x"), g.argument("z"), g.argument("n")
	var scales []value
	for v := range g.stripVectors() {
		scales = append(scales, g.apply(g.VCVTPH2PS, at(z, 2*g.lanes*v)))
	}
	loop := g.here("row")
	for v, scale := range scales {
		g.store(g.mul(scale, g.apply(g.VCVTDQ2PS, g.apply(g.VPMOVSXBD, at(x, g.lanes*v)))), at(y, 4*g.lanes*v))
	}
	g.ADDQ(operand.U8(4*stripColumns), y)
	g.ADDQ(operand.U8(stripColumns), x)
	g.DECQ(n)
	g.JNZ(loop)
}
