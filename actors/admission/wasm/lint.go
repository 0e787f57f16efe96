package wasm

import "github.com/shardy-network/orchestrator/actors/admission/internal/feature"

// Lint checks that a module follows the rules for jobs and returns a description of it. Errors are
// of type *Error. Lint does not panic on any input.
func Lint(b []byte, limits Limits) (Info, error) {
	m, err := parse(b, limits.withDefaults())
	if err != nil {
		return Info{}, err
	}
	return m.lint(limits.withDefaults())
}

func (m *module) lint(limits Limits) (Info, error) {
	if !m.memory {
		return Info{}, refuse(ErrMemory, -1, "the module declares no memory")
	}
	if err := m.checkInterface(); err != nil {
		return Info{}, err
	}
	info := Info{Class: Integer, MemoryPages: m.pages, Functions: len(m.functions)}
	graph := newCallGraph(m)
	for i := range m.bodies {
		if err := m.lintBody(i, limits, &info, graph); err != nil {
			return Info{}, err
		}
	}
	if limits.Counted {
		return info, nil
	}
	depth, slots, err := graph.longestChain()
	if err != nil {
		return Info{}, err
	}
	if depth > limits.CallDepth {
		return Info{}, refuse(ErrComplex, -1, "call depth of %d exceeds the limit of %d", depth, limits.CallDepth)
	}
	if slots > limits.StackSlots {
		return Info{}, refuse(ErrComplex, -1, "%d locals on one call chain exceed the limit of %d", slots, limits.StackSlots)
	}
	info.CallDepth = depth
	return info, nil
}

// checkInterface checks that the module has the three exports of version 1 of the job interface.
func (m *module) checkInterface() error {
	memory, ok := m.exports["memory"]
	if !ok || memory.kind != 2 {
		return refuse(ErrExports, -1, "the module must export its memory as \"memory\"")
	}
	for _, f := range []struct {
		name, text string
		want       signature
	}{
		{"shardy_alloc", "(i32) -> i32", signature{"\x7f", "\x7f"}},
		{"shardy_run", "(i32, i32) -> i64", signature{"\x7f\x7f", "\x7e"}},
	} {
		e, ok := m.exports[f.name]
		if !ok || e.kind != 0 || m.types[m.functions[e.index]] != f.want {
			return refuse(ErrExports, -1, "the module must export the function %s%s", f.name, f.text)
		}
	}
	return nil
}

// lintBody checks the body of function f, and records its statistics in info and its calls in
// graph.
func (m *module) lintBody(f int, limits Limits, info *Info, graph *callGraph) error {
	c, locals, err := m.openBody(f, limits)
	if err != nil {
		return err
	}
	graph.slots[f] = locals
	loops := 0
	for depth := 1; depth > 0; {
		i := m.decode(c, locals)
		if !c.ok() {
			return c.err
		}
		info.Instructions++
		switch i.op {
		case opBlock, opIf, opLoop:
			depth++
			if i.op == opLoop {
				loops++
			}
		case opEnd:
			depth--
		case opCall:
			graph.call(f, i.arg)
		case opCallIndirect:
			graph.callIndirect(f, m.types[i.arg])
		case opRefFunc:
			m.addressTaken[i.arg] = true
		}
		info.classify(i)
		if depth > limits.Nesting {
			return refuse(ErrComplex, m.bodies[f].at+i.at, "block nesting depth of %d exceeds the limit of %d", depth, limits.Nesting)
		}
	}
	if !c.done() {
		return refuse(ErrMalformed, m.bodies[f].at+c.at, "function %d has trailing bytes", f)
	}
	info.Loops += loops
	if loops > limits.LoopsPerFunction || info.Loops > limits.Loops {
		return refuse(ErrComplex, m.bodies[f].at, "too many loops: %d in function %d (limit %d), %d in the module (limit %d)",
			loops, f, limits.LoopsPerFunction, info.Loops, limits.Loops)
	}
	return nil
}

// openBody reads the local declarations of function f. It returns a cursor at the first instruction
// and the number of locals, including parameters.
func (m *module) openBody(f int, limits Limits) (c *cursor, locals int, err error) {
	c = &cursor{b: m.bodies[f].code, base: m.bodies[f].at}
	total := uint64(len(m.types[m.functions[f]].params))
	for range c.count(limits.Locals, ErrComplex, "local declarations") {
		total += uint64(c.u32())
		if t := c.byte(); c.ok() && !isValueType(t) {
			c.fail(ErrUnsupported, "%s", feature.Type(t))
		}
		if total > uint64(limits.Locals) {
			c.fail(ErrComplex, "%d locals exceed the limit of %d", total, limits.Locals)
		}
	}
	return c, int(min(total, uint64(limits.Locals))), c.err
}

func (info *Info) classify(i instruction) {
	switch {
	case i.op == opVector:
		info.SIMD = true
		if isVectorFloat(i.sub) {
			info.Class = FloatVector
		}
	case isScalarFloat(i.op), i.op == opMisc && i.sub < miscMemoryInit:
		if info.Class == Integer {
			info.Class = Float
		}
	}
}
