package link

import (
	"errors"

	"github.com/shardy-network/orchestrator/actors/admission/wasm"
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
	yes, _ := catchRefusal(func() bool { return parse(program).procedure(initExport) != nil })
	return yes
}

// Initialiser returns a job module that runs a program's initialiser, with the program's settings. Run it on
// [InitialiserInput], and pass its output to [Snapshot]. Errors are of type *wasm.Error.
func Initialiser(program []byte) (Form, error) {
	job, err := catchRefusal(func() []byte {
		m := parse(program)
		m.checkSnapshotSupport()
		m.startWith(reactorExport, initExport)
		l := newLinker(m.encode())
		l.unwindDepth = DefaultTurn
		job := parse(l.link())
		run := job.exports["shardy_run"]
		run.index = job.addFunction(job.functions[run.index].signature, l.stateReporter(run.index))
		job.exports["shardy_run"] = run
		return job.encode()
	})
	if err != nil {
		return Form{}, err
	}
	return meterLinked(job, false)
}

// procedure returns the exported function with a name, or nil if there is no such export.
func (m *module) procedure(name string) *export {
	e, ok := m.exports[name]
	if !ok {
		return nil
	}
	if e.kind != 0 || m.signatureOf(e.index) != (signature{}) {
		fail(wasm.ErrExports, "%s must be a function without parameters and results", name)
	}
	return &e
}

// startWith exports as _start a new function that calls those of the named exports that exist, in order.
func (m *module) startWith(names ...string) {
	code := []byte{0}
	for _, name := range names {
		if e := m.procedure(name); e != nil {
			code = u32(append(code, call), e.index)
		}
	}
	m.exports["_start"] = export{index: m.addFunction(m.byType[signature{}], append(code, end))}
}

// checkSnapshotSupport refuses a program that has state outside its memory and its numeric globals.
func (m *module) checkSnapshotSupport() {
	switch {
	case m.compiler == "go":
		fail(ErrSnapshot, "the runtime of a Go program seeds its random numbers once, so that all chunks would get the same ones")
	case m.procedure(initExport) == nil:
		fail(ErrSnapshot, "the program does not export the function %s", initExport)
	case m.procedure("_start") == nil:
		fail(ErrSnapshot, "the program does not export the function _start, which every task runs")
	case m.usesSegmentIndices():
		fail(ErrSnapshot, "the program uses passive data segments")
	}
	for _, f := range m.functions {
		m.instructions(f, func(i instruction, _ *reader) {
			if i.op == tableSet || i.op == misc && i.arg > memoryFill && i.arg != tableSize {
				fail(ErrSnapshot, "the program can change a table")
			}
		})
	}
	for _, g := range m.readGlobals() {
		if _, numeric := numericTypes[g.kind]; g.mutable && !numeric {
			fail(ErrSnapshot, "the program has a variable that holds a reference")
		}
	}
}

// numericTypes maps a value type to the instruction that stores it.
var numericTypes = map[byte][]byte{0x7f: {i32Store}, 0x7e: {i64Store}, 0x7d: {f32Store}, 0x7c: {f64Store}, 0x7b: {vector, v128Store}}

// A global is an entry of the global section.
type global struct {
	kind    byte // its value type
	mutable bool
	entry   []byte // the whole encoding
}

func (m *module) readGlobals() (all []global) {
	r := &reader{b: m.raw[6]}
	if r.done() {
		return nil
	}
	for range r.u32() {
		begin := r.at
		g := global{kind: r.byte(), mutable: r.byte() != 0}
		for r.instruction().op != end {
		}
		g.entry = r.b[begin:r.at]
		all = append(all, g)
	}
	return all
}

// stateReporter returns the body of a function that calls run, the host's shardy_run, and then returns the state
// in place of the output. It writes behind the program's memory, where the host keeps megabytes free for the output.
func (l *linker) stateReporter(run uint32) []byte {
	const result, base = 2, 3 // the locals that follow the two parameters
	b := u32([]byte{2, 1, 0x7e, 1, 0x7f, localGet, 0, localGet, 1, call}, run)
	b = signed(append(b, localSet, result, i32Const), int64(int32(l.stateAddress())))
	b = append(b, i32Load, 0, statePages, i32Const, 16, i32Shl, localSet, base)
	b = signed(append(b, localGet, base, i32Const), int64(int32(l.stateAddress())))
	b = append(signed(append(b, i32Const), StateBytes), misc, memoryCopy, 0, 0)
	save := func(slot int, get byte, index uint32, kind byte) {
		b = append(u32(append(b, localGet, base, get), index), numericTypes[kind]...)
		b = u32(append(b, 0), uint32(StateBytes+slot*slotBytes))
	}
	save(resultSlot, localGet, result, 0x7e)
	save(exitedSlot, globalGet, l.exited, 0x7f)
	globals := l.readGlobals()
	for i, g := range globals {
		if g.mutable {
			save(firstGlobalSlot+i, globalGet, uint32(i), g.kind)
		}
	}
	b = signed(append(b, localGet, base, i32Const), int64(StateBytes+(firstGlobalSlot+len(globals))*slotBytes))
	return append(b, i32Add, i64ExtendU, end)
}
