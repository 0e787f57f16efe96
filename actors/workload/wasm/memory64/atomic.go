package memory64

import (
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// Threads take turns only at calls and at the starts of loops. Plain instructions without either are therefore atomic.

// These are the kinds of atomic accesses, in the order of their opcodes. Each has one opcode for each of atomicWidths.
const (
	atomicLoad = iota
	atomicStore
	atomicAdd
	atomicSub
	atomicAnd
	atomicOr
	atomicXor
	atomicExchange
	atomicCompareExchange
)

// An atomicWidth has the type of an access's values, the bits that it accesses, and the plain instructions for it.
type atomicWidth struct {
	valueType   byte
	bits        int
	load, store byte
}

var atomicWidths = []atomicWidth{
	{valueType: wasmbin.I32, bits: 32, load: op.I32Load, store: op.I32Store},
	{valueType: wasmbin.I64, bits: 64, load: op.I64Load, store: op.I64Store},
	{valueType: wasmbin.I32, bits: 8, load: op.I32Load8U, store: op.I32Store8},
	{valueType: wasmbin.I32, bits: 16, load: op.I32Load16U, store: op.I32Store16},
	{valueType: wasmbin.I64, bits: 8, load: op.I64Load8U, store: op.I64Store8},
	{valueType: wasmbin.I64, bits: 16, load: op.I64Load16U, store: op.I64Store16},
	{valueType: wasmbin.I64, bits: 32, load: op.I64Load32U, store: op.I64Store32},
}

// atomicOperations has the instructions for the kinds from atomicAdd to atomicXor, by the type of their values.
var atomicOperations = map[byte][]byte{
	wasmbin.I32: {op.I32Add, op.I32Sub, op.I32And, op.I32Or, op.I32Xor},
	wasmbin.I64: {op.I64Add, op.I64Sub, op.I64And, op.I64Or, op.I64Xor},
}

// atomicLocals is the number of locals that an update needs for its values.
const atomicLocals = 3

// lowerAtomics replaces the atomic instructions of a function with plain ones, whose addresses still have 64 bits.
func lowerAtomics(e *wasmbin.Editor) {
	values := map[byte]uint32{} // the first of the atomicLocals for each type
	var address uint32
	for !e.Done() {
		i := e.Next()
		if i.Op != op.Atomic {
			continue
		}
		if i.Sub == op.AtomicFence {
			e.Replace(i, nil)
			continue
		}
		number := int(i.Sub) - op.AtomicLoad
		kind := number / len(atomicWidths)
		if number < 0 || kind > atomicCompareExchange {
			wasmbin.FailAt(e.Base+i.At, wasmbin.ErrThreads, "the code waits with an atomic instruction: use the functions of pthread.h")
		}
		w := atomicWidths[number%len(atomicWidths)]
		if kind <= atomicStore {
			e.Replace(i, appendAccess(nil, []byte{w.load, w.store}[kind], i.Value))
			continue
		}
		if len(values) == 0 {
			address = e.AddLocals(1, wasmbin.I64)
		}
		if _, ok := values[w.valueType]; !ok {
			values[w.valueType] = e.AddLocals(atomicLocals, w.valueType)
		}
		e.Replace(i, w.update(kind, i.Value, address, values[w.valueType]))
	}
}

func appendAccess(b asm, opcode byte, offset int64) asm {
	return binary.AppendUvarint(b.Op(opcode, 0), uint64(offset))
}

// update returns the code that changes a value in the memory, and pushes the old one.
func (w atomicWidth) update(kind int, offset int64, address, values uint32) asm {
	operand, old, expected := values, values+1, values+2
	b := asm{}.Set(operand)
	if kind == atomicCompareExchange {
		b = b.Set(expected)
	}
	b = appendAccess(b.Tee(address), w.load, offset).Set(old).Get(address)
	switch kind {
	case atomicExchange:
		b = b.Get(operand)
	case atomicCompareExchange:
		b = w.appendEqual(b.Get(operand).Get(old).Get(old).Get(expected)).Op(op.Select)
	default:
		b = b.Get(old).Get(operand).Op(atomicOperations[w.valueType][kind-atomicAdd])
	}
	return appendAccess(b, w.store, offset).Get(old)
}

// appendEqual appends a comparison that ignores the bits of its second operand beyond the width.
func (w atomicWidth) appendEqual(b asm) asm {
	mask := uint64(1)<<w.bits - 1
	if w.valueType == wasmbin.I32 {
		return b.I32(uint32(mask)).Op(op.I32And, op.I32Equal)
	}
	return b.I64(int64(mask)).Op(op.I64And, op.I64Equal)
}
