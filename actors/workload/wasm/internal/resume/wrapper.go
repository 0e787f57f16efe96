package resume

import (
	_ "embed"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// These are the wrappers for a module with segments, with stacks, and with both.
var (
	//go:embed wrapper/segments.wasm
	segmentsWrapper []byte
	//go:embed wrapper/stacks.wasm
	stacksWrapper []byte
	//go:embed wrapper/both.wasm
	bothWrapper []byte
)

// These are the offsets in struct frame of frames.h, and MAX_FRAME of wrapper.h.
const (
	frameFunction    = 0
	frameSite        = 4
	frameSize        = 8
	frameHeaderBytes = 12
	maxFrameBytes    = 32 << 10
)

// resultOffset locates a result of the last resumed function in the workspace.
func resultOffset(n int) uint32 { return maxFrameBytes + uint32(n)*wasmbin.SizeOf(wasmbin.V128) }

// WorkspacePages returns the part of a memory that the wrapper needs, both in pages of 64 KiB. Ten pages hold the
// frames, which are smaller than those on the engine's stack. Every 4 KiB also need a digest of 8 bytes and one bit.
// It must equal WORKSPACE_SIZE of wrapper.h.
func WorkspacePages(memory uint32) uint32 { return 10 + memory/500 + 1 }

func (r *rewriter) addProcedure(params int, code asm, locals ...wasmbin.Locals) uint32 {
	s := wasmbin.Signature{Params: strings.Repeat(wasmbin.Types(wasmbin.I32), params)}
	return r.AddFunction(s, code.Body(locals...))
}

func (r *rewriter) refuseIf(b asm) asm { return b.Op(op.If, op.Void).Call(r.refuse).Op(op.End) }

func (r *rewriter) addFrameFunctions() {
	r.refuse = r.addProcedure(0, slices.Clone(r.Refuse).Op(op.Unreachable))
	r.checkFrame = r.addCheckFrame()
	r.endFrame = r.addEndFrame()
}

// addCheckFrame adds the function that validates the current frame. That frame is alone on the engine's stack, so any
// depth that includes its cost keeps the stack within its limit.
func (r *rewriter) addCheckFrame() uint32 {
	const sites, size, cost, price = 0, 1, 2, 3
	var b asm
	params := 3
	if r.Stacks != nil {
		b = r.appendArrival(b, cost, price)
		params++
	}
	b = r.refuseIf(b.GetGlobal(r.site).Get(sites).Op(op.I32GreaterU))
	b = r.refuseIf(b.GetGlobal(r.Workspace).Load(wasmbin.I32, frameSize).Get(size).Op(op.I32NotEqual))
	b = b.GetGlobal(r.site).I32(entrySite).Op(op.I32NotEqual)
	return r.addProcedure(params, r.refuseIf(b.Get(cost).GetGlobal(r.Depth).Op(op.I32GreaterU, op.I32And)))
}

// addEndFrame adds the function that completes a saved frame, or traps if the reason for the stop is a lack of fuel.
func (r *rewriter) addEndFrame() uint32 {
	const function, site, size = 0, 1, 2
	b := asm{}.GetGlobal(r.fuel).I64(0).Op(op.I64LessS).Op(trapIf...)
	b = b.GetGlobal(r.cursor).Get(function).Store(wasmbin.I32, frameFunction)
	b = b.GetGlobal(r.cursor).Get(site).Store(wasmbin.I32, frameSite)
	b = b.GetGlobal(r.cursor).Get(size).Store(wasmbin.I32, frameSize)
	b = b.GetGlobal(r.cursor).Get(size).Op(op.I32Add).SetGlobal(r.cursor)
	return r.addProcedure(3, b.I32(1).SetGlobal(r.site))
}

// addEnter adds the function that resumes the current frame, and stores its results.
func (r *rewriter) addEnter() uint32 {
	const function, site, firstLocal = 0, 1, 2
	var locals []wasmbin.Locals
	for t := wasmbin.V128; t <= wasmbin.I32; t++ {
		locals = append(locals, wasmbin.Locals{Type: t})
	}
	for _, f := range r.resumable { // A module without vectors must not get one.
		for _, t := range []byte(r.SignatureOf(f).Results) {
			locals[t-wasmbin.V128].Count = 1
		}
	}
	locals = slices.DeleteFunc(locals, func(l wasmbin.Locals) bool { return l.Count == 0 })
	table := r.AddTable(r.resumable)
	b := asm{}.Get(site).SetGlobal(r.site).GetGlobal(r.stop).SetGlobal(r.realStop).I64(math.MaxInt64).SetGlobal(r.stop)
	for n, f := range r.resumable {
		typeIndex := r.Functions[f].Type
		if n+1 < len(r.resumable) && r.Functions[r.resumable[n+1]].Type == typeIndex {
			continue
		}
		b = b.I32(uint32(n+1)).Get(function).Op(op.I32GreaterU, op.If, op.Void)
		b = appendZeros(b, r.Types[typeIndex].Params).Get(function).Index(op.CallIndirect, typeIndex).U32(table)
		for result, t := range slices.Backward([]byte(r.Types[typeIndex].Results)) {
			local := uint32(firstLocal + slices.Index(locals, wasmbin.Locals{Count: 1, Type: t}))
			b = appendCanonical(b.Set(local).GetGlobal(r.Workspace), asm{}.Get(local), t, t).Store(t, resultOffset(result))
		}
		b = b.Op(op.Return, op.End)
		if len(b) > r.limits.BodyBytes {
			r.fail(wasm.ErrComplex, "its functions have too many different types")
		}
	}
	return r.addProcedure(2, b.Call(r.refuse), locals...)
}

// transferGlobals returns the code that saves the globals in the workspace, the code that loads them, and their size.
// StartFuel depends on the fuel limit, so the fuel since then takes its place. Both are 0 only before the start.
func (r *rewriter) transferGlobals() (save, load asm, size uint32) {
	save = save.GetGlobal(r.Workspace).I64(0).GetGlobal(r.StartFuel).GetGlobal(r.fuel).Op(op.I64Sub)
	save = save.GetGlobal(r.StartFuel).Op(op.I64IsZero, op.Select).Store(wasmbin.I64, 0)
	elapsed := asm{}.GetGlobal(r.Workspace).Load(wasmbin.I64, 0)
	load = r.refuseIf(load.Op(elapsed...).I64(0).Op(op.I64LessS))
	load = load.I64(0).Op(elapsed...).GetGlobal(r.fuel).Op(op.I64Add)
	load = load.Op(elapsed...).Op(op.I64IsZero, op.Select).SetGlobal(r.StartFuel)
	size = wasmbin.SizeOf(wasmbin.I64)
	for _, global := range r.saved {
		t := r.Globals[global].Type
		save = appendCanonical(save.GetGlobal(r.Workspace), asm{}.GetGlobal(global), t, t).Store(t, size)
		load = load.GetGlobal(r.Workspace).Load(t, size).SetGlobal(global)
		size += wasmbin.SizeOf(t)
	}
	if size > maxFrameBytes {
		Refuse(wasm.ErrComplex, "it has too many global variables")
	}
	if r.isSelective() {
		load = load.I32(0).GetGlobal(r.Depth).Op(op.I32Sub).SetGlobal(r.barrier)
	}
	return save, load, size
}

// addWrapper adds the functions of the wrapper, whose imports become inline code.
func (r *rewriter) addWrapper() {
	imports := map[string]asm{
		"alloc":          asm{}.Call(r.exported("shardy_alloc")),
		"run":            asm{}.Call(r.run),
		"run_number":     asm{}.I32(uint32(slices.Index(r.resumable, r.run))),
		"alloc_fuel":     asm{}.GetGlobal(r.realStop), // It is still free, and each global slows wazero's compiler.
		"set_alloc_fuel": asm{}.SetGlobal(r.realStop),
		"data_end":       asm{}.I32(r.DataEnd),
		"workspace":      asm{}.GetGlobal(r.Workspace),
		"fuel":           asm{}.GetGlobal(r.fuel),
		"set_fuel":       asm{}.SetGlobal(r.fuel),
		"set_stop":       asm{}.SetGlobal(r.stop),
		"stopped":        asm{}.GetGlobal(r.site),
		"set_stopped":    asm{}.SetGlobal(r.site),
		"cursor":         asm{}.GetGlobal(r.cursor),
		"set_cursor":     asm{}.SetGlobal(r.cursor),
		"enter":          asm{}.Call(r.addEnter()),
		"base":           r.HostState,
		"image":          r.HostImage,
		"reject":         asm{}.Call(r.refuse),
	}
	if r.Segments {
		save, load, size := r.transferGlobals()
		imports["globals_size"] = asm{}.I32(size)
		imports["save_globals"] = asm{}.Call(r.addProcedure(0, save))
		imports["load_globals"] = asm{}.Call(r.addProcedure(0, load))
	}
	if r.Stacks != nil {
		maps.Copy(imports, r.stackImports())
	}
	w := wasmbin.Decode(r.wrapper(), wasmbin.Dialect{})
	shift := uint32(len(r.Functions) - len(w.Imports))
	w.Edit(len(w.Functions), func(_ int, e *wasmbin.Editor) {
		for !e.Done() {
			switch i := e.Next(); {
			case i.Op == op.GlobalGet:
				panic("resume: the wrapper uses a stack")
			case i.Op != op.Call:
			case int(i.Index) < len(w.Imports):
				e.Replace(i, imports[w.Imports[i.Index].Name])
			default:
				e.Replace(i, e.Asm().Call(i.Index+shift))
			}
		}
	})
	for _, f := range w.Functions {
		r.AddFunction(w.Types[f.Type], f.Body)
	}
	for _, e := range w.Exports {
		r.SetExport(e.Name, e.Kind, e.Index+shift)
	}
	if r.Segments {
		r.SetExport(framing.PauseGlobal, wasmbin.GlobalKind, r.fuel)
	}
}

func (r *rewriter) wrapper() []byte {
	switch {
	case r.Stacks == nil:
		return segmentsWrapper
	case !r.Segments:
		return stacksWrapper
	}
	return bothWrapper
}
