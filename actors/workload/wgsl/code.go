package wgsl

import (
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// operators maps WGSL operators to WebAssembly opcodes for i32. If u32 needs a different opcode, it
// is the next one.
var operators = map[string]byte{
	"+": op.I32Add, "-": op.I32Sub, "*": op.I32Mul, "&": op.I32And, "|": op.I32Or, "^": op.I32Xor, "<<": op.I32Shl, ">>": op.I32ShrS,
	"==": op.I32Equal, "!=": op.I32NotEqual, "<": op.I32LessS, ">": op.I32GreaterS, "<=": op.I32AtMostS, ">=": op.I32AtLeastS, "&&": op.I32And, "||": op.I32Or,
}

// code builds the body of one WebAssembly function and computes an upper bound on its cost. The
// cost follows the rules for fuel: one unit for each instruction, counting both arms of an if, plus
// one for every call and every loop iteration.
type code struct {
	bytes         []byte
	cost          uint64
	depth         int      // number of open blocks
	loops         [][2]int // for each enclosing loop, the block depths for break and continue
	exitDepth     int      // depth of the block whose end finishes an invocation, or 0 to use return
	locals        uint32   // index of the first local that the source declares
	frame         uint32   // index of the local that holds the offset of the invocation's frame; see layOutFrame
	scratch       uint32   // index of the scratch locals: five words, one vector, then the arguments of an inlined call
	inlinedParams map[*variable]uint32
	entry         *function // the entry point being compiled, if it has barriers
}

func (c *code) op(op byte, immediates ...byte) {
	c.bytes = append(append(c.bytes, op), immediates...)
	c.cost++
}

func (c *code) number(op byte, n uint32) { c.op(op, binary.AppendUvarint(nil, uint64(n))...) }
func (c *code) get(local uint32)         { c.number(op.LocalGet, local) }
func (c *code) set(local uint32)         { c.number(op.LocalSet, local) }
func (c *code) word(n uint32)            { c.op(op.I32Const, wasm.AppendSigned(nil, int64(int32(n)))...) }
func (c *code) long(n uint64)            { c.op(op.I64Const, wasm.AppendSigned(nil, int64(n))...) }

func (c *code) open(opcode byte) {
	c.op(opcode, op.Void)
	c.depth++
}

func (c *code) end() {
	c.op(op.End)
	c.depth--
}

// branch emits a branch to the block or loop at the given depth.
func (c *code) branch(op byte, depth int) { c.number(op, uint32(c.depth-depth)) }

// repeat emits a loop that runs at most the given number of iterations. The body must end with the
// branch that continues the loop.
func (c *code) repeat(iterations uint64, body func()) {
	c.open(op.Loop)
	before := c.cost
	c.cost = 1
	body()
	c.end()
	c.cost = min(before+times(iterations, c.cost), 1<<62)
}

// count emits a loop in which a local counts from 0 up to, but not including, to.
func (c *code) count(local, to uint32, body func()) {
	c.word(0)
	c.set(local)
	if to == 1 {
		body()
		return
	}
	c.repeat(uint64(to), func() {
		header := c.depth
		body()
		c.increment(local, 1)
		c.word(to)
		c.op(op.I32LessS + 1)
		c.branch(op.BrIf, header)
	})
}

// increment emits code that adds step to a local and leaves the sum on the stack.
func (c *code) increment(local, step uint32) {
	c.get(local)
	c.word(step)
	c.op(op.I32Add)
	c.number(op.LocalTee, local)
}

func (c *code) memory(op byte, v *variable) {
	c.op(op, binary.AppendUvarint([]byte{2}, uint64(v.offset))...)
}

func unsigned(k kind) byte { return byte(boolToInt(k == u32)) }
