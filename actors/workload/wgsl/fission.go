package wgsl

import "github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"

// This file implements barriers by loop fission. Instead of running each invocation to completion,
// the generated WebAssembly runs the code between two barriers for all invocations before it
// continues, and runs a loop that contains a barrier once for the whole workgroup. Each invocation
// has a frame in memory for the variables that are live across a barrier.

// layOutFrame assigns frame offsets to the variables of an entry point that are live across a
// barrier, and returns the size of one frame in bytes. A variable that is used only between one
// pair of barriers needs no frame slot, because every loop iteration declares it again.
func (f *function) layOutFrame(base uint32) (bytes uint32) {
	declaredIn := map[*variable]int{}
	part := 0
	var walk func(body []*statement)
	walk = func(body []*statement) {
		for _, s := range body {
			switch {
			case s.op == "barrier":
				part++
			case s.hasBarrier:
				part++
				walk(s.body)
				part++
			default:
				if s.op == "declare" {
					declaredIn[s.v] = part
				}
				s.visitVariables(func(v *variable, _ bool) {
					if at, ok := declaredIn[v]; ok && at != part && !v.inFrame {
						v.inFrame = true
						v.offset = base + bytes
						bytes += max(v.length, 1) * 4
					}
				})
			}
		}
	}
	walk(f.body)
	return bytes
}

// layOutFrames reserves memory for the invocations' frames (see layOutFrame). All entry points
// share this memory, because only one runs at a time.
func (t *twin) layOutFrames(functions []*function) {
	largest := uint32(0)
	for _, f := range functions {
		if f.hasBarrier {
			f.frameSize = f.layOutFrame(t.top)
			largest = max(largest, f.frameSize*f.invocations())
		}
	}
	t.top += largest
}

// visitVariables calls visit for every occurrence of a variable in the statement. The changes
// argument is true where the statement declares the variable or assigns to it.
func (s *statement) visitVariables(visit func(v *variable, changes bool)) {
	if s.op == "declare" {
		visit(s.v, true)
	}
	if s.target != nil {
		s.target.visitVariables(visit)
		visit(s.target.v, true)
	}
	if s.value != nil {
		s.value.visitVariables(visit)
	}
	for _, body := range [][]*statement{s.body, s.elseBody} {
		for _, inner := range body {
			inner.visitVariables(visit)
		}
	}
}

func (e *expression) visitVariables(visit func(v *variable, changes bool)) {
	if e.v != nil {
		visit(e.v, false)
	}
	for _, a := range e.args {
		a.visitVariables(visit)
	}
}

// parts splits statements at their barriers and emits each part.
func (c *code) parts(body []*statement) {
	begin := 0
	for i, s := range body {
		if s.op != "barrier" && !s.hasBarrier {
			continue
		}
		c.part(body[begin:i])
		begin = i + 1
		if s.hasBarrier {
			c.loop(s)
		}
	}
	c.part(body[begin:])
}

// part emits code that runs the statements between two barriers for all invocations. Scalar
// variables are loaded from the invocation's frame before and stored back afterwards.
func (c *code) part(body []*statement) {
	if len(body) == 0 {
		return
	}
	var words []*variable // scalar variables of body that are stored in the frame, in source order
	changed, fresh := map[*variable]bool{}, map[*variable]bool{}
	for _, s := range body {
		if s.op == "declare" {
			fresh[s.v] = true
		}
		s.visitVariables(func(v *variable, changes bool) {
			if _, constraints := changed[v]; v.inFrame && v.length == 0 {
				if !constraints {
					words = append(words, v)
				}
				changed[v] = changed[v] || changes
			}
		})
	}
	c.word(0)
	c.set(index)
	c.forEachInvocation(c.entry, func() {
		if c.entry.frameSize > 0 {
			c.get(index)
			c.word(c.entry.frameSize)
			c.op(op.I32Mul)
			c.set(c.frame)
		}
		for _, v := range words {
			if !fresh[v] {
				c.get(c.frame)
				c.memory(op.I32Load, v)
				c.set(c.localIndex(v))
			}
		}
		c.block(body)
		for _, v := range words {
			// An invocation that has returned skips this store, which is safe because it no longer
			// needs its variables.
			if changed[v] {
				c.get(c.frame)
				c.get(c.localIndex(v))
				c.memory(op.I32Store, v)
			}
		}
	})
}
