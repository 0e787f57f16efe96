package wasm

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// nanState is a set of guarantees about how a vector relates to its exact value, which is the value
// that it would have if every NaN were canonicalised as soon as it is produced.
type nanState byte

const (
	isExact    nanState = 1 << iota // the vector equals its exact value
	fixableF32                      // canonicalising it as f32x4 gives its exact value
	fixableF64                      // canonicalising it as f64x2 gives its exact value
	likeF32                         // as f32x4, it differs from its exact value at most in the bits of NaNs
	likeF64
	anyState = isExact | fixableF32 | fixableF64 | likeF32 | likeF64
)

// value is a vector in SSA form. It is either the result of an instruction or the merged value of a
// local at a control-flow join (a phi node).
type value struct {
	state  nanState
	at     int   // offset just past the producing instruction
	loops  int   // number of enclosing loops
	inputs []use // for a merged value, its input on each incoming edge; otherwise nil
	alias  int32 // index of the value that this one was found to equal, or its own index
	uses   []use // uses that require the value to be canonicalised
}

// use is a point in the code that a value reaches and at which its NaNs could be canonicalised
// ("repaired").
type use struct {
	value int32
	at    int      // offset at which a repair would be inserted
	local int      // local that holds the value, or onStack if it is on top of the stack
	loops int      // number of loops that enclose the offset
	need  nanState // the use is satisfied by any one of these guarantees
}

const onStack = -1

// tracer follows the data flow of vectors through a function. The entry values[0] stands for every
// value that needs no canonicalisation.
type tracer struct {
	m       *wasmbin.Module
	code    *wasmbin.Code
	locals  []int   // indices of the locals of vector type
	slots   []int   // for every local, its index in locals, or -1
	current []int32 // current value of each vector local
	stack   []use
	frames  []frame
	values  []value
	uses    []use
	loops   int
	dead    bool // the current instruction is unreachable
	budget  int  // remaining analysis steps
	failed  bool // the budget is exhausted or the code is invalid
}

// frame is an open block, loop or if on the tracer's control stack.
type frame struct {
	opcode          byte // op.Block for the function body too
	dead            bool // the block is in unreachable code
	height          int  // stack height below the block's parameters
	params, results int
	entry           edge   // for an if, the state on entry
	incoming        []edge // edges that lead to the end of the block
	first           int32  // for a loop, the merged value of the first vector local at its header; the others follow
}

// edge is a control-flow edge to the end of a block, with the values of the vector locals along it.
type edge struct {
	locals []int32
	at     int
	loops  int
}

func newTracer(m *wasmbin.Module, c *wasmbin.Code) *tracer {
	t := &tracer{m: m, code: c, values: make([]value, 1), budget: min(16*len(c.Data)+1<<10, 1<<22)}
	t.frames = []frame{{opcode: op.Block, results: len(c.Results)}}
	t.values[0].state = isExact | likeF32 | likeF64
	for local := range c.Locals {
		slot := -1
		if c.LocalType(uint32(local)) == wasmbin.V128 {
			slot = len(t.locals)
			t.locals = append(t.locals, local)
		}
		t.slots = append(t.slots, slot)
	}
	t.current = make([]int32, len(t.locals))
	return t
}

func (t *tracer) spend(steps int) {
	if t.budget -= steps; t.budget < 0 {
		t.failed = true
	}
}

// stepsPerValue is the amount of tracer.budget that creating a value uses up. A value takes about
// this many times the memory of one entry in tracer.current, which costs one step.
const stepsPerValue = 32

func (t *tracer) add(v value) int32 {
	v.alias = int32(len(t.values))
	t.values = append(t.values, v)
	t.spend(stepsPerValue)
	return v.alias
}

func (t *tracer) find(v int32) int32 {
	for t.values[v].alias != v {
		next := t.values[v].alias
		t.values[v].alias = t.values[next].alias // path halving shortens later searches
		v = next
	}
	return v
}

func (t *tracer) push(v int32, at int) {
	t.stack = append(t.stack, use{value: v, at: at, local: onStack, loops: t.loops})
}

func (t *tracer) pop() use {
	if len(t.stack) <= t.frames[len(t.frames)-1].height {
		t.failed = true
		return use{}
	}
	u := t.stack[len(t.stack)-1]
	t.stack = t.stack[:len(t.stack)-1]
	return u
}

func (t *tracer) require(u use, need nanState) {
	if u.value != 0 {
		u.need = need
		t.uses = append(t.uses, u)
	}
}

// escape requires the top n stack entries to have canonical NaNs, because the tracer does not
// follow them any further.
func (t *tracer) escape(n int) {
	t.spend(n)
	if len(t.stack)-n < t.frames[len(t.frames)-1].height {
		t.failed = true
		return
	}
	for i := len(t.stack) - n; i < len(t.stack); i++ {
		t.require(t.stack[i], isExact)
		t.stack[i].value = 0
	}
}

// step traces one instruction.
func (t *tracer) step(i *wasmbin.Instruction) {
	switch i.Op {
	case op.Block, op.Loop, op.If:
		t.beginBlock(i)
		return
	case op.Else:
		t.beginElse(i)
		return
	case op.End:
		t.endBlock(i)
		return
	}
	if t.dead {
		return
	}
	switch i.Op {
	case op.Br:
		t.branch(i.Index, i.At)
		t.dead = true
	case op.BrIf:
		t.pop()
		t.branch(i.Index, i.At)
	case op.BrTable:
		t.pop()
		for _, label := range t.code.Labels {
			t.branch(label, i.At)
		}
		t.dead = true
	case op.Return:
		t.escape(t.frames[0].results)
		t.dead = true
	case op.Unreachable:
		t.dead = true
	case op.LocalGet:
		t.push(t.getLocal(i.Index), i.End)
	case op.LocalSet:
		t.setLocal(i.Index, t.pop().value)
	case op.LocalTee:
		u := t.pop()
		t.setLocal(i.Index, u.value)
		t.push(u.value, i.End)
	default:
		t.compute(i)
	}
}

func (t *tracer) getLocal(local uint32) int32 {
	if slot := t.slots[local]; slot >= 0 {
		return t.find(t.current[slot])
	}
	return 0
}

func (t *tracer) setLocal(local uint32, v int32) {
	if slot := t.slots[local]; slot >= 0 {
		t.current[slot] = v
	}
}

func (t *tracer) compute(i *wasmbin.Instruction) {
	need, result := isExact, nanState(0)
	if i.Op == op.Vector {
		switch nanInsensitiveType(i.Sub) {
		case wasmbin.F32:
			need = likeF32
		case wasmbin.F64:
			need = likeF64
		}
		switch nanResult(i.Sub) {
		case wasmbin.F32:
			result = fixableF32 | likeF32
		case wasmbin.F64:
			result = fixableF64 | likeF64
		}
	}
	effect := t.code.Effect(i)
	pops, pushes := len(effect.Params), len(effect.Results)
	t.spend(pops + pushes)
	for range pops {
		t.require(t.pop(), need)
	}
	v := int32(0)
	if result != 0 {
		v = t.add(value{state: result, at: i.End, loops: t.loops})
	}
	for range pushes {
		t.push(v, i.End)
	}
}

func (t *tracer) newEdge(at int) edge {
	t.spend(len(t.current))
	return edge{slices.Clone(t.current), at, t.loops}
}

func (t *tracer) beginBlock(i *wasmbin.Instruction) {
	if t.dead {
		t.frames = append(t.frames, frame{dead: true})
		return
	}
	if i.Op == op.If {
		t.pop()
	}
	s := t.m.BlockSignature(i.Value)
	f := frame{opcode: i.Op, params: len(s.Params), results: len(s.Results)}
	t.escape(f.params)
	f.height = max(len(t.stack)-f.params, 0)
	switch i.Op {
	case op.If:
		f.entry = t.newEdge(i.At)
	case op.Loop:
		f.first = int32(len(t.values))
		for slot, v := range t.current {
			t.current[slot] = t.add(value{state: anyState, inputs: []use{{value: v, at: i.At, local: t.locals[slot], loops: t.loops}}})
		}
		t.loops++
	}
	t.frames = append(t.frames, f)
}

// branch records an edge to the end of a block or to the header of a loop.
func (t *tracer) branch(label uint32, at int) {
	if t.failed || uint64(label) >= uint64(len(t.frames)) {
		t.failed = true
		return
	}
	index := len(t.frames) - 1 - int(label)
	f := &t.frames[index]
	if f.opcode != op.Loop {
		t.escape(f.results)
		if index > 0 {
			f.incoming = append(f.incoming, t.newEdge(at))
		}
		return
	}
	t.escape(f.params)
	t.spend(len(t.current))
	for slot, v := range t.current {
		if head := f.first + int32(slot); v != head {
			t.values[head].inputs = append(t.values[head].inputs, use{value: v, at: at, local: t.locals[slot], loops: t.loops})
		}
	}
}

func (t *tracer) beginElse(i *wasmbin.Instruction) {
	f := &t.frames[len(t.frames)-1]
	if f.dead || f.opcode != op.If {
		t.failed = t.failed || !f.dead
		return
	}
	if !t.dead {
		t.branch(0, i.At)
	}
	f.opcode, t.current, t.dead = op.Else, f.entry.locals, false
	t.restore(f.height, f.params)
}

// restore truncates the stack to height and pushes the given number of exact values, as at the
// start or end of a block.
func (t *tracer) restore(height, values int) {
	t.spend(values)
	t.stack = t.stack[:min(height, len(t.stack))]
	for range values {
		t.push(0, 0)
	}
}

func (t *tracer) endBlock(i *wasmbin.Instruction) {
	f := t.frames[len(t.frames)-1]
	if f.dead {
		t.frames = t.frames[:len(t.frames)-1]
		return
	}
	if !t.dead {
		t.failed = t.failed || len(t.stack) != f.height+f.results
		t.escape(f.results)
	}
	if f.opcode == op.Loop {
		t.closeLoop(f)
		t.frames = t.frames[:len(t.frames)-1]
		return
	}
	if !t.dead {
		f.incoming = append(f.incoming, t.newEdge(i.At))
	}
	if f.opcode == op.If { // an if without else
		f.incoming = append(f.incoming, f.entry)
	}
	t.frames = t.frames[:len(t.frames)-1]
	if t.dead = len(f.incoming) == 0; !t.dead {
		t.merge(f.incoming)
		t.restore(f.height, f.results)
	}
}

// closeLoop finds the locals that the loop does not change, and replaces their merged values with
// their values on entry.
func (t *tracer) closeLoop(f frame) {
	t.loops--
	for slot := range t.current {
		head := f.first + int32(slot)
		other := head
		for _, u := range t.values[head].inputs {
			if v := t.find(u.value); v != head && other == head {
				other = v
			} else if v != head && v != other {
				other = head
				break
			}
		}
		t.values[head].alias = other
	}
}

func (t *tracer) merge(all []edge) {
	t.current = all[0].locals
	t.spend(len(all) * len(t.current))
	for slot := range t.current {
		first := t.find(t.current[slot])
		if !slices.ContainsFunc(all[1:], func(a edge) bool { return t.find(a.locals[slot]) != first }) {
			t.current[slot] = first
			continue
		}
		v := value{state: anyState}
		for _, a := range all {
			v.inputs = append(v.inputs, use{value: a.locals[slot], at: a.at, local: t.locals[slot], loops: a.loops})
		}
		t.current[slot] = t.add(v)
	}
}
