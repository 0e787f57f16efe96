package wasm

import (
	"bytes"
	"slices"
)

// wazero 1.12.0 miscompiles some instructions. All workers with the same kind of CPU then return the same wrong result,
// which voting cannot detect. The tests in cmd/shardy/e2e/engines reveal each of these faults:
//
//   - On ARM64, a remainder is a division and a multiply-subtract. If registers are scarce between the two, wazero
//     reloads a quotient that it has never stored. The module therefore spells the steps out.
//   - On ARM64, i32.popcnt counts all 64 bits of a register, whose upper half is set after a signed load. The operand
//     is therefore extended first.
//   - On ARM64 and x86, many instructions become sequences that write a temporary register twice. If the end of the
//     basic block, or a call in it, wants an operand in that register, wazero reloads it there and loses the temporary.
//     Such an instruction therefore gets a basic block of its own.

// blockBoundary is an empty block. wazero starts a new basic block after it, and other engines remove it.
var blockBoundary = []byte{opBlock, 0x40, opEnd}

// portableBody returns the body of function f with the workarounds. Applying it again changes nothing.
func (m *module) portableBody(f int) ([]byte, error) {
	c, locals, err := m.openBody(f, unlimited)
	if err != nil {
		return nil, err
	}
	declarations := c.b[:c.at]
	var out []byte
	var previous, beforePrevious instruction
	var hasRemainder bool
	floats := m.newFloatFinder(f, declarations)
	copied := c.at
	for !c.done() {
		i := m.decode(c, locals)
		if !c.ok() {
			return nil, c.err
		}
		floats.visit(i)
		var replacement []byte
		switch {
		case i.op == opI32RemS, i.op == opI32RemU, i.op == opI64RemS, i.op == opI64RemU:
			hasRemainder = true
			replacement = appendRemainder(nil, i.op, uint32(locals), mayBeMinusOne(c.b, previous))
		case i.op == opLocalTee, i.op == opLocalSet:
			replacement = reverseScalarNaN(c, i)
			floats.seen = floats.seen || c.at != i.end
		case i.op == opI32Popcnt:
			replacement = []byte{opI64ExtendU, opI64Popcnt, opI32Wrap}
		case beforePrevious.op == opBlock && previous.op == opEnd && bytes.HasPrefix(c.b[i.end:], blockBoundary):
		case isSequence(i), (i.op == opSelect || i.op == opSelectTyped) && floats.mayBeOnTop(c.b[i.end:]):
			replacement = slices.Concat(blockBoundary, c.b[i.at:i.end], blockBoundary)
		}
		if replacement != nil {
			out = append(append(out, c.b[copied:i.at]...), replacement...)
			copied = c.at
		}
		beforePrevious = previous
		previous = i
	}
	if out == nil {
		return c.b, nil
	}
	if hasRemainder {
		declarations = append(incrementLength(incrementLength(declarations)), 2, typeI32, 2, typeI64)
	}
	return slices.Concat(declarations, out, c.b[copied:]), nil
}

// reverseScalarNaN moves c past the code of scalarNaN, if that starts with i, and returns x != x ? NaN : x in its place.
// It also moves past code that has this form already. A select whose first operand is a constant is safe, and a basic
// block for every stored float would make large functions compile many times more slowly.
func reverseScalarNaN(c *cursor, i instruction) []byte {
	nan, equal := canonicalF32, byte(opF32Equal)
	if bytes.HasPrefix(c.b[i.end:], canonicalF64) {
		nan, equal = canonicalF64, opF64Equal
	} else if !bytes.HasPrefix(c.b[i.end:], nan) {
		return nil
	}
	get := appendU32([]byte{opLocalGet}, i.arg)
	notEqual := equal + 1
	reversed := slices.Concat(appendU32([]byte{opLocalSet}, i.arg), nan, get, get, get, []byte{notEqual, opSelect})
	if original := scalarNaN(nil, i.arg, nan, equal); bytes.HasPrefix(c.b[i.at:], original) {
		c.at = i.at + len(original)
		return reversed
	}
	if bytes.HasPrefix(c.b[i.at:], reversed) {
		c.at = i.at + len(reversed)
	}
	return nil
}

// isSequence reports whether wazero may compile an instruction to a sequence that reads an operand after it has begun
// to write a temporary. The same holds for a select of floats or vectors.
func isSequence(i instruction) bool {
	if i.op == opVector {
		return i.sub > vecConst && !simpleVector[i.sub]
	}
	return i.op == opF32Copysign || i.op == opF64Copysign
}

// simpleVector is the set of frequent vector operations that are not such sequences.
var simpleVector = set(
	0x4e, 0x50, 0x51, // and, or, xor
	0x5c, 0x5d, // loads that clear the other lanes
	0x6e, 0x71, 0x8e, 0x91, 0xae, 0xb1, 0xce, 0xd1, // integer add and sub
	0x95, 0xb5, 0xba, // mul of 16 and 32 bits, dot
	0x87, 0x88, 0x89, 0x8a, 0xa7, 0xa8, 0xa9, 0xaa, // extend
	0xe4, 0xe5, 0xe6, 0xe7, 0xf0, 0xf1, 0xf2, 0xf3, // floating-point add, sub, mul and div
	0x76, 0x77, 0x78, 0x79, 0x96, 0x97, 0x98, 0x99, 0xb6, 0xb7, 0xb8, 0xb9, // integer min and max
	0x0f, 0x10, 0x11, 0x12, // integer splat
	0x15, 0x16, 0x18, 0x19, 0x1b, 0x1d, 0x58, 0x59, 0x5a, 0x5b, // extract and store an integer lane
	vecShuffle, vecF32Splat, vecF64Splat, vecF32Equal, vecF64Equal,
)

// mayBeMinusOne reports whether the top of the stack can be -1 after instruction i.
func mayBeMinusOne(code []byte, i instruction) bool {
	operand := cursor{b: code, at: i.at + 1}
	return i.op != opI32Const && i.op != opI64Const || operand.signed(64) == -1
}

// appendRemainder appends x - x/y*y in place of the remainder instruction op. The division traps on zero as op does.
// The locals from scratch on are two i32 and two i64.
func appendRemainder(b []byte, op byte, scratch uint32, minusOne bool) []byte {
	var constant, notEqual, multiply, subtract byte = opI32Const, opI32NotEqual, opI32Mul, opI32Sub
	if op >= opI64RemS {
		constant, notEqual, multiply, subtract = opI64Const, opI64NotEqual, opI64Mul, opI64Sub
		scratch += 2
	}
	x, y := scratch, scratch+1
	if minusOne && (op == opI32RemS || op == opI64RemS) {
		// The least integer has a remainder by -1, but no quotient. The divisor 1 gives the same remainders.
		b = appendU32(append(b, opLocalTee), y)
		b = appendU32(append(b, constant, 1, opLocalGet), y)
		b = append(AppendSigned(append(b, constant), -1), notEqual, opSelect)
	}
	b = appendU32(append(b, opLocalSet), y)
	b = appendU32(append(b, opLocalTee), x)
	b = appendU32(append(b, opLocalGet), x)
	b = appendU32(append(b, opLocalGet), y)
	b = appendU32(append(b, op-remainderAfterDivision, opLocalGet), y)
	return append(b, multiply, subtract)
}
