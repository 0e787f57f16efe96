// Package kernel admits compute shaders: it checks a text in a part of WGSL, bounds what it costs, writes it anew in a form that
// leaves nothing to drivers, and compiles the same text to a job module, its twin. A graphics card that follows the WebGPU
// standard and a CPU that runs the twin compute the same bits; so everything that verifies modules verifies kernels.
//
// Limits: integers only; every loop has constant bounds, and every store an index that is linear in ids and loop variables, so
// that it can be proven to lie in its buffer and to meet no other invocation's; what a workgroup shares meets none between two
// barriers. Conditions count in these proofs if they compare what is linear, too. It is no compiler for WGSL: what it does not know
// it refuses, with the place.
package kernel

import (
	"bytes"
	"errors"
	"fmt"
	"math"

	"github.com/shardy-network/orchestrator/actors/admission/wasm"
)

// Bounds of a kernel. Those of buffers, arrays and workgroups are what every WebGPU device allows.
const (
	MaxBytes    = 64 << 10
	MaxMemory   = 256 << 20 // of all buffers
	MaxBuffer   = 128 << 20
	MaxResult   = 16 << 20 // what a job returns unless it asks for more
	MaxBuffers  = 8
	MaxPasses   = 256
	MaxCost     = 1_000_000_000_000 // of all passes
	MaxGroup    = 1 << 28           // of a workgroup: a card cannot be interrupted within one, and systems reset cards that are busy for 2 s
	MaxTurn     = 1 << 22           // of an invocation: a card computes many at once, and each slowly
	MaxShared   = 16 << 10          // bytes of workgroup memory of a pass
	MaxExpanded = 50_000            // expressions of an entry point with its calls written out, as drivers do

	maxArrays = 8 << 10   // bytes in a function and those that it calls
	maxCode   = 256 << 10 // bytes of a function in the twin
	maxTwin   = 1 << 20   // bytes
	maxTable  = 2047      // elements of a constant array
	maxDepth  = 100       // levels of blocks, brackets and operators inside each other
	maxLocals = 400       // variables in a function
	maxCalls  = 32        // functions inside each other
)

// ErrRefused is what every refusal of a kernel is.
var ErrRefused = errors.New("kernel refused")

// Error is a refusal with its place.
type Error struct {
	Line, Column int // from 1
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

// Is tells whether bytes that are to be admitted are meant as a kernel.
func Is(b []byte) bool {
	return !bytes.HasPrefix(b, []byte("\x00asm")) && bytes.Contains(b, []byte("@compute"))
}

// Kernel is a text that passed the lint.
type Kernel struct {
	buffers    []*variable
	tables     []*variable
	shared     []*variable
	functions  []*function
	passes     []*function
	directives []directive // of the passes
	code       *twin
	plan       Plan
	plain      []byte
	info       wasm.Info
}

// Parse reads and checks a kernel. Its errors are of type *Error.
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
		fail(position{1, 1}, "a kernel has at most 64 KiB, not %d bytes", len(text))
	}
	p := newParser(string(text))
	p.module()
	k = &Kernel{buffers: p.buffers, tables: p.tables, shared: p.shared, functions: p.functions, passes: p.schedule(), directives: p.directives}
	k.check(p.at())
	k.code = k.compile()
	k.plan = k.buildPlan(string(text))
	k.plain = k.code.encode(k.code.plainExports(), false)
	if k.info, err = wasm.Lint(k.plain, wasm.Limits{}); err != nil {
		fail(position{1, 1}, "the kernel is too large to run on a CPU: %v", err)
	}
	return k, nil
}

// check bounds the buffers.
func (k *Kernel) check(end position) {
	n := len(k.buffers)
	if n == 0 || n > MaxBuffers {
		fail(end, "a kernel has 1 to %d buffers, not %d", MaxBuffers, n)
	}
	var memory uint64
	for _, v := range k.buffers {
		memory += uint64(v.length) * 4
	}
	result := k.buffers[n-1]
	switch {
	case k.Input() == 0:
		fail(end, "no buffer is only read: the input has no place")
	case memory > MaxMemory:
		fail(end, "the buffers have %d bytes together, and may have %d", memory, MaxMemory)
	case !result.writable:
		fail(result.at, "%s is the last buffer, and so the result: it must be read_write", result.name)
	case result.length*4 > MaxResult:
		fail(result.at, "the result has %d bytes, and may have %d", result.length*4, MaxResult)
	}
}

// Named is a buffer that is only read, as the text calls it.
type Named struct {
	Name  string
	Bytes int
}

// Inputs returns the buffers that are only read.
func (k *Kernel) Inputs() (list []Named) {
	for _, v := range k.buffers {
		if !v.writable {
			list = append(list, Named{v.name, int(v.length) * 4})
		}
	}
	return list
}

// Input is the length of an input, which fills the buffers that are only read in their order.
func (k *Kernel) Input() (bytes int) {
	for _, b := range k.Inputs() {
		bytes += b.Bytes
	}
	return bytes
}

// Output is the length of a result.
func (k *Kernel) Output() int { return int(k.buffers[len(k.buffers)-1].length) * 4 }

// Memory is what the twin has, in bytes.
func (k *Kernel) Memory() uint64 { return uint64(k.info.MemoryPages) << 16 }

// Cost is the most instructions that the twin can take, counted like the fuel of every module. It is the kernel's fuel on every
// machine, since cards count none.
func (k *Kernel) Cost() uint64 { return k.plan.Cost }

// times multiplies costs. What is too large for a number is too large for a kernel.
func times(a, b uint64) uint64 {
	if b > 0 && a > math.MaxInt64/b {
		return math.MaxInt64
	}
	return a * b
}
