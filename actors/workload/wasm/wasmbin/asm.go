package wasmbin

import (
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// Asm is code or a section that is being written. Like append, each method returns the extended slice.
type Asm []byte

// Op appends opcodes, or any other bytes.
func (a Asm) Op(bytes ...byte) Asm { return append(a, bytes...) }

// U32 appends an unsigned LEB128 integer.
func (a Asm) U32(v uint32) Asm { return binary.AppendUvarint(a, uint64(v)) }

// Signed appends a signed LEB128 integer.
func (a Asm) Signed(v int64) Asm {
	for ; v < -0x40 || v >= 0x40; v >>= 7 {
		a = append(a, byte(v)|0x80)
	}
	return append(a, byte(v)&0x7f)
}

// Text appends a string after its length.
func (a Asm) Text(s string) Asm { return append(a.U32(uint32(len(s))), s...) }

// Sized appends bytes after their length.
func (a Asm) Sized(b []byte) Asm { return append(a.U32(uint32(len(b))), b...) }

// Index appends an instruction whose immediate is an index.
func (a Asm) Index(opcode byte, index uint32) Asm { return append(a, opcode).U32(index) }

// Get appends local.get.
func (a Asm) Get(local uint32) Asm { return a.Index(op.LocalGet, local) }

// Set appends local.set.
func (a Asm) Set(local uint32) Asm { return a.Index(op.LocalSet, local) }

// Tee appends local.tee.
func (a Asm) Tee(local uint32) Asm { return a.Index(op.LocalTee, local) }

// GetGlobal appends global.get.
func (a Asm) GetGlobal(global uint32) Asm { return a.Index(op.GlobalGet, global) }

// SetGlobal appends global.set.
func (a Asm) SetGlobal(global uint32) Asm { return a.Index(op.GlobalSet, global) }

// Call appends a direct call.
func (a Asm) Call(function uint32) Asm { return a.Index(op.Call, function) }

// I32 appends i32.const.
func (a Asm) I32(v uint32) Asm { return append(a, op.I32Const).Signed(int64(int32(v))) }

// I64 appends i64.const.
func (a Asm) I64(v int64) Asm { return append(a, op.I64Const).Signed(v) }

// Constant appends an instruction that pushes the number with which value begins, or a null reference.
func (a Asm) Constant(t byte, value []byte) Asm {
	switch t {
	case I32:
		return a.I32(binary.LittleEndian.Uint32(value))
	case I64:
		return a.I64(int64(binary.LittleEndian.Uint64(value)))
	case F32:
		return a.Op(op.F32Const).Op(value[:4]...)
	case F64:
		return a.Op(op.F64Const).Op(value[:8]...)
	case V128:
		return a.Op(op.Vector, op.VecConst).Op(value[:16]...)
	}
	return a.Op(op.RefNull, t)
}

// Zero appends an instruction that pushes zero or null.
func (a Asm) Zero(t byte) Asm { return a.Constant(t, make([]byte, 16)) }

// Load appends an instruction that loads a number or a vector from an offset after an address.
func (a Asm) Load(t byte, offset uint32) Asm {
	if t == V128 {
		return a.Op(op.Vector, op.VecLoad, 0).U32(offset)
	}
	return a.Op(op.I32Load+I32-t, 0).U32(offset)
}

// Store is the counterpart of [Asm.Load].
func (a Asm) Store(t byte, offset uint32) Asm {
	if t == V128 {
		return a.Op(op.Vector, op.VecStore, 0).U32(offset)
	}
	return a.Op(op.I32Store+I32-t, 0).U32(offset)
}

// Body returns the body of a function with the given locals, whose instructions are a and the final end.
func (a Asm) Body(locals ...Locals) []byte {
	return appendVector(nil, locals, Locals.encode).Op(a...).Op(op.End)
}

func appendVector[T any](a Asm, items []T, encode func(T, Asm) Asm) Asm {
	a = a.U32(uint32(len(items)))
	for _, item := range items {
		a = encode(item, a)
	}
	return a
}
