package link

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// An engine's own stack must never overflow, because the depth at which it does differs between machines. A program
// therefore has a budget for nested calls, and fails deterministically beyond it. One that can save its calls does so at
// half of the budget, and continues with all of it.

const (
	// engineStackBytes is the budget. The smallest stack is that of a worker thread in Chromium, with 500 KiB, of which
	// the rest is left to the script that calls the module and to the WASI host.
	engineStackBytes = 476 << 10
	// maxUncountedBytes is the part of the budget for functions that are not recursive, which then need no counting.
	maxUncountedBytes = 16 << 10
	// typicalFrameBytes converts the budget into the calls that call_depth_left reports. It suffices for 40 locals.
	typicalFrameBytes = 400

	linkageBytes  = 48 // in every frame: the return address, the frame pointer and the engine's own slots
	meteringBytes = 64 // the locals that metering adds

	// Go programs and the network interpreter count calls instead, and one more for every localsPerCall locals.
	maxCalls      = 1200
	localsPerCall = 43
)

// A depthBudget says how deeply a program may nest its calls.
type depthBudget struct {
	costs   []uint32 // by function; 0 for one that is not counted
	limit   uint32   // the highest sum of costs at which a counted function may be entered
	perCall uint32   // the cost of one of the calls that call_depth_left reports
}

func (l *linker) countCalls() depthBudget {
	budget := depthBudget{costs: make([]uint32, l.own), limit: maxCalls, perCall: 1}
	for f := range l.own {
		if len(l.calls.Graph[l.IndexOf(f)]) > 0 {
			budget.costs[f] = uint32(1 + l.Code(f).Locals/localsPerCall)
		}
	}
	return budget
}

// countFrames counts the recursive functions, and any other that would make the uncounted frames on one chain of calls
// exceed maxUncountedBytes.
func (l *linker) countFrames() depthBudget {
	budget := depthBudget{costs: make([]uint32, l.own), perCall: typicalFrameBytes}
	uncounted := make([]uint32, len(l.calls.Graph)) // the most such bytes on a chain from each node
	for _, component := range l.calls.Components() {
		var below uint32
		for _, node := range component {
			for _, callee := range l.calls.Graph[node] {
				below = max(below, uncounted[callee])
			}
		}
		for _, node := range component {
			uncounted[node] = below
			f := int(node) - len(l.Imports)
			if f < 0 || f >= l.own {
				continue
			}
			if size := l.frameBytes(f); l.calls.IsCycle(component) || below+size > maxUncountedBytes {
				budget.costs[f] = size
			} else {
				uncounted[node] += size
			}
		}
	}
	// A frame exists before its function makes the check, so two frames can lie beyond the limit.
	reserve := slices.Max(uncounted) + 2*slices.Max(append(budget.costs, 0))
	if reserve >= engineStackBytes {
		wasmbin.Fail(wasm.ErrComplex, "a function's variables do not fit on the stack of every engine: build with -O2")
	}
	budget.limit = engineStackBytes - reserve
	return budget
}

// frameBytes estimates the frame of a function in V8. wasmtime's frames can be larger, but it has twice the stack, and
// wazero has far more.
func (l *linker) frameBytes(f int) uint32 {
	// The arguments of a call are copied from the operands, unless they fit into registers.
	const inRegisters = 5 * 8
	return linkageBytes + l.variableBytes(f) + uint32(max(l.operandBytes[f]-inRegisters, 0))
}

// variableBytes is the part of a frame for the locals and the operands. V8's baseline compiler keeps all locals at
// their own sizes. Its optimising compiler takes at least 8 bytes for each live value.
func (l *linker) variableBytes(f int) uint32 {
	c := l.Code(f)
	baseline, optimised := uint32(meteringBytes), uint32(0)
	add := func(count uint32, t byte) {
		size := wasmbin.SizeOf(t)
		baseline += count * size
		optimised += count * max(size, 8)
	}
	for _, t := range []byte(c.Params) {
		add(1, t)
	}
	for _, locals := range c.Declared {
		add(locals.Count, locals.Type)
	}
	size := max(baseline, optimised) + uint32(l.operandBytes[f])
	if l.savesCalls {
		size += slotBytesPerFrame
	}
	return size
}

// limitDepth makes a function add its cost to a global on entry, and subtract it on return. Its body is wrapped in a
// block, so that it has a single exit.
func (l *linker) limitDepth() {
	var budget depthBudget
	var unwinder uint32
	if l.isGo || l.frozen {
		budget = l.countCalls()
		unwinder = l.addGoUnwinder()
	} else {
		budget = l.countFrames()
	}
	l.costs = budget.costs
	l.implement(isDepthQuery, l.depthQueryCode(budget))
	var saver uint32
	if l.savesCalls {
		saver = l.addCallSaver(budget.limit)
	}
	entries := l.goEntries()
	l.Edit(l.own, func(f int, e *wasmbin.Editor) {
		cost := budget.costs[f]
		if cost == 0 {
			return
		}
		b := e.Asm()
		if pc, ok := entries[l.IndexOf(f)]; ok {
			b = l.appendGoPrologue(b, pc, unwinder)
		} else if !l.savesCalls {
			b = l.trapBeyond(b, budget.limit)
		}
		b = adjustGlobal(b, l.depth, op.I32Add, cost)
		if l.savesCalls { // The depth at a frame's site must include its cost.
			b = b.GetGlobal(l.depth).I32(budget.limit/2).Op(op.I32GreaterU, op.If, op.Void).Call(saver).Op(op.End)
		}
		e.Insert(e.Begin, b.Op(op.Block).Signed(l.BlockType(wasmbin.Signature{Results: e.Results})))
		branchInsteadOfReturning(e)
		e.Insert(e.At, adjustGlobal(e.Asm(), l.depth, op.I32Sub, cost).Op(op.End))
	})
}

func branchInsteadOfReturning(e *wasmbin.Editor) {
	for nesting := 0; !e.Done(); {
		switch i := e.Next(); i.Op {
		case op.Block, op.Loop, op.If:
			nesting++
		case op.End:
			nesting--
		case op.Return:
			e.Replace(i, e.Asm().Index(op.Br, uint32(nesting)))
		}
	}
}

// isDepthQuery reports whether i is the import with which a program reads the rest of its budget
// for nested calls. An interpreter uses it to raise an error of its own before the job would trap.
func isDepthQuery(i wasmbin.Import) bool { return i.Module == "shardy" && i.Name == "call_depth_left" }

// depthQueryCode returns the code of that import. Its result is not positive when the budget is used up.
func (l *linker) depthQueryCode(budget depthBudget) asm {
	return asm{}.I32(budget.limit).GetGlobal(l.depth).Op(op.I32Sub).I32(budget.perCall).Op(op.I32DivS)
}

func (l *linker) trapBeyond(b asm, depth uint32) asm {
	b = b.GetGlobal(l.depth).I32(depth).Op(op.I32GreaterU)
	return b.Op(op.If, op.Void).Call(l.hostExport("deep")).Op(op.Unreachable, op.End)
}

func adjustGlobal(b asm, global uint32, operation byte, by uint32) asm {
	return b.GetGlobal(global).I32(by).Op(operation).SetGlobal(global)
}
