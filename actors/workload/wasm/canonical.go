package wasm

import (
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// The bit pattern of a NaN depends on the machine and even on the engine's compilation tier.
// Whether a value is a NaN does not. Scalars are therefore canonicalised only where their bits
// become observable: before a store, a reinterpretation or the sign operand of a copysign, and when
// they are moved into a vector. A vector has no static lane type, so only the instruction that
// produced it shows whether it holds f32 or f64 values. planRepairs follows each vector from that
// instruction to the points where its bits become observable.

// These instructions push the canonical NaN.
var (
	canonicalF32 = []byte{op.F32Const, 0, 0, 0xc0, 0x7f}
	canonicalF64 = []byte{op.F64Const, 0, 0, 0, 0, 0, 0, 0xf8, 0x7f}
)

// planNaN appends an edit that canonicalises the scalar on top of the stack, if instruction i would
// expose the bits of a NaN.
func planNaN(edits []edit, i *wasmbin.Instruction) []edit {
	switch i.Op {
	case op.F32Store, op.I32Reinterp, op.F32Copysign:
		return append(edits, edit{at: i.At, kind: editF32})
	case op.F64Store, op.I64Reinterp, op.F64Copysign:
		return append(edits, edit{at: i.At, kind: editF64})
	case op.Vector:
		switch i.Sub {
		case op.VecF32Splat, op.VecF32Replace:
			return append(edits, edit{at: i.At, kind: editF32})
		case op.VecF64Splat, op.VecF64Replace:
			return append(edits, edit{at: i.At, kind: editF64})
		}
	}
	return edits
}

// planVectors returns the edits that canonicalise NaNs in the vectors of function f. It uses
// planEager if first (Options.First) is set or if planRepairs fails.
func planVectors(m *wasmbin.Module, f int, first bool) []edit {
	if !first {
		if edits, ok := planRepairs(m, f); ok {
			return edits
		}
	}
	return planEager(m.Code(f))
}

// planEager canonicalises the result of every vector arithmetic instruction immediately, unless the
// next instruction consumes it as a float of the same type. This is the behaviour of rewriter
// version 1.
func planEager(c *wasmbin.Code) (edits []edit) {
	for !c.Done() {
		i := c.Next()
		if i.Op != op.Vector {
			continue
		}
		resultType := nanResult(i.Sub)
		if resultType == 0 || resultType == nextOperandType(c) {
			continue
		}
		kind := editVectorF32
		if resultType == wasmbin.F64 {
			kind = editVectorF64
		}
		edits = append(edits, edit{at: i.End, kind: kind, local: onStack})
	}
	return edits
}

// nextOperandType returns the float type as which the next instruction consumes the top of the
// stack, provided that it does not expose the bits of a NaN. Otherwise it returns 0.
func nextOperandType(c *wasmbin.Code) byte {
	if next := c.Peek(c.At); next.Op == op.Vector {
		return nanInsensitiveType(next.Sub)
	}
	return 0
}

// scalarNaN appends code that replaces the value x on top of the stack with x == x ? x : NaN.
func scalarNaN(b wasmbin.Asm, local uint32, nan []byte, equal byte) wasmbin.Asm {
	return b.Tee(local).Op(nan...).Get(local).Get(local).Op(equal, op.Select)
}

// vectorNaN is like scalarNaN for every lane of a vector. The nan argument is one half of the
// vector constant.
func vectorNaN(b wasmbin.Asm, local uint32, nan []byte, equal byte) wasmbin.Asm {
	b = b.Tee(local).Op(op.Vector, op.VecConst).Op(nan...).Op(nan...)
	return b.Get(local).Get(local).Op(op.Vector, equal, op.Vector, op.VecBitselect)
}
