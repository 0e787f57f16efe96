package kernel

import (
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/admission/wasm"
)

// The WebAssembly opcodes used in a twin, the module that runs a kernel on a CPU.
const (
	opUnreachable = 0x00
	opBlock       = 0x02
	opLoop        = 0x03
	opIf          = 0x04
	opElse        = 0x05
	opEnd         = 0x0b
	opBranch      = 0x0c
	opBranchIf    = 0x0d
	opReturn      = 0x0f
	opCall        = 0x10
	opDrop        = 0x1a
	opSelect      = 0x1b
	opGet         = 0x20
	opSet         = 0x21
	opTee         = 0x22
	opGlobalGet   = 0x23
	opGlobalSet   = 0x24
	opLoad        = 0x28
	opStore       = 0x36
	opConst       = 0x41
	opConst64     = 0x42
	opIsZero      = 0x45
	opEqual       = 0x46
	opNotEqual    = 0x47
	opLess        = 0x48 // signed; for comparisons, division and right shift, the next opcode is the unsigned variant
	opGreater     = 0x4a
	opLessEqual   = 0x4c
	opLess64      = 0x53
	opLeading     = 0x67
	opTrailing    = 0x68
	opOnes        = 0x69
	opAdd         = 0x6a
	opSubtract    = 0x6b
	opMultiply    = 0x6c
	opDivide      = 0x6d
	opRemainder   = 0x6f
	opAnd         = 0x71
	opOr          = 0x72
	opXor         = 0x73
	opLeft        = 0x74
	opRight       = 0x75
	opSubtract64  = 0x7d
	opBulk        = 0xfc
	opVector      = 0xfd

	empty      = 0x40 // type of a block without a result
	typeWord   = 0x7f
	typeLong   = 0x7e
	typeVector = 0x7b
)

// operators maps WGSL operators to WebAssembly opcodes for i32. If u32 needs a different opcode, it
// is the next one.
var operators = map[string]byte{
	"+": opAdd, "-": opSubtract, "*": opMultiply, "&": opAnd, "|": opOr, "^": opXor, "<<": opLeft, ">>": opRight,
	"==": opEqual, "!=": opNotEqual, "<": opLess, ">": opGreater, "<=": opLessEqual, ">=": 0x4e, "&&": opAnd, "||": opOr,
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
func (c *code) get(local uint32)         { c.number(opGet, local) }
func (c *code) set(local uint32)         { c.number(opSet, local) }
func (c *code) word(n uint32)            { c.op(opConst, wasm.AppendSigned(nil, int64(int32(n)))...) }
func (c *code) long(n uint64)            { c.op(opConst64, wasm.AppendSigned(nil, int64(n))...) }

func (c *code) open(op byte) {
	c.op(op, empty)
	c.depth++
}

func (c *code) end() {
	c.op(opEnd)
	c.depth--
}

// branch emits a branch to the block or loop at the given depth.
func (c *code) branch(op byte, depth int) { c.number(op, uint32(c.depth-depth)) }

// repeat emits a loop that runs at most the given number of iterations. The body must end with the
// branch that continues the loop.
func (c *code) repeat(iterations uint64, body func()) {
	c.open(opLoop)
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
		c.op(opLess + 1)
		c.branch(opBranchIf, header)
	})
}

// increment emits code that adds step to a local and leaves the sum on the stack.
func (c *code) increment(local, step uint32) {
	c.get(local)
	c.word(step)
	c.op(opAdd)
	c.number(opTee, local)
}

func (c *code) memory(op byte, v *variable) {
	c.op(op, binary.AppendUvarint([]byte{2}, uint64(v.offset))...)
}

func unsigned(k kind) byte { return byte(boolToInt(k == u32)) }
