// Package memory64 lowers a program that LLVM has linked for wasm64 to one with a 32-bit memory, which every engine runs.
//
// The program keeps computing with 64 bits. Only an operand that is an address, a length or the index of a function is
// converted, and it saturates: a value beyond 32 bits becomes the highest one. No memory or table is that large, so the
// instruction traps as it would with 64 bits, instead of reaching a valid address. An operand whose range is known is
// simply truncated; see span.go.
//
// The stack pointer and the values of exceptions become 32-bit numbers too, because package link inspects them. Atomic
// instructions become plain ones.
//
// Time and memory are almost linear in the size of the program. The input is trusted to be valid, since the user's own
// linker has written it. Admission validates the result like any other program.
//
// This package is not offered to other programs, and may change in any release.
package memory64

import (
	"bytes"
	"math"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// Section is the name of the custom section that marks a lowered program. Such a program has its stack at the start
// of its memory, and its conversions use no fuel.
const Section = "shardy:memory64"

// MaxMemory is the largest memory of a lowered program, in bytes. It is that of the largest job.
const MaxMemory = 3584 << 20

const (
	pageBytes    = 64 << 10
	stackPointer = 0 // the index of the global
)

// Dialect is that of the programs that [Lower] accepts.
var Dialect = wasmbin.Dialect{Exceptions: true, Memory64: true}

// Lower gives a module a 32-bit memory. It refuses with [wasmbin.Fail].
func Lower(m *wasmbin.Module) { lower(m, true) }

// lower saturates every operand unless usesSpans is set. A test compares the two results.
func lower(m *wasmbin.Module, usesSpans bool) {
	limitMemory(m)
	m.Edit(len(m.Functions), func(_ int, e *wasmbin.Editor) { lowerAtomics(e) })
	hasStack := len(m.Globals) > 0 && m.Globals[stackPointer].Mutable && m.Globals[stackPointer].Type == wasmbin.I64
	m.Edit(len(m.Functions), func(_ int, e *wasmbin.Editor) {
		f := function{Editor: e, module: m, hasStack: hasStack, usesSpans: usesSpans}
		f.lower()
	})
	if hasStack {
		narrowStackPointer(&m.Globals[stackPointer])
	}
	for tag := range m.Tags {
		if m.Payload(uint32(tag)) != wasmbin.Types(wasmbin.I64) {
			wasmbin.Fail(wasmbin.ErrUnsupported, "exceptions can carry only one address, but tag %d has other values", tag)
		}
		m.Tags[tag] = m.TypeIndex(wasmbin.Signature{Params: wasmbin.Types(wasmbin.I32)})
	}
	m.Dialect.Memory64 = false
	m.Custom = append(m.Custom, wasmbin.Custom{Name: Section, Data: []byte{0}}) // wazero refuses an empty one at the end.
}

func limitMemory(m *wasmbin.Module) {
	const maxPages = MaxMemory / pageBytes
	if m.Memory == nil {
		wasmbin.Fail(wasmbin.ErrMemory, "the program does not define a memory")
	}
	if m.Memory.Min > maxPages {
		wasmbin.Fail(wasmbin.ErrTooLarge, "the stack and the static variables need %d MiB, but a job can have at most %d MiB",
			uint64(m.Memory.Min)*pageBytes>>20, MaxMemory>>20)
	}
	if !m.Memory.Bounded || m.Memory.Max > maxPages {
		m.Memory.Max = maxPages
		m.Memory.Bounded = true
	}
}

// narrowStackPointer refuses a stack whose addresses would be negative, which package link takes for an overflow.
func narrowStackPointer(g *wasmbin.Global) {
	top := (&wasmbin.Reader{Data: g.Init, At: 1}).I64()
	if top > math.MaxInt32 {
		wasmbin.Fail(wasmbin.ErrTooLarge, "the stack has %d MiB, but must be smaller than 2048 MiB", top>>20)
	}
	g.Type = wasmbin.I32
	g.Init = wasmbin.Asm{}.I32(uint32(top))
}

// appendSaturation appends the conversion of an i64 to an i32, which uses a local of the former type. It has no branch, so
// later passes see the blocks that the compiler has written.
func appendSaturation(b wasmbin.Asm, local uint32) wasmbin.Asm {
	return b.Tee(local).I64(math.MaxUint32).Get(local).I64(math.MaxUint32).Op(op.I64LessU, op.Select, op.I32Wrap)
}

// SkipConversion moves c past a conversion between 32 and 64 bits, if one is next. Such code takes the place of nothing in a
// 32-bit build, and engines merge most of it into other instructions.
func SkipConversion(c *wasmbin.Code) {
	if c.Done() {
		return
	}
	switch c.Rest()[0] {
	case op.I32Wrap, op.I64ExtendS, op.I64ExtendU:
		c.At++
	case op.LocalTee:
		var buffer [32]byte
		if code := appendSaturation(buffer[:0], c.Peek(c.At).Index); bytes.HasPrefix(c.Rest(), code) {
			c.At += len(code)
		}
	}
}
