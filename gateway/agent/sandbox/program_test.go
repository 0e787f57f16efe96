package sandbox

import (
	"encoding/binary"
	"math/rand/v2"
)

// generator writes random, valid functions that terminate quickly and store the values that they
// compute in the output.
type generator struct {
	*rand.Rand
	code   []byte
	locals map[byte][]byte // local indices by type
	labels []bool          // for each open block, outermost first, whether it has a parameter or a result
	helper bool            // set for the helper function, which is called but makes no calls
	budget int             // approximate number of instructions that may still be written
}

const (
	typeI32, typeI64, typeF32, typeF64, typeVector = 0x7f, 0x7e, 0x7d, 0x7c, 0x7b

	outputAt    = 8192
	outputSize  = 4096
	loopCounter = 2 // index of the local that counts loop iterations down
)

// randomProgram returns a module and an input that consists mostly of NaNs.
func randomProgram(rng *rand.Rand) (module, input []byte) {
	helper := &generator{Rand: rng, helper: true, budget: 40, locals: map[byte][]byte{typeI32: {3}, typeF32: {4}, typeF64: {5}, typeVector: {0, 1, 6}, typeI64: {7}}}
	helper.function("\x06\x01\x7f\x01\x7f\x01\x7d\x01\x7c\x01\x7b\x01\x7e", func() { helper.expression(typeVector) })
	run := &generator{Rand: rng, budget: 250, locals: map[byte][]byte{
		typeI32: {3, 4}, typeF32: {5, 6}, typeF64: {7, 8}, typeVector: {9, 10, 11, 12, 13}, typeI64: {14, 15},
	}}
	run.function("\x06\x01\x7f\x02\x7f\x02\x7d\x02\x7c\x05\x7b\x02\x7e", func() {
		for i, local := range run.locals[typeVector] {
			run.put(i32Const, 0, 0x20, local, 0xfd, 0x0b, 0)
			run.code = number(run.code, outputAt+16*i)
		}
		run.code = append(run.code, output(outputAt, outputSize)...)
	})
	out := []byte("\x00asm\x01\x00\x00\x00")
	section := func(id byte, data string) { out = append(append(out, id), sized([]byte(data))...) }
	section(1, "\x04\x60\x01\x7f\x01\x7f\x60\x02\x7f\x7f\x01\x7e\x60\x02\x7b\x7b\x01\x7b\x60\x01\x7b\x01\x7b")
	section(3, "\x03\x00\x01\x02")
	section(5, "\x01\x01\x01\x01")
	section(6, "\x01\x7b\x01\xfd\x0c"+string(make([]byte, 16))+"\x0b")
	section(7, "\x03\x06memory\x02\x00\x0cshardy_alloc\x00\x00\x0ashardy_run\x00\x01")
	section(10, "\x03\x05\x00\x41\x80\x08\x0b"+string(sized(run.code))+string(sized(helper.code)))
	for range 64 {
		input = binary.LittleEndian.AppendUint64(input, helper.bits())
	}
	return out, input
}

// function writes a function body: the local declarations, random statements, and the code that
// last emits.
func (g *generator) function(locals string, last func()) {
	g.code = []byte(locals)
	g.put(i32Const, 40, 0x21, loopCounter)
	g.put(0x02, 0x40)
	g.labels = []bool{false, false}
	g.statements(12)
	g.put(0x0b)
	g.budget = -1
	last()
	g.put(0x0b)
}

func (g *generator) put(b ...byte) {
	g.code = append(g.code, b...)
	g.budget--
}

func (g *generator) vector(sub uint32, operands ...byte) {
	for _, o := range operands {
		g.expression(o)
	}
	g.code = number(append(g.code, 0xfd), int(sub))
	g.budget--
}

func pick[T any](g *generator, list ...T) T { return list[g.IntN(len(list))] }

// bits returns two f32 values or one f64. Most are NaNs, including some that are ordinary numbers
// when read as the other type.
func (g *generator) bits() uint64 {
	switch g.IntN(5) {
	case 0:
		return g.Uint64()
	case 1:
		return 0x7ff0_0000_0000_0000 | g.Uint64()&0x800f_ffff_ffff_ffff
	case 2:
		return 0x3ff8_0000_3fc0_0000
	default:
		return 0x7f80_0000_7f80_0000 | g.Uint64()&0x807f_ffff_807f_ffff
	}
}

// target returns a random branch depth whose block has no parameter or result. It excludes the
// function's own label, which needs a result.
func (g *generator) target() byte {
	for {
		if n := g.IntN(len(g.labels)-1) + 1; !g.labels[n] {
			return byte(len(g.labels) - 1 - n)
		}
	}
}

func (g *generator) inside(takesOrLeaves bool, do func()) {
	g.labels = append(g.labels, takesOrLeaves)
	do()
	g.labels = g.labels[:len(g.labels)-1]
	g.put(0x0b)
}

func (g *generator) statements(most int) {
	for range 1 + g.IntN(most) {
		if g.budget < 0 {
			return
		}
		g.statement()
	}
}

func (g *generator) statement() {
	switch g.IntN(15) {
	case 0, 1, 2, 3, 4:
		local := pick(g, g.locals[typeVector]...)
		g.expression(typeVector)
		g.put(0x21, local)
	case 5:
		kind := pick[byte](g, typeI32, typeI64, typeF32, typeF64)
		g.expression(kind)
		g.put(0x21, g.locals[kind][0])
	case 6, 7:
		kind := pick[byte](g, typeVector, typeVector, typeF32, typeF64, typeI64)
		g.put(i32Const, 0)
		g.expression(kind)
		g.code = append(g.code, map[byte]string{typeVector: "\xfd\x0b\x00", typeF32: "\x38\x00", typeF64: "\x39\x00", typeI64: "\x37\x00"}[kind]...)
		g.code = number(g.code, outputAt+128+g.IntN(outputSize-144))
	case 8:
		g.expression(typeVector)
		g.put(0x24, 0)
	case 9:
		g.expression(typeI32)
		g.put(0x04, 0x40)
		g.inside(false, func() {
			g.statements(4)
			if g.IntN(2) == 0 {
				g.put(0x05)
				g.statements(4)
			}
		})
	case 10, 11:
		g.loop()
	case 12:
		g.expression(typeI32)
		if g.IntN(3) > 0 {
			g.put(0x0d, g.target())
			return
		}
		g.put(0x04, 0x40) // the code after the branch is unreachable
		g.inside(false, func() {
			g.expression(typeI32)
			g.put(0x0e, 2, g.target(), g.target(), g.target())
			g.statements(2)
		})
	case 13:
		g.put(0x02, 0x40)
		g.inside(false, func() { g.statements(5) })
	case 14: // memory.copy or memory.fill
		for _, v := range []int{outputAt + 128 + g.IntN(2000), outputAt + 128 + g.IntN(2000), g.IntN(256)} {
			g.code = constant(g.code, i32Const, int64(v))
		}
		g.code = append(g.code, pick(g, "\xfc\x0a\x00\x00", "\xfc\x0b\x00")...)
	}
}

// loop writes a loop that exits the outermost block when the loop counter reaches zero. The check
// is at the head, so it covers every branch to the loop.
func (g *generator) loop() {
	g.put(0x03, 0x40)
	g.inside(false, func() {
		g.put(0x20, loopCounter, i32Const, 1, 0x6b, 0x22, loopCounter, 0x45, 0x0d, byte(len(g.labels)-2))
		g.statements(6)
		if g.IntN(3) > 0 {
			g.expression(typeI32)
			g.put(0x0d, 0)
		}
	})
}

func (g *generator) expression(kind byte) {
	if g.budget < 0 || g.IntN(5) == 0 {
		g.leaf(kind)
		return
	}
	switch kind {
	case typeI32:
		g.integer()
	case typeI64:
		g.long()
	case typeF32:
		g.float(typeF32, 0x92, 0x1f, 0xb6)
	case typeF64:
		g.float(typeF64, 0xa0, 0x21, 0xbb)
	default:
		g.compound()
	}
}

func (g *generator) leaf(kind byte) {
	if g.IntN(3) > 0 {
		g.put(0x20, pick(g, g.locals[kind]...))
		return
	}
	g.put(i32Const, 0)
	g.code = append(g.code, map[byte]string{typeI32: "\x28\x00", typeI64: "\x29\x00", typeF32: "\x2a\x00", typeF64: "\x2b\x00", typeVector: "\xfd\x00\x00"}[kind]...)
	g.code = number(g.code, 1024+8*g.IntN(62))
}

func (g *generator) long() {
	switch g.IntN(3) {
	case 0:
		g.expression(typeF64)
		g.put(0xbd)
	case 1:
		g.expression(typeI32)
		g.put(0xac)
	case 2:
		g.expression(typeI64)
		g.expression(typeI64)
		g.put(pick[byte](g, 0x7c, 0x7d, 0x7e, 0x83, 0x85, 0x86, 0x89))
	}
}

func (g *generator) integer() {
	switch g.IntN(6) {
	case 0:
		g.expression(typeF32)
		g.put(0xbc)
	case 1:
		g.vector(0x1b, typeVector)
		g.put(byte(g.IntN(4)))
	case 2:
		g.vector(0x53, typeVector)
	case 3:
		g.expression(typeF64)
		g.expression(typeF64)
		g.put(0x61 + byte(g.IntN(6)))
	case 4:
		g.expression(typeI64)
		g.put(0xa7)
	case 5:
		g.expression(typeI32)
		g.expression(typeI32)
		g.put(pick[byte](g, 0x6a, 0x6b, 0x6c, 0x71, 0x73, 0x74, 0x77, 0x48))
	}
}

// float writes an expression of a floating-point type. It takes the opcodes of add (the other
// arithmetic opcodes follow it), of extract_lane, and of the conversion from the other
// floating-point type.
func (g *generator) float(kind, add, extract, convert byte) {
	switch g.IntN(4) {
	case 0, 1:
		g.expression(kind)
		g.expression(kind)
		g.put(add + byte(g.IntN(7)))
	case 2:
		g.vector(uint32(extract), typeVector)
		g.put(byte(g.IntN(2)))
	case 3:
		g.expression(typeF32 ^ typeF64 ^ kind)
		g.put(convert)
	}
}

func (g *generator) compound() {
	const v = typeVector
	switch g.IntN(20) {
	case 0, 1, 2, 3, 4:
		g.vector(0xe4+uint32(g.IntN(8)), v, v)
	case 5, 6:
		g.vector(0xf0+uint32(g.IntN(8)), v, v)
	case 7:
		g.vector(pick[uint32](g, 0xe0, 0xe1, 0xe3, 0x67, 0x68, 0x69, 0x6a, 0xec, 0xed, 0xef, 0x74, 0x75, 0x7a, 0x94, 0x5e, 0x5f), v)
	case 8:
		g.vector(pick[uint32](g, 0x4d, 0x60, 0x62, 0x7c, 0x7f, 0x80, 0x87, 0x8a, 0xa0, 0xa1, 0xa7, 0xc0, 0xc7, 0xf8, 0xf9, 0xfa, 0xfb, 0xfc, 0xfd, 0xfe, 0xff), v)
	case 9:
		g.vector(pick[uint32](g, 0x0e, 0x23, 0x41, 0x46, 0x47, 0x4c, 0x4e, 0x4f, 0x50, 0x51, 0x65, 0x6e, 0x7b, 0x82, 0x95, 0x9c, 0xae, 0xb5, 0xba, 0xbc, 0xce, 0xd6, 0xdc), v, v)
	case 10:
		g.vector(0x52, v, v, v)
	case 11:
		g.vector(0x0d, v, v)
		for range 16 {
			g.code = append(g.code, byte(g.IntN(32)))
		}
	case 12:
		g.vector(pick[uint32](g, 0x6b, 0x8c, 0xad, 0xcb), v, typeI32)
	case 13:
		kind := g.IntN(4)
		g.vector([]uint32{0x11, 0x12, 0x13, 0x14}[kind], []byte{typeI32, typeI64, typeF32, typeF64}[kind])
	case 14:
		kind := g.IntN(3)
		g.vector([]uint32{0x1c, 0x20, 0x22}[kind], v, []byte{typeI32, typeF32, typeF64}[kind])
		g.put(byte(g.IntN(2)))
	case 15:
		g.expression(v)
		g.expression(v)
		g.expression(typeI32)
		g.put(0x1b)
	case 16:
		g.expression(v)
		g.put(0x22, pick(g, g.locals[v]...))
	case 17:
		if g.helper {
			g.put(0x23, 0)
			return
		}
		g.expression(v)
		g.expression(v)
		g.put(0x10, 2)
	case 18:
		g.expression(typeI32)
		g.put(0x04, v)
		g.inside(true, func() {
			g.statements(2)
			g.expression(v)
			g.put(0x05)
			g.expression(v)
		})
	case 19:
		g.expression(v)
		g.put(pick[byte](g, 0x02, 0x03), 3) // a block with a vector parameter and result
		g.inside(true, func() {
			g.statements(2)
			g.vector(0xe4, v)
		})
	}
}
