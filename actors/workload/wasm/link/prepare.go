package link

import (
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
)

// Form is the result of validating a job module (WebAssembly that exports shardy_run), an ordinary
// WASI program or a GPU kernel.
type Form struct {
	// Plain is a binary that an engine must also be able to compile: the original bytes of a job
	// module, the metered bytes of a program, or the unmetered module of a kernel.
	Plain     []byte
	Metered   []byte // the binary that workers run; its SHA-256 is the module's name
	Info      wasm.Info
	Canonical bool // NaNs are canonicalised
	Program   bool
	Resumable bool // The program has Settings.Resumable.
	// Originals names the frames of a stack trace. For each function of Metered in which saved calls continue, it has the index
	// of the function that they began in.
	Originals map[uint32]uint32
}

// Metering holds the options with which Prepare rewrites a linked program. Its limits are generous,
// because a program that is too complex is caught later, when the sandbox compiles it with bounded
// time and memory.
var Metering = wasm.Options{CanonicalNaN: true, Blocks: true, Limits: wasm.Limits{
	ModuleBytes: maxLinked, RewrittenBytes: maxLinked, Types: 50_000, Functions: 200_000, Globals: 10_000, TableElements: 1 << 20,
	Segments: maxSegments, BodyBytes: 4 << 20, Locals: 20_000, LoopsPerFunction: 2000, Loops: 500_000, Nesting: 20_000, Counted: true,
	MemoryPages: MaxMemory >> 16,
}}

// Prepare validates and meters a job module, a WASI program or a GPU kernel. A program is linked
// first, and a kernel is compiled. If reviewed is set, NaNs are not canonicalised. The same input
// always gives the same Form. Errors are of type *wasm.Error, or *wgsl.Error for a kernel.
func Prepare(module []byte, reviewed bool) (f Form, err error) {
	if wgsl.Is(module) {
		k, err := wgsl.Parse(module)
		if err != nil {
			return Form{}, err
		}
		f.Plain, f.Metered, f.Info = k.Twin()
		return f, nil
	}
	if !IsProgram(module) {
		return meter(module, wasm.Options{}, reviewed)
	}
	l, err := wasmbin.CatchAs[wasm.Error](func() *linker { return linkProgram(module, DefaultTurn) })
	if err != nil {
		return Form{}, err
	}
	resumable := l.resumable
	f, err = meterLinked(l.Encode(), l.isLowered, reviewed)
	if err != nil || resumable == nil {
		return f, err
	}
	return wasmbin.CatchAs[wasm.Error](func() Form { return makeResumable(f, *resumable) })
}

func meterLinked(linked []byte, isLowered, reviewed bool) (Form, error) {
	options := Metering
	options.FreeConversions = isLowered
	f, err := meter(linked, options, reviewed)
	f.Plain, f.Program = f.Metered, err == nil
	return f, err
}

func meter(module []byte, options wasm.Options, reviewed bool) (f Form, err error) {
	f.Plain = module
	if f.Info, err = wasm.Lint(module, options.Limits); err != nil {
		return Form{}, err
	}
	f.Canonical = f.Info.Class != wasm.Integer && !reviewed
	options.CanonicalNaN = f.Canonical
	if f.Metered, err = wasm.Rewrite(module, options); err != nil {
		return Form{}, err
	}
	return f, nil
}
