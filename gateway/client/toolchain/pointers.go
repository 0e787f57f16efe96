package toolchain

import (
	"maps"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// This file does for calls through pointers what signatures.go does for direct ones.

// These constants describe the array in signatures.c of the sysroot.
const (
	variantsExport = "__shardy_variants"
	maxPointers    = 1 << 15
)

// A pointerAdapter adapts calls through pointers. The *shape* of a type ignores the sizes of its integers, and the types
// in the table that share a shape are its *variants*, which are numbered from 1. An array in the program's memory has the
// variant of each function in the table. A call that finds another variant than its own goes to a dispatcher instead,
// which finds the pointer in a global.
type pointerAdapter struct {
	*wasmbin.Module
	array       uint32                                    // its address
	pointer     uint32                                    // the global
	variants    map[wasmbin.Signature][]wasmbin.Signature // by shape
	dispatchers map[wasmbin.Signature]uint32              // the position in the table, by the type of the call
}

func shapeOf(s wasmbin.Signature) wasmbin.Signature {
	narrow := func(types string) string {
		return strings.ReplaceAll(types, wasmbin.Types(wasmbin.I64), wasmbin.Types(wasmbin.I32))
	}
	return wasmbin.Signature{Params: narrow(s.Params), Results: narrow(s.Results)}
}

// adaptIndirectCalls lets a call in C reach a function of any type with the same shape. The calls of C++, which checks
// such types, stay as fast as they are.
func adaptIndirectCalls(m *wasmbin.Module) {
	export, ok := m.Export(variantsExport)
	m.DeleteExports(variantsExport)
	if !ok || len(m.Elements) != 1 || m.Tables[0].Min > maxPointers {
		return
	}
	a := pointerAdapter{
		Module:      m,
		array:       uint32((&wasmbin.Reader{Data: m.Globals[export.Index].Init, At: 1}).I64()),
		pointer:     m.AddVariable(wasmbin.I32),
		variants:    map[wasmbin.Signature][]wasmbin.Signature{},
		dispatchers: map[wasmbin.Signature]uint32{},
	}
	a.listVariants()
	names := m.FunctionNames()
	m.Edit(len(m.Functions), func(f int, e *wasmbin.Editor) {
		if isCXX := strings.Contains(names[m.IndexOf(f)], "("); !isCXX {
			a.redirectCalls(e)
		}
	})
	a.addDispatchers()
}

func (a *pointerAdapter) listVariants() {
	table := a.Elements[0]
	numbers := make([]byte, len(table.Functions))
	for n, f := range table.Functions {
		s := a.SignatureOf(f)
		if known := a.variants[shapeOf(s)]; a.variantOf(s) == 0 && len(known) < 255 {
			a.variants[shapeOf(s)] = append(known, s)
		}
		numbers[n] = byte(a.variantOf(s))
	}
	a.Data = append(a.Data, wasmbin.Segment{Address: a.array + table.Offset, Bytes: numbers})
}

// variantOf returns 0 for a type that no function in the table has.
func (a *pointerAdapter) variantOf(s wasmbin.Signature) uint32 {
	return uint32(slices.Index(a.variants[shapeOf(s)], s) + 1)
}

// appendIsVariant appends a test of the pointer on the stack.
func (a *pointerAdapter) appendIsVariant(b wasmbin.Asm, s wasmbin.Signature) wasmbin.Asm {
	return b.Op(op.I32Load8U, 0).U32(a.array).I32(a.variantOf(s)).Op(op.I32Equal)
}

func (a *pointerAdapter) redirectCalls(e *wasmbin.Editor) {
	var pointer *uint32
	for !e.Done() {
		i := e.Next()
		if i.Op != op.CallIndirect {
			continue
		}
		s := a.Types[i.Index]
		if !slices.ContainsFunc(a.variants[shapeOf(s)], func(v wasmbin.Signature) bool { return v != s }) {
			continue
		}
		if _, ok := a.dispatchers[s]; !ok {
			a.dispatchers[s] = a.Tables[0].Min + uint32(len(a.dispatchers))
		}
		if pointer == nil {
			pointer = new(e.AddLocals(1, wasmbin.I32))
		}
		b := e.Asm().Tee(*pointer).SetGlobal(a.pointer).Get(*pointer).I32(a.dispatchers[s])
		e.Insert(i.At, a.appendIsVariant(b.Get(*pointer), s).Op(op.Select))
	}
}

// addDispatchers appends them to the table, which the linker has filled to its end.
func (a *pointerAdapter) addDispatchers() {
	byPosition := func(s, t wasmbin.Signature) int { return int(a.dispatchers[s]) - int(a.dispatchers[t]) }
	for _, s := range slices.SortedFunc(maps.Keys(a.dispatchers), byPosition) {
		var b wasmbin.Asm
		for _, variant := range a.variants[shapeOf(s)] {
			code, _ := adapter(s, variant, a.callThroughPointer(variant))
			b = a.appendIsVariant(b.GetGlobal(a.pointer), variant).Op(op.If, op.Void).Op(code...).Op(op.Return, op.End)
		}
		a.Elements[0].Functions = append(a.Elements[0].Functions, a.AddFunction(s, b.Op(op.Unreachable).Body()))
	}
	a.Tables[0].Size = *wasmbin.FixedSize(a.Tables[0].Min + uint32(len(a.dispatchers)))
}

func (a *pointerAdapter) callThroughPointer(s wasmbin.Signature) wasmbin.Asm {
	return wasmbin.Asm{}.GetGlobal(a.pointer).Index(op.CallIndirect, a.TypeIndex(s)).U32(0)
}
