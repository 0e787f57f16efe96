package link

import (
	_ "embed"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/memory64"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

//go:embed host/host.wasm
var host []byte

// addHost adds the host's functions and globals, and a stub for each import that the host lacks.
func (l *linker) addHost() {
	l.depth = l.AddVariable(wasmbin.I32)
	l.unwinding = l.AddVariable(wasmbin.I32)
	l.pinned = l.AddVariable(wasmbin.I32)
	l.state = l.AddVariable(wasmbin.I32)
	l.Globals[l.state].Init = asm{}.I32(l.stateAddress())
	if !l.frozen {
		l.startFuel = l.AddVariable(wasmbin.I64)
		l.payload = l.AddVariable(wasmbin.I32)
		l.stack.limit = l.AddVariable(wasmbin.I32)
	}
	if l.hasWorkspace() {
		l.addWorkspace()
	}
	l.host.Edit(len(l.host.Functions), func(_ int, e *wasmbin.Editor) {
		for !e.Done() {
			if i := e.Next(); i.Op == op.Call {
				e.Replace(i, l.appendHostCall(e.Asm(), i.Index))
			}
		}
	})
	for _, f := range l.host.Functions {
		l.AddFunction(l.host.Types[f.Type], f.Body)
	}
	if !l.frozen {
		l.AddFunction(wasmbin.Signature{Results: i64}, asm{}.I64(0).Body()) // See fuelQuery.
	}
	for _, i := range l.Imports {
		l.targets = append(l.targets, l.resolveImport(i))
	}
}

// fromHost converts the index of a function that the host defines.
func (l *linker) fromHost(f uint32) uint32 { return l.IndexOf(l.own + int(f) - len(l.host.Imports)) }

// fuelQuery returns the index of wasm.FuelFunction, which follows the host's functions.
func (l *linker) fuelQuery() uint32 { return l.IndexOf(l.own + len(l.host.Functions)) }

func (l *linker) hostExport(name string) uint32 {
	e, ok := l.host.Export(name)
	if !ok {
		panic("link: the host does not export " + name)
	}
	return l.fromHost(e.Index)
}

// appendHostCall appends a call by the host. Its imports become inline code.
func (l *linker) appendHostCall(b asm, f uint32) asm {
	if int(f) >= len(l.host.Imports) {
		return b.Call(l.fromHost(f))
	}
	switch name := l.host.Imports[f].Name; name {
	case "base":
		return b.GetGlobal(l.state)
	case "image":
		return l.appendLoad(b, addressWord)
	case "texts":
		return l.appendAddress(b, l.texts)
	case "pages":
		return l.appendLoad(b, firstPagesWord)
	case "most":
		return l.appendLoad(b, maxPagesWord)
	case "shared":
		return l.appendSharedAddress(b)
	case "exited":
		return b.I32(exiting).SetGlobal(l.unwinding)
	case "top":
		if l.hasWorkspace() {
			return b.GetGlobal(l.workspace).Op(op.Nop, op.Nop, op.Nop) // This takes as much fuel as the load.
		}
		return l.appendLoad(b, topWord)
	case "fuel":
		// sharedExport runs before the start, and would otherwise learn the fuel limit.
		b = b.I64(0).GetGlobal(l.startFuel).Call(l.fuelQuery()).Op(op.I64Sub)
		return b.GetGlobal(l.startFuel).Op(op.I64IsZero, op.Select)
	case "start":
		return l.appendStart(b)
	default:
		panic("link: unknown host import " + name) // This switch must cover every import in host.h.
	}
}

// appendStart appends code that runs the program.
func (l *linker) appendStart(b asm) asm {
	if !l.frozen {
		b = b.Call(l.fuelQuery()).SetGlobal(l.startFuel)
	}
	if l.stack.kind == movedStack {
		b = l.appendLoad(b, addressWord).SetGlobal(stackPointer)
		b = l.appendLoad(b, topWord).I32(redZoneBytes).Op(op.I32Add).SetGlobal(l.stack.limit)
	}
	start, _ := l.procedure("_start")
	if l.Start != nil {
		b = b.Call(*l.Start).GetGlobal(l.unwinding).Op(op.I32IsZero, op.If, op.Void).Call(start).Op(op.End)
	} else {
		b = b.Call(start)
	}
	if l.UsesExceptions {
		b = l.appendUncaught(b, l.appendAddress(nil, l.notes[uncaughtNote]).Call(l.hostExport("note")))
	}
	if l.stack.kind == movedStack { // A snapshot must not keep the moved stack's address.
		b = b.Op(l.Globals[stackPointer].Init...).SetGlobal(stackPointer)
	}
	return b
}

// resolveImport returns the function that implements an import. If the host has none, it adds one.
func (l *linker) resolveImport(i wasmbin.Import) uint32 {
	if slices.Contains(jobInterface, i.Name) { // A recursion through the host would escape the limit on the depth.
		wasmbin.Fail(ErrImport, "%s is not a function of WASI preview 1", i.Name)
	}
	s := l.Types[i.Type]
	if s != s.WithoutExceptions() {
		wasmbin.Fail(ErrImport, "import %s takes or returns an exception", i.Name)
	}
	if f, ok := l.host.ExportedFunction(i.Name, s); ok {
		return l.fromHost(f)
	}
	if _, ok := l.host.Export(i.Name); ok {
		wasmbin.Fail(ErrImport, "import %s does not have the signature that WASI preview 1 defines", i.Name)
	}
	if isDepthQuery(i) {
		if s != (wasmbin.Signature{Results: i32}) {
			wasmbin.Fail(ErrImport, "import %s must have no parameters and return an i32", i.Name)
		}
		return l.AddFunction(s, asm{op.Unreachable}.Body()) // limitDepth supplies the body.
	}
	if memory64.IsSwitch(i) {
		if s != switchSignature {
			wasmbin.Fail(ErrImport, "import %s must have four parameters of the type i32, and no result", i.Name)
		}
		return l.AddFunction(s, asm{op.Unreachable}.Body()) // addStacks supplies the body.
	}
	const enosys = 52
	stub := l.appendAddress(nil, l.notes[i.Name]).Call(l.hostExport("note"))
	return l.AddFunction(s, appendPlaceholders(stub, s.Results, enosys).Body())
}

// implement gives their code to the functions that resolveImport has added for some imports.
func (l *linker) implement(matches func(wasmbin.Import) bool, code asm) {
	body := code.Body()
	for n, i := range l.Imports {
		if matches(i) {
			l.Functions[int(l.targets[n])-len(l.Imports)].Body = body
		}
	}
}

// appendFailure appends code that fails the job with one of the linker's notes as its cause.
func (l *linker) appendFailure(b asm, note string) asm {
	return l.appendAddress(b, l.notes[note]).Call(l.hostExport("fail"))
}

// appendPlaceholders appends a constant of each type: value for an i32, and zero or null for the others.
func appendPlaceholders(b asm, types string, value uint32) asm {
	for _, t := range []byte(types) {
		if t == wasmbin.I32 {
			b = b.I32(value)
		} else {
			b = b.Zero(t)
		}
	}
	return b
}

// bindToHost makes the program call the host in place of its imports, memory.size and memory.grow, and exports the
// job interface. Removing the imports lowers the index of every function by their number.
func (l *linker) bindToHost() {
	size, grow := l.hostExport("memory.size"), l.hostExport("memory.grow")
	l.Edit(len(l.Functions), func(_ int, e *wasmbin.Editor) {
		for !e.Done() {
			switch i := e.Next(); i.Op {
			case op.Call, op.RefFunc:
				e.Replace(i, e.Asm().Index(i.Op, l.finalIndex(i.Index)))
			case op.MemorySize:
				e.Replace(i, e.Asm().Call(l.finalIndex(size)))
			case op.MemoryGrow:
				e.Replace(i, e.Asm().Call(l.finalIndex(grow)))
			}
		}
	})
	for _, e := range l.Elements {
		for n, f := range e.Functions {
			e.Functions[n] = l.finalIndex(f)
		}
	}
	for n, g := range l.Globals {
		if f, ok := g.Function(); ok {
			l.Globals[n].Init = asm{}.Index(op.RefFunc, l.finalIndex(f))
		}
	}
	l.Exports = nil
	l.SetExport("memory", wasmbin.MemoryKind, 0)
	for _, name := range jobInterface {
		l.SetExport(name, wasmbin.FunctionKind, l.finalIndex(l.hostExport(name)))
	}
	l.SetExport(StateGlobal, wasmbin.GlobalKind, l.state)
	if l.hasWorkspace() {
		l.SetExport(workspaceGlobal, wasmbin.GlobalKind, l.workspace)
	}
	if !l.frozen {
		l.SetExport(wasm.FuelFunction, wasmbin.FunctionKind, l.finalIndex(l.fuelQuery()))
	}
	l.Imports = nil
	l.Start = nil
	l.Custom = nil
}

// jobInterface lists the host's functions that a worker calls.
var jobInterface = []string{"shardy_alloc", "shardy_run"}

func (l *linker) finalIndex(f uint32) uint32 {
	if f == wasmbin.Null {
		return f
	}
	if int(f) < len(l.targets) {
		f = l.targets[f]
	}
	return f - uint32(len(l.targets))
}
