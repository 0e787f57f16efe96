package wgsl

import (
	"bytes"
	"errors"
	"fmt"
	"math"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
)

// Limits on a kernel. The limits on buffers, arrays and workgroups are those that every WebGPU
// device supports.
const (
	MaxBytes   = 64 << 10
	MaxMemory  = 256 << 20 // bytes in all buffers together
	MaxBuffer  = 128 << 20
	MaxResult  = 16 << 20 // bytes; the default limit on a job's output
	MaxBuffers = 8
	MaxPasses  = 256
	MaxCost    = 1_000_000_000_000 // operations in all passes together
	// MaxGroup limits the operations of one workgroup. A GPU cannot be interrupted within a
	// workgroup, and operating systems reset a GPU that is busy for 2 s.
	MaxGroup = 1 << 28
	// MaxTurn limits the operations of one invocation. A GPU runs many invocations at once, but
	// each of them slowly.
	MaxTurn     = 1 << 22
	MaxShared   = 16 << 10 // bytes of workgroup memory in one pass
	MaxExpanded = 50_000   // expressions in a function after inlining all calls, as drivers do

	maxArrays = 8 << 10   // bytes of arrays in a function and its callees
	maxCode   = 256 << 10 // bytes of code in one function of the twin
	maxTwin   = 1 << 20   // bytes of code in the twin
	maxTable  = 2047      // elements in a constant array
	maxDepth  = 100       // nesting depth of blocks, parentheses and operators
	maxLocals = 400       // variables in a function
	maxCalls  = 32        // depth of nested calls
)

// ErrRefused is wrapped by every error that rejects a kernel.
var ErrRefused = errors.New("kernel refused")

// Error describes why a kernel was rejected and gives the position in its source.
type Error struct {
	Line, Column int // starting at 1
	Text         string
}

func (e *Error) Error() string {
	return fmt.Sprintf("line %d, column %d: %s", e.Line, e.Column, e.Text)
}

// Unwrap returns ErrRefused.
func (e *Error) Unwrap() error { return ErrRefused }

func fail(at position, format string, args ...any) {
	panic(&Error{at.line, at.column, fmt.Sprintf(format, args...)})
}

// Is reports whether b looks like kernel source and not like a WebAssembly module.
func Is(b []byte) bool {
	return !bytes.HasPrefix(b, []byte("\x00asm")) && bytes.Contains(b, []byte("@compute"))
}

// Kernel is a validated and compiled kernel.
type Kernel struct {
	buffers    []*variable
	tables     []*variable
	shared     []*variable
	functions  []*function
	passes     []*function
	directives []directive // one for each pass
	code       *twin
	plan       Plan
	plain      []byte
	info       wasm.Info
}

// Parse validates and compiles kernel source. Errors are of type *Error.
func Parse(text []byte) (k *Kernel, err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case *Error:
			k, err = nil, p
		default:
			panic(p)
		}
	}()
	if len(text) > MaxBytes {
		fail(position{1, 1}, "the source has %d bytes; the limit is 64 KiB", len(text))
	}
	p := newParser(string(text))
	p.module()
	k = &Kernel{buffers: p.buffers, tables: p.tables, shared: p.shared, functions: p.functions, passes: p.schedule(), directives: p.directives}
	k.check(p.at())
	k.code = k.compile()
	k.plan = k.buildPlan(string(text))
	k.plain = k.code.encode(false)
	if k.info, err = wasm.Lint(k.plain, wasm.Limits{}); err != nil {
		fail(position{1, 1}, "the kernel is too large to run on a CPU: %v", err)
	}
	return k, nil
}

// check validates the number, sizes and access modes of the buffers.
func (k *Kernel) check(end position) {
	n := len(k.buffers)
	if n == 0 || n > MaxBuffers {
		fail(end, "a kernel must have 1 to %d buffers, found %d", MaxBuffers, n)
	}
	var memory uint64
	for _, v := range k.buffers {
		memory += uint64(v.length) * 4
	}
	result := k.buffers[n-1]
	switch {
	case k.Input() == 0:
		fail(end, "the kernel has no read-only buffer to receive its input")
	case memory > MaxMemory:
		fail(end, "the buffers have %d bytes in total; the limit is %d", memory, MaxMemory)
	case !result.writable:
		fail(result.at, "%s must be read_write, because the last buffer holds the result", result.name)
	case result.length*4 > MaxResult:
		fail(result.at, "the result has %d bytes; the limit is %d", result.length*4, MaxResult)
	}
}

// Named describes a read-only buffer by its name in the source and its size.
type Named struct {
	Name  string
	Bytes int
}

// Inputs returns the read-only buffers.
func (k *Kernel) Inputs() (list []Named) {
	for _, v := range k.buffers {
		if !v.writable {
			list = append(list, Named{v.name, int(v.length) * 4})
		}
	}
	return list
}

// Input returns the size of the kernel's input in bytes. The input fills the read-only buffers in
// binding order.
func (k *Kernel) Input() (bytes int) {
	for _, b := range k.Inputs() {
		bytes += b.Bytes
	}
	return bytes
}

// Output returns the size of the kernel's result in bytes.
func (k *Kernel) Output() int { return int(k.buffers[len(k.buffers)-1].length) * 4 }

// Memory returns the size of the twin's memory in bytes.
func (k *Kernel) Memory() uint64 { return uint64(k.info.MemoryPages) << 16 }

// Cost returns an upper bound on the instructions that the twin executes, counted like the fuel of
// any module. It is charged as the kernel's fuel on every machine, because a GPU cannot count fuel.
func (k *Kernel) Cost() uint64 { return k.plan.Cost }

// times multiplies two costs. It saturates at math.MaxInt64, which exceeds every limit on a kernel.
func times(a, b uint64) uint64 {
	if b > 0 && a > math.MaxInt64/b {
		return math.MaxInt64
	}
	return a * b
}
