package link

import (
	"github.com/shardy-network/orchestrator/actors/admission/kernel"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
)

// Form is what admission makes of a module, a program or a kernel.
type Form struct {
	Plain     []byte // what must compile too: of a module its own bytes, of a program the metered ones, of a kernel those without fuel
	Metered   []byte // what workers get; its SHA-256 is the name
	Info      wasm.Info
	Canonical bool // NaNs
	Program   bool
}

// Metering of a linked program. Compiling it decides whether it is too complex: the sandbox bounds time and memory.
var Metering = wasm.Options{CanonicalNaN: true, Blocks: true, Limits: wasm.Limits{
	ModuleBytes: maxLinked, RewrittenBytes: maxLinked, Types: 50_000, Functions: 200_000, Globals: 10_000, TableElements: 1 << 20,
	Segments: maxSegments, BodyBytes: 4 << 20, Locals: 20_000, LoopsPerFunction: 2000, Loops: 500_000, Nesting: 20_000, Counted: true,
	MemoryPages: MaxMemory >> 16,
}}

// Prepare links a program, then lints and meters it, as it does with a module. Reviewed modules keep their NaNs. The same bytes
// always give the same form. Its errors are of type *wasm.Error, of a kernel *kernel.Error.
func Prepare(module []byte, reviewed bool) (f Form, err error) {
	if kernel.Is(module) {
		k, err := kernel.Parse(module)
		if err != nil {
			return Form{}, err
		}
		f.Plain, f.Metered, f.Info = k.Twin()
		return f, nil
	}
	f.Plain, f.Program = module, IsProgram(module)
	options := wasm.Options{}
	if f.Program {
		if module, err = Link(module, DefaultTurn); err != nil {
			return Form{}, err
		}
		options = Metering
	}
	if f.Info, err = wasm.Lint(module, options.Limits); err != nil {
		return Form{}, err
	}
	f.Canonical = f.Info.Class != wasm.Integer && !reviewed
	options.CanonicalNaN = f.Canonical
	if f.Metered, err = wasm.Rewrite(module, options); err != nil {
		return Form{}, err
	}
	if f.Program {
		f.Plain = f.Metered
	}
	return f, nil
}
