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
	prefetchDistance = 2048
)

func (g *generator) strips() {
	for rows := 1; rows <= 4; rows++ {
		for _, format := range []string{"F32", "F16"} {
			g.function(fmt.Sprintf("strips.numbers[%s][%d]", format, rows), "func(y, x, w *float32, ys, xs, terms int)",
				func() { g.numberStrip(rows, format == "F16") })
		}
		for _, kind := range []string{"WholeScales", "HalfScales", "WithOffsets"} {
			g.function(fmt.Sprintf("strips.codes[%s][%d]", kind, rows), "func(y, x, codes, scales, offsets *float32, ys, xs, blocks int)",
				func() { g.codeStrip(rows, kind) })
		}
	}
	for bits := 4; bits <= 6; bits++ {
		g.function(fmt.Sprintf("strips.unpack[%d]", bits), loopSignature, func() { g.unpackTiles(bits) })
	}
	g.function("strips.scale", loopSignature, g.scaleFactors)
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

	for r, y := range g.strided(g.argument("y"), g.argument("ys"), rows) {
		for v := range weights {
			g.store(sums[r*len(weights)+v], at(y, 4*g.lanes*v))
		}
	}
}

// codeStrip adds the products with unpacked tiles to rows of y. The totals stay in y, because the integer sums need the registers.
func (g *generator) codeStrip(rows int, kind string) {
	codes, scales, offsets := g.argument("codes"), g.argument("scales"), g.argument("offsets")
	x := g.strided(g.argument("x"), g.argument("xs"), rows)
	y := g.strided(g.argument("y"), g.argument("ys"), rows)
	blocks := g.argument("blocks")
	pairs := 16
	if kind == "HalfScales" {
		pairs = 8
	}

	loop := g.here("block")
	g.prefetch(codes, tileBytes)
	for first := 0; first < 16; first += pairs {
		sums := g.sumPairs(codes, x, first, pairs)
		for r := range rows {
			scale := g.apply(g.VBROADCASTSS, at(x[r], 0))
			for v := range g.stripVectors() {
				column := 4 * g.lanes * v
				sum := g.apply(g.VCVTDQ2PS, sums[r*g.stripVectors()+v])
				total := g.apply(g.VADDPS, g.mul(sum, g.apply(g.VMULPS, scale, at(scales, column))), at(y[r], column))
				if kind == "WithOffsets" {
					total = g.add(total, g.apply(g.VMULPS, g.apply(g.VBROADCASTSS, at(x[r], 4)), at(offsets, column)))
				}
				g.store(total, at(y[r], column))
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

// sumPairs returns the integer products of some pairs of terms in a tile with a block of each row.
func (g *generator) sumPairs(codes reg.Register, x []reg.Register, first, count int) []value {
	sums := make([]value, len(x)*g.stripVectors())
	for pair := first; pair < first+count; pair++ {
		var weights []value
		for v := range g.stripVectors() {
			weights = append(weights, g.apply(g.VPMOVSXBW, at(codes, 2*(pair*stripColumns+g.lanes*v))))
		}
		for r, row := range x {
			factors := g.apply(g.VBROADCASTSS, at(row, 8+4*pair))
			for v, weight := range weights {
				product := g.apply(g.VPMADDWD, weight, factors)
				if sum := sums[r*len(weights)+v]; sum != nil {
					g.VPADDD(product, sum, sum)
				} else {
					sums[r*len(weights)+v] = product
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
	g.prefetch(x, tileBytes/8*bits)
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
