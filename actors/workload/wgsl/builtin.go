package wgsl

import "github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"

const (
	scratchWords  = 5 // i32 scratch locals, which precede the vector local
	inlinedValues = 4 // locals for the arguments of an inlined call, which follow the vector local
)

// builtin emits code that applies a built-in function or a division to the count values on the
// stack, with the results that WGSL specifies.
func (c *code) builtin(name string, kind kind, count int) {
	switch name {
	case "i32", "u32":
		return
	case "bool":
		c.word(0)
		c.op(op.I32NotEqual)
		return
	case "countOneBits":
		c.op(op.I32Popcnt)
		return
	case "countLeadingZeros":
		c.op(op.I32Clz)
		return
	case "countTrailingZeros":
		c.op(op.I32Ctz)
		return
	}
	for i := count - 1; i >= 0; i-- {
		c.set(c.scratch + uint32(i))
	}
	x, y, z := c.scratch, c.scratch+1, c.scratch+2
	u := unsigned(kind)
	switch name {
	case "min":
		c.pick(x, y, op.I32LessS+u)
	case "max":
		c.pick(x, y, op.I32GreaterS+u)
	case "clamp":
		c.pick(x, y, op.I32GreaterS+u)
		c.set(x)
		c.pick(x, z, op.I32LessS+u)
	case "select":
		c.get(y)
		c.get(x)
		c.get(z)
		c.op(op.Select)
	case "abs":
		c.abs(x, u)
	case "firstLeadingBit":
		c.firstLeadingBit(x, u)
	case "extractBits":
		c.extractBits(x, y, z, u)
	case "dot4I8Packed":
		c.dot(x, y, 0x87) // sign-extend the bytes
	case "dot4U8Packed":
		c.dot(x, y, 0x89)
	case "/":
		c.quotient(x, y, u)
	case "%":
		c.remainder(x, y, u)
	default:
		panic("kernel: no code for " + name) // the parser accepts only the names above
	}
}

// pick emits code that pushes a if the comparison of a with b holds, and b otherwise.
func (c *code) pick(a, b uint32, comparison byte) {
	c.get(a)
	c.get(b)
	c.get(a)
	c.get(b)
	c.op(comparison)
	c.op(op.Select)
}

func (c *code) abs(x uint32, unsigned byte) {
	if unsigned == 1 {
		c.get(x)
		return
	}
	c.word(0)
	c.get(x)
	c.op(op.I32Sub)
	c.get(x)
	c.get(x)
	c.word(0)
	c.op(op.I32LessS)
	c.op(op.Select)
}

func (c *code) firstLeadingBit(x uint32, unsigned byte) {
	c.word(31)
	c.get(x)
	if unsigned == 0 { // for a negative number, find the first zero bit
		c.get(x)
		c.word(31)
		c.op(op.I32ShrS)
		c.op(op.I32Xor)
	}
	c.op(op.I32Clz)
	c.op(op.I32Sub)
}

// extractBits emits code that extracts count bits starting at offset. Both are clamped to the 32
// bits of the word.
func (c *code) extractBits(x, offset, count uint32, unsigned byte) {
	rest := c.scratch + 3
	c.word(32)
	c.set(rest)
	c.pick(offset, rest, op.I32LessS+1)
	c.set(offset)
	c.word(32)
	c.get(offset)
	c.op(op.I32Sub)
	c.set(rest)
	c.pick(count, rest, op.I32LessS+1)
	c.set(count)
	c.word(0)
	c.get(x)
	c.get(rest)
	c.get(count)
	c.op(op.I32Sub)
	c.op(op.I32Shl)
	c.word(32)
	c.get(count)
	c.op(op.I32Sub)
	c.op(op.I32ShrS + unsigned)
	c.get(count)
	c.op(op.I32IsZero)
	c.op(op.Select)
}

// dot emits code for the dot product of two words of four bytes each.
func (c *code) dot(x, y uint32, extend byte) {
	vector := c.scratch + scratchWords
	for _, v := range []uint32{x, y} {
		c.get(v)
		c.op(op.Vector, 0x11)         // i32x4.splat
		c.op(op.Vector, extend, 0x01) // i16x8.extend_low_i8x16
	}
	c.op(op.Vector, 0xba, 0x01) // i32x4.dot_i16x8_s
	c.number(op.LocalTee, vector)
	c.op(op.Vector, 0x1b, 0) // i32x4.extract_lane
	c.get(vector)
	c.op(op.Vector, 0x1b, 1)
	c.op(op.I32Add)
}

// quotient emits code for x / y. As in WGSL, the result is x for a division by zero and for the
// most negative i32 divided by -1.
func (c *code) quotient(x, y uint32, unsigned byte) {
	one := c.scratch + 2
	c.word(1)
	c.get(y)
	c.get(y)
	c.op(op.I32IsZero)
	if unsigned == 0 {
		c.get(x)
		c.word(1 << 31)
		c.op(op.I32Equal)
		c.get(y)
		c.word(^uint32(0))
		c.op(op.I32Equal)
		c.op(op.I32And)
		c.op(op.I32Or)
	}
	c.op(op.Select)
	c.set(one)
	c.get(x)
	c.get(one)
	c.op(op.I32DivS + unsigned)
}

// remainder emits code for x % y. As in WGSL, the result is 0 where the quotient is undefined.
// WebAssembly already returns 0 for a divisor of -1.
func (c *code) remainder(x, y uint32, unsigned byte) {
	c.get(x)
	c.word(1)
	c.get(y)
	c.get(y)
	c.op(op.I32IsZero)
	c.op(op.Select)
	c.op(op.I32RemS + unsigned)
}
