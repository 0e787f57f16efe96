package link

import (
	"bytes"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// A Go program does not have to trap at the limit of the depth. To support goroutines, the Go compiler lets
// every function unwind the WebAssembly stack (the function returns 1, and so do its callers) and
// be resumed in the middle. A function that is entered too deeply therefore stores its own address
// just below the stack pointer, as the next one to run, and returns 1. The runtime's outer loop
// (wasm_pc_f_loop in runtime/asm_wasm.s) then calls it again on an empty stack.

// goUnwinds is the result with which a Go function tells its caller to return as well.
const goUnwinds = 1

// goEntries returns the program counters of the functions that follow Go's calling convention, by their indices.
func (l *linker) goEntries() map[uint32]int64 {
	if !l.isGo {
		return nil
	}
	entries := map[uint32]int64{}
	for _, e := range l.Elements {
		for n, f := range e.Functions {
			if f != wasmbin.Null && l.SignatureOf(f) == (wasmbin.Signature{Params: i32, Results: i32}) {
				entries[f] = (int64(e.Offset) + int64(n)) << 16
			}
		}
	}
	return entries
}

// addGoUnwinder adds a function, (pc, block) -> unwind, that a Go function calls when it is entered deeper than
// l.unwindDepth. It traps beyond maxCalls, and returns 0 while the stack holds a pinned call. Otherwise it stores the
// address at which to resume, and returns goUnwinds.
func (l *linker) addGoUnwinder() uint32 {
	const pc, block = 0, 1
	b := l.trapBeyond(nil, maxCalls)
	b = b.GetGlobal(l.pinned).Op(op.If, op.Void).I32(0).Op(op.Return, op.End)
	b = b.GetGlobal(stackPointer).I32(8).Op(op.I32Sub)
	b = b.Get(pc).Get(block).Op(op.I64ExtendU, op.I64Or, op.I64Store, 3, 0)
	return l.AddFunction(wasmbin.Signature{Params: i64 + i32, Results: i32}, b.I32(goUnwinds).Body())
}

// appendGoPrologue appends the check of the depth for the Go function with a program counter.
func (l *linker) appendGoPrologue(b asm, pc int64, unwinder uint32) asm {
	b = b.GetGlobal(l.depth).I32(l.unwindDepth).Op(op.I32GreaterU, op.If, op.Void)
	b = b.I64(pc).Get(0).Call(unwinder)
	return b.Op(op.If, op.Void).I32(goUnwinds).Op(op.Return, op.End, op.End)
}

// pinGoCalls counts the calls after which a Go function cannot be resumed: it traps if the callee asks it to unwind.
// The compiler may copy the stack pointer between the call and that check.
func (l *linker) pinGoCalls() {
	if !l.isGo {
		return
	}
	copyPointer := asm{}.GetGlobal(stackPointer).Set(1)
	trap := asm{op.If, op.Void, op.Unreachable, op.End}
	l.Edit(l.own, func(_ int, e *wasmbin.Editor) {
		for !e.Done() {
			if i := e.Next(); i.IsCall() && bytes.HasPrefix(bytes.TrimPrefix(e.Rest(), copyPointer), trap) {
				e.Insert(i.At, adjustGlobal(e.Asm(), l.pinned, op.I32Add, 1))
				e.Insert(i.End, adjustGlobal(e.Asm(), l.pinned, op.I32Sub, 1))
			}
		}
	})
}

// isUncheckedByGo reports whether Go's own code continues after a call even if the callee unwinds. That is so for
// imports, and in the runtime's outer loop, which drops the result.
func (l *linker) isUncheckedByGo(c *wasmbin.Code, call *wasmbin.Instruction) bool {
	if call.Op == op.Call {
		return int(call.Index) < len(l.Imports)
	}
	return c.Peek(call.End).Op == op.Drop
}
