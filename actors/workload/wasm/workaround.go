package wasm

import (
	"bytes"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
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
var blockBoundary = []byte{op.Block, op.Void, op.End}

// addWorkarounds rewrites every function. Applying it again changes nothing.
func addWorkarounds(m *wasmbin.Module) {
	floatGlobals := slices.ContainsFunc(m.Globals, func(g wasmbin.Global) bool { return !isInteger(g.Type) })
	m.Edit(len(m.Functions), func(_ int, e *wasmbin.Editor) {
		var previous wasmbin.Instruction
		var beforePrevious byte
		var hasRemainder bool
		floats := floatFinder{code: e.Code, globals: floatGlobals}
		for !e.Done() {
			i := e.Next()
			floats.visit(i)
			switch {
			case i.Op == op.I32RemS, i.Op == op.I32RemU, i.Op == op.I64RemS, i.Op == op.I64RemU:
				hasRemainder = true
				e.Replace(i, appendRemainder(e.Asm(), i.Op, uint32(e.Locals), mayBeMinusOne(&previous)))
			case i.Op == op.LocalTee, i.Op == op.LocalSet:
				reverseScalarNaN(e, i)
				floats.seen = floats.seen || e.At != i.End
			case i.Op == op.I32Popcnt:
				e.Replace(i, e.Asm().Op(op.I64ExtendU, op.I64Popcnt, op.I32Wrap))
			case beforePrevious == op.Block && previous.Op == op.End && bytes.HasPrefix(e.Rest(), blockBoundary):
			case isSequence(i), (i.Op == op.Select || i.Op == op.SelectTyped) && floats.mayBeOnTop():
				e.Insert(i.At, blockBoundary)
				e.Insert(i.End, blockBoundary)
			}
			beforePrevious = previous.Op
			previous.Op = i.Op
			previous.Value = i.Value
		}
		if hasRemainder {
			e.AddLocals(2, wasmbin.I32)
			e.AddLocals(2, wasmbin.I64)
		}
	})
}

// reverseScalarNaN moves e past the code of scalarNaN, if that starts with i, and puts x != x ? NaN : x in its place.
// It also moves past code that has this form already. A select whose first operand is a constant is safe, and a basic
// block for every stored float would make large functions compile many times more slowly.
func reverseScalarNaN(e *wasmbin.Editor, i *wasmbin.Instruction) {
	nan, equal := canonicalF32, byte(op.F32Equal)
	if bytes.HasPrefix(e.Rest(), canonicalF64) {
		nan, equal = canonicalF64, op.F64Equal
	} else if !bytes.HasPrefix(e.Rest(), nan) {
		return
	}
	x := i.Index
	notEqual := equal + 1
	reversed := e.Asm().Set(x).Op(nan...).Get(x).Get(x).Get(x).Op(notEqual, op.Select)
	if original := scalarNaN(nil, x, nan, equal); bytes.HasPrefix(e.Data[i.At:], original) {
		e.At = i.At + len(original)
		e.Splice(i.At, e.At, reversed)
	} else if bytes.HasPrefix(e.Data[i.At:], reversed) {
		e.At = i.At + len(reversed)
	}
}

// isSequence reports whether wazero may compile an instruction to a sequence that reads an operand after it has begun
// to write a temporary. The same holds for a select of floats or vectors.
func isSequence(i *wasmbin.Instruction) bool {
	if i.Op == op.Vector {
		return i.Sub > op.VecConst && !simpleVector[i.Sub]
	}
	return i.Op == op.F32Copysign || i.Op == op.F64Copysign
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
	op.VecShuffle, op.VecF32Splat, op.VecF64Splat, op.VecF32Equal, op.VecF64Equal,
)

// mayBeMinusOne reports whether the top of the stack can be -1 after instruction i.
func mayBeMinusOne(i *wasmbin.Instruction) bool {
	return i.Op != op.I32Const && i.Op != op.I64Const || i.Value == -1
}

// appendRemainder appends x - x/y*y in place of the remainder instruction. Both trap on a divisor of zero.
// The locals from scratch on are two i32 and two i64.
func appendRemainder(b wasmbin.Asm, opcode byte, scratch uint32, minusOne bool) wasmbin.Asm {
	const afterDivision = op.I32RemS - op.I32DivS // the distance from each division to its remainder
	var constant, notEqual, multiply, subtract byte = op.I32Const, op.I32NotEqual, op.I32Mul, op.I32Sub
	if opcode >= op.I64RemS {
		constant, notEqual, multiply, subtract = op.I64Const, op.I64NotEqual, op.I64Mul, op.I64Sub
		scratch += 2
	}
	x, y := scratch, scratch+1
	if minusOne && (opcode == op.I32RemS || opcode == op.I64RemS) {
		// The least integer has a remainder by -1, but no quotient. The divisor 1 gives the same remainders.
		b = b.Tee(y).Op(constant, 1).Get(y).Op(constant).Signed(-1).Op(notEqual, op.Select)
	}
	return b.Set(y).Tee(x).Get(x).Get(y).Op(opcode-afterDivision).Get(y).Op(multiply, subtract)
}
