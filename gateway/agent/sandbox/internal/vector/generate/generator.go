package main

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/mmcloughlin/avo/attr"
	"github.com/mmcloughlin/avo/build"
	"github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// A generator writes the functions for one instruction set.
type generator struct {
	*build.Context
	set   string
	lanes int // words in a vector
	rows  int // rows in the largest tile of a product

	hasVNNI bool // This extension of AVX-512 multiplies pairs of integers and adds them to a sum in one instruction.

	constants []uint32
	table     strings.Builder // the statements that put the functions into a vector.Set
	labels    int
	mask      reg.Register // selects the lanes that load and store touch; nil for all
}

// A value is a vector in a register.
type value = reg.Register

func (g *generator) isAVX512() bool { return g.lanes == 16 }

// function writes a function, and stores it in a field of vector.Set, such as maps[Add].
func (g *generator) function(field, signature string, body func()) {
	name := strings.NewReplacer("[", "", "]", "", ".", "").Replace(field) + g.set
	fmt.Fprintf(&g.table, "s.%s = %s\n", field, name)
	g.Function(name)
	g.Attributes(attr.NOSPLIT)
	g.SignatureExpr(signature)
	body()
	g.VZEROUPPER()
	g.RET()
}

func (g *generator) argument(name string) reg.Register { return g.Load(g.Param(name), g.GP64()) }

func (g *generator) newLabel(name string) operand.LabelRef {
	g.labels++
	return operand.LabelRef(fmt.Sprint(name, g.labels))
}

// here defines a new label at the next instruction.
func (g *generator) here(name string) operand.LabelRef {
	label := g.newLabel(name)
	g.Label(string(label))
	return label
}

func (g *generator) newValue() reg.VecVirtual {
	if g.isAVX512() {
		return g.ZMM()
	}
	return g.YMM()
}

// word returns the address of a 32-bit element.
func word(base, index reg.Register) operand.Mem {
	return operand.Mem{Base: base, Index: index, Scale: 4}
}

// address returns a new register that holds an address.
func (g *generator) address(of operand.Mem) reg.Register {
	r := g.GP64()
	g.LEAQ(of, r)
	return r
}

// strided returns the addresses of count rows.
func (g *generator) strided(first, stride reg.Register, count int) []reg.Register {
	rows := []reg.Register{first}
	for len(rows) < count {
		rows = append(rows, g.address(word(rows[len(rows)-1], stride)))
	}
	return rows
}

// forVectors writes a loop over n words. body gets the index of a vector's first word, and is written a second time
// with a mask for the words that remain.
func (g *generator) forVectors(n reg.Register, body func(i reg.Register)) {
	tail := g.newLabel("tail")
	done := g.newLabel("done")
	i := g.GP64()
	g.XORQ(i, i)
	g.SUBQ(operand.U8(g.lanes), n)
	g.JL(tail)
	loop := g.here("vector")
	body(i)
	g.ADDQ(operand.U8(g.lanes), i)
	g.CMPQ(i, n)
	g.JLE(loop)
	g.Label(string(tail))
	g.ANDQ(operand.U8(g.lanes-1), n)
	g.JZ(done)
	g.mask = g.firstLanes(n)
	body(i)
	g.mask = nil
	g.Label(string(done))
}

// firstLanes returns the mask of the first n lanes.
func (g *generator) firstLanes(n reg.Register) reg.Register {
	count := g.newValue()
	g.VMOVQ(n, count.AsX())
	g.VPBROADCASTD(count.AsX(), count)
	mask := g.newMask()
	g.VPCMPGTD(g.constantAt(0), count, mask)
	return mask
}

func (g *generator) newMask() reg.Register {
	if g.isAVX512() {
		return g.K()
	}
	return g.YMM()
}

// load reads a vector. Lanes outside the mask are zero, and their memory is not touched.
func (g *generator) load(from operand.Mem) value {
	v := g.newValue()
	switch {
	case g.mask == nil:
		g.VMOVUPS(from, v)
	case g.isAVX512():
		g.VMOVUPS_Z(from, g.mask, v)
	default:
		g.VMASKMOVPS(from, g.mask, v)
	}
	return v
}

func (g *generator) store(v value, to operand.Mem) {
	switch {
	case g.mask == nil:
		g.VMOVUPS(v, to)
	case g.isAVX512():
		g.VMOVUPS(v, g.mask, to)
	default:
		g.VMASKMOVPS(v, g.mask, to)
	}
}

// The table of constants begins with the numbers of the lanes.
func (g *generator) constantAt(index int) operand.Mem {
	return operand.NewDataAddr(operand.NewStaticSymbol("constants"), 4*index)
}

func (g *generator) writeConstants() {
	g.StaticGlobal("constants")
	g.DataAttributes(attr.RODATA | attr.NOPTR)
	for lane := range g.lanes {
		g.AppendDatum(operand.U32(lane))
	}
	for _, c := range g.constants {
		g.AppendDatum(operand.U32(c))
	}
}

// bits returns a vector with the same word in every lane.
func (g *generator) bits(c uint32) value {
	if !slices.Contains(g.constants, c) {
		g.constants = append(g.constants, c)
	}
	return g.apply(g.VBROADCASTSS, g.constantAt(g.lanes+slices.Index(g.constants, c)))
}

func (g *generator) number(c float32) value { return g.bits(math.Float32bits(c)) }

// An instruction takes its operands in Go's order, in which the destination is last.
type instruction = func(...operand.Op)

// apply writes an instruction with a new destination. The operands are in the order of arithmetic, as in a - b.
func (g *generator) apply(op instruction, operands ...operand.Op) value {
	v := g.newValue()
	slices.Reverse(operands)
	op(append(operands, v)...)
	return v
}

func (g *generator) add(a, b value) value           { return g.apply(g.VADDPS, a, b) }
func (g *generator) sub(a, b value) value           { return g.apply(g.VSUBPS, a, b) }
func (g *generator) mul(a, b value) value           { return g.apply(g.VMULPS, a, b) }
func (g *generator) div(a, b value) value           { return g.apply(g.VDIVPS, a, b) }
func (g *generator) plus(a value, c float32) value  { return g.add(a, g.number(c)) }
func (g *generator) times(a value, c float32) value { return g.mul(a, g.number(c)) }
func (g *generator) abs(a value) value              { return g.apply(g.VANDPS, a, g.bits(1<<31-1)) }
func (g *generator) negate(a value) value           { return g.apply(g.VXORPS, a, g.bits(1<<31)) }

// least and most are WebAssembly's pmin and pmax, which return a for equal and for unordered operands. The CPU's
// instructions return their second operand then.
func (g *generator) least(a, b value) value { return g.apply(g.VMINPS, b, a) }
func (g *generator) most(a, b value) value  { return g.apply(g.VMAXPS, b, a) }

func (g *generator) clamp(x, low, high value) value { return g.least(g.most(x, low), high) }

// ifLess returns a < b ? yes : no.
func (g *generator) ifLess(a, b, yes, no value) value {
	const orderedLess = operand.U8(0x11)
	mask := g.newMask()
	g.VCMPPS(orderedLess, b, a, mask)
	v := g.newValue()
	if g.isAVX512() {
		g.VBLENDMPS(yes, no, mask, v)
	} else {
		g.VBLENDVPS(mask, yes, no, v)
	}
	return v
}

// The modes of round, with the exception for an inexact result suppressed.
const (
	toNearest operand.U8 = 8 + iota
	down
	up
	toZero
)

func (g *generator) round(x value, mode operand.U8) value {
	if g.isAVX512() {
		return g.apply(g.VRNDSCALEPS, x, mode)
	}
	v := g.newValue()
	g.VROUNDPS(mode, x, v)
	return v
}
