package wasm

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// Lint checks that a module follows the rules for jobs and returns a description of it. Errors are
// of type *Error. Lint does not panic on any input.
func Lint(b []byte, limits Limits) (Info, error) {
	limits = limits.withDefaults()
	return wasmbin.CatchAs[Error](func() Info { return lint(decode(b, limits), limits) })
}

func lint(m *wasmbin.Module, limits Limits) Info {
	if _, taken := m.Export(FuelGlobal); taken {
		wasmbin.Fail(ErrReserved, "%s", FuelGlobal)
	}
	checkInterface(m)
	info := Info{Class: Integer, MemoryPages: m.Memory.Max, Functions: len(m.Functions)}
	for f := range m.Functions {
		lintBody(m, f, limits, &info)
	}
	if limits.Counted {
		return info
	}
	longest := longestChain(m)
	if longest.calls > limits.CallDepth {
		wasmbin.Fail(ErrComplex, "call depth of %d exceeds the limit of %d", longest.calls, limits.CallDepth)
	}
	checkCount(ErrComplex, longest.locals, limits.StackSlots, "locals on one call chain")
	info.CallDepth = longest.calls
	return info
}

// lintBody checks the body of function f, and records its statistics in info.
func lintBody(m *wasmbin.Module, f int, limits Limits, info *Info) {
	c := m.Code(f)
	checkCount(ErrComplex, max(c.Locals, len(c.Declared)), limits.Locals, "locals")
	loops := 0
	for depth := 1; depth > 0; {
		i := c.Next()
		info.Instructions++
		info.classify(i)
		switch i.Op {
		case op.Loop:
			loops++
			depth++
		case op.Block, op.If:
			depth++
		case op.End:
			depth--
		case op.Misc:
			if i.Sub == op.TableGrow && slices.ContainsFunc(m.Tables, func(t wasmbin.Table) bool { return !t.IsFixed() }) {
				wasmbin.Fail(ErrTable, "table.grow requires every table to have equal minimum and maximum sizes")
			}
		}
		if depth > limits.Nesting {
			wasmbin.FailAt(c.Base+i.At, ErrComplex, "block nesting depth of %d exceeds the limit of %d", depth, limits.Nesting)
		}
	}
	if !c.Done() {
		wasmbin.FailAt(c.Base+c.At, ErrMalformed, "function %d has trailing bytes", f)
	}
	info.Loops += loops
	if loops > limits.LoopsPerFunction || info.Loops > limits.Loops {
		wasmbin.FailAt(c.Base, ErrComplex, "too many loops: %d in function %d (limit %d), %d in the module (limit %d)",
			loops, f, limits.LoopsPerFunction, info.Loops, limits.Loops)
	}
}

// A chain has the greatest number of functions, and the greatest number of locals, on some chains of calls.
type chain struct{ calls, locals int }

func (c chain) or(other chain) chain {
	return chain{calls: max(c.calls, other.calls), locals: max(c.locals, other.locals)}
}

// longestChain refuses recursion. It ignores unreachable code, because compilers leave some behind: Rust keeps its
// panic formatting, which is recursive.
func longestChain(m *wasmbin.Module) (longest chain) {
	g := m.CallGraph().Graph
	reachable := g.Reachable(exportedFunctions(m))
	from := make([]chain, len(g))
	for _, component := range g.Components() {
		node := int(slices.Min(component))
		if !reachable[node] {
			continue
		}
		if g.IsCycle(component) {
			wasmbin.FailAt(m.Functions[node].At, ErrRecursion, "function %d is recursive", node)
		}
		for _, callee := range g[node] {
			from[node] = from[node].or(from[callee])
		}
		if node < len(m.Functions) {
			from[node].calls++
			from[node].locals += m.Code(node).Locals
		}
		longest = longest.or(from[node])
	}
	return longest
}

func (info *Info) classify(i *wasmbin.Instruction) {
	switch {
	case i.Op == op.Vector:
		info.SIMD = true
		if isVectorFloat(i.Sub) {
			info.Class = FloatVector
		}
	case isScalarFloat(i.Op), i.Op == op.Misc && i.Sub < op.MemoryInit:
		if info.Class == Integer {
			info.Class = Float
		}
	}
}
