package wasm

import (
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

func set(members ...uint32) (s [256]bool) {
	for _, m := range members {
		s[m] = true
	}
	return s
}

// isScalarFloat reports whether a one-byte opcode has an f32 or f64 operand or result.
func isScalarFloat(opcode byte) bool {
	switch {
	case opcode == op.F32Load, opcode == op.F64Load, opcode == op.F32Store, opcode == op.F64Store, opcode == op.F32Const, opcode == op.F64Const:
		return true
	case opcode >= op.F32Equal && opcode <= 0x66, opcode >= 0x8b && opcode <= op.F64Copysign:
		return true
	case opcode >= 0xa8 && opcode <= 0xab, opcode >= 0xae && opcode <= 0xbf:
		return true
	}
	return false
}

// isVectorFloat reports whether a vector opcode operates on f32 or f64 lanes.
func isVectorFloat(sub uint32) bool {
	switch {
	case sub == op.VecF32Splat, sub == op.VecF64Splat, sub >= 0x1f && sub <= op.VecF64Replace:
		return true
	case sub >= op.VecF32Equal && sub <= 0x4c, sub == op.VecF32Demote, sub == op.VecF64Promote:
		return true
	}
	return nanResult(sub) != 0 || sub >= 0xe0
}

// nanResult returns wasmbin.F32 or wasmbin.F64 if a vector operation can produce a NaN of that type whose
// bits depend on the machine, and 0 otherwise. Sign operations, pmin and pmax only copy bits, so it
// returns 0 for them.
func nanResult(sub uint32) byte {
	switch {
	case sub == op.VecF32Demote, sub >= 0x67 && sub <= 0x6a, sub >= 0xe3 && sub <= 0xe9:
		return wasmbin.F32
	case sub == op.VecF64Promote, sub == 0x74, sub == 0x75, sub == 0x7a, sub == 0x94, sub >= 0xef && sub <= 0xf5:
		return wasmbin.F64
	}
	return 0
}

// nanInsensitiveType returns the operand type of a vector operation whose result does not expose
// the bits of a NaN operand, apart from being a NaN itself. These are arithmetic, comparisons and
// conversions to integers. It returns 0 for all other operations.
func nanInsensitiveType(sub uint32) byte {
	switch {
	case sub == op.VecF64Promote, sub >= op.VecF32Equal && sub <= 0x46, sub == 0xf8, sub == 0xf9:
		return wasmbin.F32
	case sub == op.VecF32Demote, sub >= op.VecF64Equal && sub <= 0x4c, sub == 0xfc, sub == 0xfd:
		return wasmbin.F64
	}
	return nanResult(sub)
}
