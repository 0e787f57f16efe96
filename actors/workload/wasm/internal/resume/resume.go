// Package resume makes a linked and metered program resumable, with the interface of package framing.
//
// The fuel checks at the start of functions and loops compare the counter with a global instead of zero. When one
// fails, the function saves its live locals as a frame and returns, and so does each caller. The wrapper
// (wrapper/wrapper.c) returns the frames, the globals and the changed memory. In the next segment it resumes the frames
// one at a time, from the innermost. Every check fails during that, and the slow paths lead to the saved site. The fast
// path thus gains only a test after calls.
//
// The added code uses no fuel, so a program cannot notice a stop. A state is the same on every engine, and for every
// fuel limit. A forged state can make a program compute anything, but it does so equally on every engine.
//
// The same frames give a program threads and deep recursion, with or without segments; see stacks.go.
//
// Time and memory are linear in the size of the program. A function that is too complex for that, holds a reference at
// a site, or would outgrow its share of the engine's stack, postpones a stop until it has returned.
package resume

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

type asm = wasmbin.Asm

// A Program describes a linked program. Metering keeps the indices of its functions and globals.
type Program struct {
	Linked *wasmbin.Module // before metering
	Frames []Frame         // for the program's own functions, which precede the host's
	// Selected, unless it is empty, has the only recursive functions that become resumable.
	Selected map[uint32]bool
	DataEnd  uint32 // the address after the program's data segments

	Segments bool    // The module gets the interface of package framing. Otherwise it must have Stacks.
	Stacks   *Stacks // or nil; there is then no selection

	Depth     uint32 // the global with the cost of the open calls
	StartFuel uint32 // the global with the fuel counter's value at the program's start, or 0 before that
	Workspace uint32 // the global with the address of [WorkspacePages] free pages, at which the input ends

	Refuse    asm // records an invalid state as the cause of the following trap
	HostState asm // pushes the address of the WASI host's state
	HostImage asm // pushes the address of its image
}

// A Frame describes a function's share of the engine's stack.
type Frame struct {
	Cost  uint32 // the amount that the function adds to Program.Depth
	Bytes int    // the space that the limit on the depth allows for its locals and operands
}

// spareStackBytes is the part of an engine's stack by which the frames of functions that are not recursive may exceed
// Frame.Bytes in total. The linker leaves 24 KiB to the host.
const spareStackBytes = 4 << 10

// A rewriter holds the state of one call to Rewrite. The embedded module is the metered one.
type rewriter struct {
	*wasmbin.Module
	Program
	limits wasm.Limits
	run    uint32 // the host's shardy_run
	calls  *wasmbin.CallGraph

	// These slices have an entry for each node of calls.
	recursive   []bool
	leadsToStop []bool // A call can reach a resumable function.
	mayStop     []bool // A call has a site, because it can return for a stop if the module has segments.
	stops       []bool // It can do so in this module.

	saved    []uint32 // the globals in a state
	fuel     uint32
	stop     uint32 // the global below which the fuel counter takes a check's slow path
	realStop uint32 // holds that value while a frame is being resumed
	site     uint32 // the site that is being resumed, 1 while the program stops, and otherwise 0
	cursor   uint32 // the address for the next frame
	// barrier is the global that counts the open calls that cannot be saved, if hasBarrier is set. With a selection,
	// counting those would take too much code. Resumable functions then subtract their Frame.Cost instead, so that the
	// sum with Depth is the cost of the other calls.
	barrier    uint32
	hasBarrier bool
	// With Stacks, stop is the higher of pauseStop and the timer's value. A function that ignores the timer sets
	// ignoredTimer when it stops.
	pauseStop, ignoredTimer uint32

	refuse, checkFrame, endFrame uint32 // functions

	resumable  []uint32 // sorted by type; a frame has its function's position in this list
	originals  map[uint32]uint32
	spareStack int
}

// Rewrite returns the resumable form of a metered program. It refuses with [wasmbin.Fail]. originals has the function
// for each copy in which it is resumed.
func Rewrite(metered []byte, p Program, limits wasm.Limits) (module []byte, originals map[uint32]uint32) {
	r := &rewriter{Module: wasmbin.Decode(metered, wasmbin.Dialect{}), Program: p, limits: limits}
	r.run = r.exported("shardy_run")
	r.fuel = r.exported(wasm.FuelGlobal)
	if r.Segments {
		r.findState()
	}
	functions := r.selectFunctions()
	r.stop = r.AddVariable(wasmbin.I64)
	r.realStop = r.AddVariable(wasmbin.I64)
	r.site = r.AddVariable(wasmbin.I32)
	r.cursor = r.AddVariable(wasmbin.I32)
	if r.Stacks != nil {
		r.addStackVariables()
	}
	r.addFrameFunctions()
	if r.isSelective() || !r.rewriteFunctions(functions) {
		r.barrier = r.AddVariable(wasmbin.I32)
		r.hasBarrier = true
		r.rewriteFunctions(functions)
	}
	r.addWrapper()
	out := r.Encode()
	r.checkSize(len(out))
	out, _ = wasm.MakePortable(out, limits.RewrittenBytes) // If it is too large for that, the sandbox does it.
	return out, r.originals
}

func (r *rewriter) isSelective() bool { return len(r.Selected) > 0 }

func (r *rewriter) exported(name string) uint32 {
	e, _ := r.Export(name)
	return e.Index
}

func (r *rewriter) checkSize(bytes int) {
	if bytes > r.limits.RewrittenBytes {
		r.fail(wasm.ErrTooLarge, fmt.Sprintf("its module would exceed %d MiB", r.limits.RewrittenBytes>>20))
	}
}

func (r *rewriter) fail(kind error, reason string) {
	if r.Segments {
		Refuse(kind, reason)
	}
	wasmbin.Fail(kind, "the program's calls cannot be saved, because %s", reason)
}

// Refuse fails with the reason for which a program cannot be made resumable.
func Refuse(kind error, reason string) {
	wasmbin.Fail(kind, "the program cannot run in segments, because %s: run it with --segment 0", reason)
}

// findState sets r.saved, and refuses a program that has state outside its memory and its numeric globals.
func (r *rewriter) findState() {
	hasLastingEffect := func(i *wasmbin.Instruction) bool {
		return i.ChangesTable() || i.Op == op.Misc && i.Sub == op.DataDrop
	}
	if r.Contains(hasLastingEffect) {
		Refuse(wasm.ErrTable, "it can change a table or drop its data")
	}
	for n, g := range r.Globals {
		// The exported globals are the fuel counter and constant addresses.
		isExport := func(e wasmbin.Export) bool { return e.Kind == wasmbin.GlobalKind && e.Index == uint32(n) }
		if !g.Mutable || uint32(n) == r.StartFuel || slices.ContainsFunc(r.Exports, isExport) {
			continue
		}
		if !wasmbin.IsNumeric(g.Type) {
			Refuse(wasm.ErrComplex, "a global variable holds a reference")
		}
		r.saved = append(r.saved, uint32(n))
	}
}

// selectFunctions returns the functions in which the program must be able to stop, and their callers, sorted by type.
func (r *rewriter) selectFunctions() (functions []uint32) {
	r.calls = r.CallGraph()
	r.recursive = make([]bool, len(r.calls.Graph))
	for _, component := range r.calls.Components() {
		for _, node := range component {
			r.recursive[node] = r.calls.IsCycle(component)
		}
	}
	isOmitted := func(f uint32) bool { return r.isSelective() && !r.Selected[f] && r.recursive[f] && r.frame(f).Cost > 0 }
	roots := []uint32{r.run}
	long := []uint32{r.run}
	if r.Stacks != nil {
		roots = append(roots, r.Stacks.Call)
		long = append(long, r.Stacks.Yield)
	}
	for f := range uint32(len(r.Frames)) {
		if r.recursive[f] && !isOmitted(f) || !r.isSelective() && hasLoop(r.Code(int(f))) {
			long = append(long, f)
		}
	}
	r.leadsToStop = r.calls.Reversed().Reachable(long)
	r.mayStop = make([]bool, len(r.calls.Graph))
	for node, isUsed := range r.calls.Reachable(roots) {
		if node >= len(r.Functions) {
			r.mayStop[node] = slices.ContainsFunc(r.calls.Graph[node], func(f uint32) bool { return r.mayStop[f] })
		} else if isUsed && r.leadsToStop[node] && !isOmitted(uint32(node)) {
			r.mayStop[node] = true
			functions = append(functions, uint32(node))
		}
	}
	r.stops = r.mayStop
	if !r.stopsAtChecks() {
		r.stops = r.calls.Reversed().Reachable([]uint32{r.Stacks.Yield, r.run})
	}
	slices.SortStableFunc(functions, func(a, b uint32) int {
		return cmp.Compare(r.Functions[a].Type, r.Functions[b].Type)
	})
	return functions
}

func hasLoop(c *wasmbin.Code) bool {
	for !c.Done() {
		if c.Next().Op == op.Loop {
			return true
		}
	}
	return false
}

func (r *rewriter) frame(f uint32) Frame {
	if int(f) >= len(r.Frames) {
		return Frame{Bytes: maxFrameBytes} // The host's frames are outside the limit on the depth.
	}
	return r.Frames[f]
}

// makesCopies reports whether frames are resumed in copies of their functions. The paths that restore a frame join the
// fast path after every call, where engines then move and spill all live values. With copies, only the calls that
// were open at the last stop pay for that. A large program would compile too slowly, and an interpreter spends its
// time in one long call.
func (r *rewriter) makesCopies(functions []uint32) bool {
	const maxCodeBytes = 2 << 20
	size := 0
	for _, f := range functions {
		size += len(r.Functions[f].Body)
	}
	return !r.isSelective() && size <= maxCodeBytes
}

// rewriteFunctions makes as many of the functions resumable as it can. If that needs a barrier and there is none, it
// leaves them unchanged and reports false.
func (r *rewriter) rewriteFunctions(functions []uint32) bool {
	r.resumable = nil
	r.originals = map[uint32]uint32{}
	r.spareStack = spareStackBytes
	rewritten := slices.Clone(r.Functions)
	unsaved := make([]bool, len(r.Functions))
	copies := r.makesCopies(functions)
	size := 0
	for _, f := range functions {
		var restoring, called []byte
		err := wasmbin.Try(func() {
			restoring = r.rewriteFunction(f, true)
			if copies && f != r.run && r.stops[f] {
				called = r.rewriteFunction(f, false)
			}
		})
		if err != nil {
			unsaved[f] = slices.ContainsFunc(r.calls.Graph[f], func(callee uint32) bool { return r.leadsToStop[callee] })
			if unsaved[f] && !r.hasBarrier {
				return false
			}
			continue
		}
		if !r.stops[f] {
			continue
		}
		if called == nil {
			rewritten[f].Body = restoring
			r.resumable = append(r.resumable, f)
		} else {
			rewritten[f].Body = called
			r.originals[uint32(len(rewritten))] = f
			r.resumable = append(r.resumable, uint32(len(rewritten)))
			rewritten = append(rewritten, wasmbin.Function{Type: rewritten[f].Type, Body: restoring})
		}
		size += len(restoring) + len(called)
		r.checkSize(size)
	}
	r.Functions = rewritten
	r.Edit(len(unsaved), func(f int, e *wasmbin.Editor) {
		for unsaved[f] && !e.Done() {
			if i := e.Next(); i.IsCall() && r.leadsToStop[r.calls.Target(i)] {
				e.Insert(i.At, r.adjustBarrier(e.Asm(), op.I32Add, 1))
				e.Insert(i.End, r.adjustBarrier(e.Asm(), op.I32Sub, 1))
				r.checkSize(size + r.Growth())
			}
		}
	})
	return true
}

func (r *rewriter) adjustBarrier(b asm, operation byte, by uint32) asm {
	return b.GetGlobal(r.barrier).I32(by).Op(operation).SetGlobal(r.barrier)
}

// require abandons the rewriting of a function unless a condition holds. The program does not stop within its calls.
func require(condition bool) {
	if !condition {
		wasmbin.Fail(wasm.ErrComplex, "the function cannot be saved")
	}
}
