package wgsl

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// maxInlinedSize is the largest number of expressions in a function that is inlined at its call
// sites. WebAssembly engines do not inline calls themselves.
const maxInlinedSize = 32

func (c *code) localIndex(v *variable) uint32 {
	if moved, ok := c.inlinedParams[v]; ok {
		return moved
	}
	if v.space == identity {
		return v.number
	}
	return c.locals + v.number
}

// address emits code that pushes the byte offset of an array element.
func (c *code) address(e *expression) {
	c.value(e.args[0])
	if e.clamped {
		c.word(e.v.length - 1)
		c.builtin("min", u32, 2)
	}
	c.word(2)
	c.op(op.I32Shl)
	c.addFrameOffset(e.v)
}

// addFrameOffset emits code that adds the invocation's frame offset to the address on the stack, if
// v is stored in the frame.
func (c *code) addFrameOffset(v *variable) {
	if v.inFrame {
		c.get(c.frame)
		c.op(op.I32Add)
	}
}

func (c *code) value(e *expression) {
	switch e.op {
	case "literal":
		c.word(uint32(e.value))
		return
	case "variable":
		c.get(c.localIndex(e.v))
		return
	case "index", "load":
		c.address(e)
		c.memory(op.I32Load, e.v)
		return
	case "1-":
		c.word(0)
	}
	for _, a := range e.args {
		c.value(a)
	}
	switch e.op {
	case "1-":
		c.op(op.I32Sub)
	case "1~":
		c.word(^uint32(0))
		c.op(op.I32Xor)
	case "1!":
		c.op(op.I32IsZero)
	case "call":
		if e.f != nil {
			c.call(e.f)
			return
		}
		c.builtin(e.name, e.args[0].kind, len(e.args))
	case "/", "%":
		c.builtin(e.op, e.kind, 2)
	case "<", ">", "<=", ">=", ">>":
		c.op(operators[e.op] + unsigned(e.args[0].kind))
	default:
		c.op(operators[e.op])
	}
}

// call emits a call to f with its arguments on the stack, or inlines f if it is small.
func (c *code) call(f *function) {
	if len(f.body) > 1 || f.calls > 1 || f.expanded > maxInlinedSize || len(f.parameters) > inlinedValues {
		c.number(op.Call, f.number)
		c.cost += f.cost
		return
	}
	c.inlinedParams = map[*variable]uint32{}
	for i, parameter := range slices.Backward(f.parameters) {
		at := c.scratch + scratchWords + 1 + uint32(i)
		c.inlinedParams[parameter] = at
		c.set(at)
	}
	c.value(f.body[0].value)
	c.inlinedParams = nil
}

func (c *code) block(body []*statement) {
	for _, s := range body {
		c.statement(s)
	}
}

func (c *code) statement(s *statement) {
	switch s.op {
	case "declare":
		c.declare(s)
	case "set":
		if s.target.op == "variable" {
			c.value(s.value)
			c.set(c.localIndex(s.target.v))
			return
		}
		c.address(s.target)
		c.value(s.value)
		c.memory(op.I32Store, s.target.v)
	case "if":
		c.value(s.value)
		c.open(op.If)
		c.block(s.body)
		if len(s.elseBody) > 0 {
			c.op(op.Else)
			c.block(s.elseBody)
		}
		c.end()
	case "for":
		c.loop(s)
	case "break":
		c.branch(op.Br, c.loops[len(c.loops)-1][0])
	case "continue":
		c.branch(op.Br, c.loops[len(c.loops)-1][1])
	case "return":
		if c.exitDepth > 0 {
			c.branch(op.Br, c.exitDepth)
			return
		}
		if s.value != nil {
			c.value(s.value)
		}
		c.op(op.Return)
	default:
		c.atomic(s)
	}
}

func (c *code) declare(s *statement) {
	switch {
	case s.v.length > 0:
		c.clear(s.v)
		return
	case s.value == nil:
		c.word(0)
	default:
		c.value(s.value)
	}
	c.set(c.localIndex(s.v))
}

func (c *code) clear(v *variable) {
	size := v.length * 4
	c.word(v.offset)
	c.addFrameOffset(v)
	c.word(0)
	c.word(size)
	c.op(op.Misc, 11, 0) // memory.fill
	c.cost += uint64(size >> 6)
}

func (c *code) loop(s *statement) {
	v := c.localIndex(s.v)
	c.word(uint32(s.v.lo))
	c.set(v)
	c.open(op.Block)
	breakDepth := c.depth
	c.repeat(s.trips, func() {
		header := c.depth
		c.open(op.Block)
		c.loops = append(c.loops, [2]int{breakDepth, c.depth})
		if s.hasBarrier {
			c.parts(s.body)
		} else {
			c.block(s.body)
		}
		c.loops = c.loops[:len(c.loops)-1]
		c.end()
		c.increment(v, uint32(s.step))
		c.word(uint32(s.last))
		c.op(op.I32AtMostS)
		c.branch(op.BrIf, header)
	})
	c.end()
}

// atomic emits an atomic operation as a plain load and store, because the WebAssembly module runs
// one invocation at a time.
func (c *code) atomic(s *statement) {
	c.address(s.target)
	c.address(s.target)
	c.memory(op.I32Load, s.target.v)
	c.value(s.value)
	switch s.op {
	case "atomicMin":
		c.builtin("min", s.target.kind, 2)
	case "atomicMax":
		c.builtin("max", s.target.kind, 2)
	default:
		c.op(map[string]byte{"atomicAdd": op.I32Add, "atomicSub": op.I32Sub, "atomicAnd": op.I32And, "atomicOr": op.I32Or, "atomicXor": op.I32Xor}[s.op])
	}
	c.memory(op.I32Store, s.target.v)
}
