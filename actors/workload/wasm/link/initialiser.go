package link

import (
	"errors"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// The exports of a program that takes part in a snapshot. Each is a function without parameters and results.
const (
	initExport    = "shardy_init"   // runs once, before the snapshot
	reactorExport = "_initialize"   // optional; the constructors of a WASI reactor, which run before initExport
	reseedExport  = "shardy_reseed" // optional; runs in every task, before _start
)

// ErrSnapshot is returned for a program whose state after initialisation cannot be saved.
var ErrSnapshot = errors.New("cannot take a snapshot")

// InitialiserInput is the chunk for the job of [Initialiser]. It is not empty, so that reading it leaves a trace.
const InitialiserInput = "\x00\x00"

// The output of that job is the program's memory, the host's state, and then slots of slotBytes each: one for
// the result of the host's shardy_run, one for the global that proc_exit sets, and one for each global of the program.
const (
	slotBytes = 16

	resultSlot, exitedSlot, firstGlobalSlot = 0, 1, 2
)

// HasInitialiser reports whether a program exports shardy_init.
func HasInitialiser(program []byte) bool {
	yes, _ := wasmbin.Catch(func() bool { return parse(program).hasProcedure(initExport) })
	return yes
}

// Initialiser returns a job module that runs a program's initialiser, with the program's settings. Run it on
// [InitialiserInput], and pass its output to [Snapshot]. Errors are of type *wasm.Error.
func Initialiser(program []byte) (Form, error) {
	var isLowered bool
	job, err := wasmbin.CatchAs[wasm.Error](func() []byte {
		m := parse(program)
		isLowered = m.isLowered
		m.checkSnapshotSupport()
		m.startWith(reactorExport, initExport)
		l := newLinker(m.encodeProgram())
		l.initialising = true
		l.settings.Resumable = false
		l.link()
		run, _ := l.Export("shardy_run")
		reporter := l.AddFunction(l.SignatureOf(run.Index), l.stateReporter(run.Index, m.Globals))
		l.SetExport(run.Name, run.Kind, reporter)
		return l.encodeProgram()
	})
	if err != nil {
		return Form{}, err
	}
	return meterLinked(job, isLowered, false)
}

// startWith exports as _start a new function that calls those of the named exports that exist, in order.
func (m module) startWith(names ...string) {
	var code asm
	for _, name := range names {
		if f, ok := m.procedure(name); ok {
			code = code.Call(f)
		}
	}
	m.SetExport("_start", wasmbin.FunctionKind, m.AddFunction(wasmbin.Signature{}, code.Body()))
}

// checkSnapshotSupport refuses a program that has state outside its memory and its numeric globals.
func (m module) checkSnapshotSupport() {
	switch {
	case m.isGo:
		wasmbin.Fail(ErrSnapshot, "the runtime of a Go program seeds its random numbers once, so that all chunks would get the same ones")
	case !m.hasProcedure(initExport):
		wasmbin.Fail(ErrSnapshot, "the program does not export the function %s", initExport)
	case !m.hasProcedure("_start"):
		wasmbin.Fail(ErrSnapshot, "the program does not export the function _start, which every task runs")
	case m.usesSegmentIndices():
		wasmbin.Fail(ErrSnapshot, "the program uses passive data segments")
	case m.Contains((*wasmbin.Instruction).ChangesTable):
		wasmbin.Fail(ErrSnapshot, "the program can change a table")
	case m.Memory == nil:
		wasmbin.Fail(wasm.ErrMemory, "the program does not define a memory")
	}
	for _, g := range m.Globals {
		if g.Mutable && !wasmbin.IsNumeric(g.Type) {
			wasmbin.Fail(ErrSnapshot, "the program has a variable that holds a reference")
		}
	}
}

// stateReporter returns the body of a function that calls run, the host's shardy_run, and then returns the state
// in place of the output. It writes behind the program's memory, where the host keeps megabytes free for the output.
func (l *linker) stateReporter(run uint32, globals []wasmbin.Global) []byte {
	const result, base = 2, 3 // the locals that follow the two parameters
	b := asm{}.Get(0).Get(1).Call(run).Set(result)
	b = b.I32(l.stateAddress()).Op(op.I32Load, 0, statePages).I32(16).Op(op.I32Shl).Set(base)
	b = b.Get(base).I32(l.stateAddress()).I32(StateBytes).Op(op.Misc, op.MemoryCopy, 0, 0)
	offset := func(slot int) uint32 { return uint32(StateBytes + slot*slotBytes) }
	save := func(slot int, get byte, index uint32, t byte) {
		b = b.Get(base).Index(get, index).Store(t, offset(slot))
	}
	save(resultSlot, op.LocalGet, result, wasmbin.I64)
	save(exitedSlot, op.GlobalGet, l.unwinding, wasmbin.I32)
	for i, g := range globals {
		if g.Mutable {
			save(firstGlobalSlot+i, op.GlobalGet, uint32(i), g.Type)
		}
	}
	b = b.Get(base).I32(offset(firstGlobalSlot+len(globals))).Op(op.I32Add, op.I64ExtendU)
	return b.Body(wasmbin.Locals{Count: 1, Type: wasmbin.I64}, wasmbin.Locals{Count: 1, Type: wasmbin.I32})
}
