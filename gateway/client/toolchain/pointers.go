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

// A pointerAdapter adapts calls through pointers. The types of the functions in the table are the *variants*, which are
// numbered from 1. An array in the program's memory has the variant of each function, or 0 if calls of it are not adapted.
//
// A call that finds another variant than its own goes to the *dispatcher* for its type instead, which finds the pointer in
// a global. That passes the arguments, as 64-bit integers, to the one *converter*, which makes the call that the variant needs.
// The code therefore grows with the sum of the numbers of call types and variants, and not with their product.
type pointerAdapter struct {
	*wasmbin.Module
	array       uint32 // its address
	pointer     uint32 // the global
	variants    []wasmbin.Signature
	width       int                          // the most parameters that a variant has
	dispatchers map[wasmbin.Signature]uint32 // the position in the table, by the type of the call
}

// A type's *kinds* have four bits for its result, followed by four for each parameter. One of the four is set.
const (
	absentKind = 1 << iota
	integerKind
	floatKind
	doubleKind

	anyValue  = integerKind | floatKind | doubleKind
	kindBits  = 4
	maxParams = 64/kindBits - 1
)

var kindOfType = map[byte]uint64{wasmbin.I32: integerKind, wasmbin.I64: integerKind, wasmbin.F32: floatKind, wasmbin.F64: doubleKind}

// kindsOf reports false for a type whose calls are not adapted.
func kindsOf(s wasmbin.Signature) (kinds uint64, ok bool) {
	ok = len(s.Results) <= 1 && len(s.Params) <= maxParams
	add := func(position int, types string) {
		kind := uint64(absentKind)
		if types != "" {
			kind = kindOfType[types[0]]
		}
		ok = ok && kind != 0
		kinds |= kind << (position * kindBits)
	}
	add(0, s.Results)
	for n := range maxParams {
		add(1+n, s.Params[min(n, len(s.Params)):])
	}
	return kinds, ok
}

// conflicts returns the kinds that a call of a function must not have: any other value where the function has one.
func conflicts(function wasmbin.Signature) (mask uint64) {
	kinds, _ := kindsOf(function)
	for shift := 0; shift < 64; shift += kindBits {
		if kind := kinds >> shift & anyValue; kind != 0 {
			mask |= (anyValue &^ kind) << shift
		}
	}
	return mask
}

// adaptIndirectCalls lets a call reach a function with other sizes of integers, and with more or fewer parameters or results.
func adaptIndirectCalls(m *wasmbin.Module) {
	array, ok := takeAddress(m, variantsExport)
	if !ok || len(m.Elements) != 1 || m.Tables[0].Min > maxPointers {
		return
	}
	a := pointerAdapter{
		Module:      m,
		array:       array,
		pointer:     m.AddVariable(wasmbin.I32),
		dispatchers: map[wasmbin.Signature]uint32{},
	}
	a.listVariants()
	m.Edit(len(m.Functions), func(_ int, e *wasmbin.Editor) { a.redirectCalls(e) })
	a.addDispatchers()
}

// listVariants leaves out the functions that have a parameter for the address of their further arguments or of their result.
func (a *pointerAdapter) listVariants() {
	table := a.Elements[0]
	names := a.FunctionNames()
	exact := listedFunctions(a.Module, variadicSection, exactSection)
	numbers := make([]byte, len(table.Functions))
	for n, f := range table.Functions {
		s := a.SignatureOf(f)
		name, _, _ := strings.Cut(names[f], ".") // Link-time optimisation numbers static functions of the same name.
		if _, ok := kindsOf(s); !ok || exact[name] || strings.Contains(names[f], "...)") {
			continue
		}
		if a.variantOf(s) == 0 && len(a.variants) < 255 {
			a.variants = append(a.variants, s)
			a.width = max(a.width, len(s.Params))
		}
		numbers[n] = byte(a.variantOf(s))
	}
	a.Data = append(a.Data, wasmbin.Segment{Address: a.array + table.Offset, Bytes: numbers})
}

// variantOf returns 0 for a type that is no variant.
func (a *pointerAdapter) variantOf(s wasmbin.Signature) uint32 {
	return uint32(slices.Index(a.variants, s) + 1)
}

// appendVariant replaces the pointer on the stack with its function's variant.
func (a *pointerAdapter) appendVariant(b wasmbin.Asm) wasmbin.Asm {
	return b.Op(op.I32Load8U, 0).U32(a.array)
}

func (a *pointerAdapter) redirectCalls(e *wasmbin.Editor) {
	var pointer *uint32
	for !e.Done() {
		i := e.Next()
		if i.Op != op.CallIndirect {
			continue
		}
		s := a.Types[i.Index]
		if _, ok := kindsOf(s); !ok {
			continue
		}
		if _, ok := a.dispatchers[s]; !ok {
			a.dispatchers[s] = a.Tables[0].Min + uint32(len(a.dispatchers))
		}
		if pointer == nil {
			pointer = new(e.AddLocals(1, wasmbin.I32))
		}
		b := e.Asm().Tee(*pointer).SetGlobal(a.pointer).Get(*pointer).I32(a.dispatchers[s])
		e.Insert(i.At, a.appendVariant(b.Get(*pointer)).I32(a.variantOf(s)).Op(op.I32Equal, op.Select))
	}
}

// addDispatchers appends them to the table, which the linker has filled to its end.
func (a *pointerAdapter) addDispatchers() {
	converter := a.addConverter()
	byPosition := func(s, t wasmbin.Signature) int { return int(a.dispatchers[s]) - int(a.dispatchers[t]) }
	for _, s := range slices.SortedFunc(maps.Keys(a.dispatchers), byPosition) {
		a.Elements[0].Functions = append(a.Elements[0].Functions, a.AddFunction(s, a.dispatcher(s, converter).Body()))
	}
	a.Tables[0].Size = *wasmbin.FixedSize(a.Tables[0].Min + uint32(len(a.dispatchers)))
}

func (a *pointerAdapter) dispatcher(call wasmbin.Signature, converter uint32) (b wasmbin.Asm) {
	b = a.appendVariant(b.GetGlobal(a.pointer)).Op(op.I32IsZero, op.If, op.Void)
	for n := range len(call.Params) {
		b = b.Get(uint32(n))
	}
	b = a.appendCall(b.GetGlobal(a.pointer), call).Op(op.Return, op.End)
	kinds, _ := kindsOf(call)
	b = b.GetGlobal(a.pointer).I64(int64(kinds))
	for n := range a.width {
		if n < len(call.Params) {
			b = b.Get(uint32(n)).Op(toBits[call.Params[n]]...)
		} else {
			b = b.I64(0)
		}
	}
	b = b.Call(converter)
	if call.Results == "" {
		return b.Op(op.Drop)
	}
	return b.Op(fromBits[call.Results[0]]...)
}

// These instructions convert a value of each type to a 64-bit integer, and back.
var (
	toBits   = map[byte][]byte{wasmbin.I32: {op.I64ExtendU}, wasmbin.F32: {op.I32Reinterp, op.I64ExtendU}, wasmbin.F64: {op.I64Reinterp}}
	fromBits = map[byte][]byte{wasmbin.I32: {op.I32Wrap}, wasmbin.F32: {op.I32Wrap, op.F32Reinterp}, wasmbin.F64: {op.F64Reinterp}}
)

// addConverter adds a function of the pointer, the kinds of the call and its arguments.
func (a *pointerAdapter) addConverter() uint32 {
	const pointer, kinds, firstArgument = 0, 1, 2
	i64 := wasmbin.Types(wasmbin.I64)
	own := wasmbin.Signature{Params: wasmbin.Types(wasmbin.I32) + strings.Repeat(i64, 1+a.width), Results: i64}
	lacks := func(b wasmbin.Asm, mask uint64) wasmbin.Asm {
		return b.Get(kinds).I64(int64(mask)).Op(op.I64And, op.I64IsZero)
	}
	var b wasmbin.Asm
	for _, s := range a.variants {
		b = a.appendVariant(b.Get(pointer)).I32(a.variantOf(s)).Op(op.I32Equal, op.If, op.Void)
		b = lacks(b, conflicts(s))
		// A function that returns a structure has no result, but a further parameter for its address. A call that expects a
		// result and lacks a parameter may mean such a function.
		if s.Results == "" && s.Params != "" {
			b = lacks(lacks(b, anyValue), absentKind<<(len(s.Params)*kindBits)).Op(op.I32Or, op.I32And)
		}
		b = b.Op(op.If, op.Void)
		for n, t := range []byte(s.Params) {
			b = b.Get(uint32(firstArgument + n)).Op(fromBits[t]...)
		}
		b = a.appendCall(b.Get(pointer), s)
		if s.Results == "" {
			b = b.I64(0)
		} else {
			b = b.Op(toBits[s.Results[0]]...)
		}
		b = b.Op(op.Return, op.End, op.End)
	}
	// No variant has as many parameters as the converter, so this call traps with the engine's words for a wrong type.
	for n := range len(own.Params) {
		b = b.Get(uint32(n))
	}
	return a.AddFunction(own, a.appendCall(b.Get(pointer), own).Body())
}

// appendCall appends a call of the pointer on the stack.
func (a *pointerAdapter) appendCall(b wasmbin.Asm, s wasmbin.Signature) wasmbin.Asm {
	return b.Index(op.CallIndirect, a.TypeIndex(s)).U32(0)
}
