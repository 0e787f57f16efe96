package link

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// An exit and an exception both leave functions early. WebAssembly 2.0 has no instruction for that, so a global holds
// the reason for unwinding, and every call that may set it is followed by a test. Inside a try block, the test branches
// to that block's handlers; see exceptions.go. Elsewhere it returns.

// These are the values of that global.
const (
	running  = 0
	exiting  = 1
	firstTag = 2 // an exception with the tag 0; the other tags follow
)

// unwind adds those tests, and lowers both encodings of exceptions.
func (l *linker) unwind() {
	sources := slices.Clone(l.calls.Throwers)
	for f, i := range l.Imports {
		if i.Name == "proc_exit" {
			sources = append(sources, uint32(f))
		}
	}
	u := unwinder{linker: l, mayUnwind: l.calls.Reversed().Reachable(sources), blockTypes: map[blockType]int64{}}
	l.Edit(l.own, func(_ int, e *wasmbin.Editor) { u.rewrite(e) })
	l.RemoveExceptions()
}

// An unwinder rewrites one function at a time.
type unwinder struct {
	*linker
	mayUnwind  []bool // by node of the call graph
	blockTypes map[blockType]int64

	e      *wasmbin.Editor
	types  wasmbin.Checker // It is used only if the program has exceptions.
	scopes []scope
	height uint32   // the number of open blocks in the new code
	saved  []uint32 // the locals that hold caught exceptions, by the nesting of their handlers
}

// A scope is an open block of the original code. It refers to blocks of the new code by their heights, where 0 is the
// function itself.
type scope struct {
	label    uint32 // the target of a branch to the scope
	pad      uint32 // the block whose end leads to the nearest handlers, or 0 if there are none
	caught   int    // the number of enclosing catch clauses
	isTry    bool
	handlers []wasmbin.Handler // those of a try_table
}

func (u *unwinder) scope(label uint32) *scope { return &u.scopes[len(u.scopes)-1-int(label)] }

// relabel returns the new label for one of the original code.
func (u *unwinder) relabel(label uint32) uint32 { return u.height - u.scope(label).label }

func (u *unwinder) rewrite(e *wasmbin.Editor) {
	u.e = e
	u.types.Reset(e.Code)
	u.scopes = append(u.scopes[:0], scope{})
	u.height = 0
	u.saved = u.saved[:0]
	for !e.Done() {
		i := e.Next()
		if i.IsCall() && u.mayUnwind[u.calls.Target(i)] && (!u.isGo || u.isUncheckedByGo(e.Code, i)) {
			e.Insert(i.End, u.appendTest(e.Asm()))
		}
		if u.UsesExceptions {
			u.lower(i)
			u.types.Step(i)
		}
	}
	e.RetypeLocals(wasmbin.ExnRef, wasmbin.I64)
}

func (u *unwinder) appendTest(b asm) asm {
	b = b.GetGlobal(u.unwinding)
	if pad := u.scope(0).pad; pad != 0 {
		return b.Index(op.BrIf, u.height-pad)
	}
	return u.appendUnwind(b.Op(op.If, op.Void), 0).Op(op.End)
}

// appendUnwind appends a branch to the handlers after a block, or a return if pad is 0.
func (u *unwinder) appendUnwind(b asm, pad uint32) asm {
	if pad != 0 {
		return b.Index(op.Br, u.height-pad)
	}
	return appendPlaceholders(b, u.e.WithoutExceptions().Results, goUnwinds).Op(op.Return)
}
