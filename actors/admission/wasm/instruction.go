package wasm

import "github.com/shardy-network/orchestrator/actors/admission/internal/feature"

// instruction is a decoded instruction of a function body.
type instruction struct {
	op  byte
	sub uint32 // second opcode, after the prefix 0xfc or 0xfd
	at  int    // offset of the first byte in the body
	end int    // offset just past the last byte
	arg uint32 // index operand: a local, global, function, type, table, segment or label
	// block is the type of a block, loop or if. It is a type index, or negative for an empty or
	// single-value type; see arity.
	block int64
}

// decode reads one instruction and makes the checks that need no type information: the instruction
// is part of WebAssembly 2.0, and its indices and lanes are in range.
func (m *module) decode(c *cursor, locals int) instruction {
	i := instruction{at: c.at}
	i.op = c.byte()
	switch op := i.op; {
	case !c.ok():
	case op <= 0x01, op == opElse, op == opEnd, op == opReturn, op == 0x1a, op == opSelect, op == opRefIsNull:
	case op == opBlock, op == opLoop, op == opIf:
		i.block = m.blockType(c)
	case op == opBr, op == opBrIf:
		i.arg = c.u32() // the engine validates branch depths when it compiles the original module
	case op == opBrTable:
		for range c.count(len(c.b), ErrMalformed, "branches") + 1 {
			c.u32()
		}
	case op == opCall, op == opRefFunc:
		i.arg = c.index(len(m.functions), "function")
	case op == opCallIndirect:
		i.arg = c.index(len(m.types), "type")
		c.index(len(m.tables), "table")
	case op == opSelectTyped:
		for _, t := range c.readBytes(uint32(c.count(1, ErrMalformed, "types"))) {
			if !isValueType(t) {
				c.fail(ErrUnsupported, "%s", feature.Type(t))
			}
		}
	case op >= opLocalGet && op <= opLocalTee:
		i.arg = c.index(locals, "local")
	case op == opGlobalGet, op == opGlobalSet:
		i.arg = c.index(m.globals, "global")
	case op == opTableGet, op == opTableSet:
		i.arg = c.index(len(m.tables), "table")
	case op >= 0x28 && op <= 0x3e:
		memoryArgument(c)
	case op == opMemorySize, op == opMemoryGrow:
		c.zero()
	case op == opI32Const:
		c.signed(32)
	case op == opI64Const:
		c.signed(64)
	case op == opF32Const:
		c.readBytes(4)
	case op == opF64Const:
		c.readBytes(8)
	case op >= 0x45 && op <= 0xc4:
	case op == opRefNull:
		if t := c.byte(); c.ok() && !isRefType(t) {
			c.fail(ErrUnsupported, "%s", feature.Type(t))
		}
	case op == opMisc:
		i.sub = c.u32()
		m.misc(c, i.sub)
	case op == opVector:
		i.sub = c.u32()
		vector(c, i.sub)
	case op == opAtomic:
		c.fail(ErrThreads, "the module uses an atomic instruction: %s", feature.Threads)
	default:
		c.fail(ErrUnsupported, "%s", feature.Opcode(op))
	}
	i.end = c.at
	return i
}

// blockType reads a block type, a signed 33-bit integer. A negative value means no result or a
// single result; any other value is a type index.
func (m *module) blockType(c *cursor) int64 {
	v := c.signed(33)
	switch {
	case !c.ok() || v == emptyBlock:
	case v >= 0 && v < int64(len(m.types)):
	case v < 0 && v > -64 && isValueType(byte(v&0x7f)):
	default:
		c.fail(ErrMalformed, "invalid block type %d", v)
	}
	return v
}

const emptyBlock = -64 // 0x40 as signed LEB128

// arity returns the number of parameters and results of a block type.
func (m *module) arity(block int64) (params, results int) {
	switch {
	case block == emptyBlock:
		return 0, 0
	case block < 0:
		return 0, 1
	}
	return len(m.types[block].params), len(m.types[block].results)
}

// memoryArgument reads the alignment and offset of a memory access. It rejects alignments above 4,
// which also excludes the flag 0x40 that selects a second memory.
func memoryArgument(c *cursor) {
	if align := c.u32(); c.ok() && align > 4 {
		c.fail(ErrUnsupported, "memory access has invalid alignment or selects another memory (flags %#x)", align)
	}
	c.u32()
}

func (m *module) misc(c *cursor, sub uint32) {
	switch {
	case !c.ok() || sub < miscMemoryInit:
	case sub == miscMemoryInit:
		c.index(m.dataCount, "data segment")
		c.zero()
	case sub == miscDataDrop:
		c.index(m.dataCount, "data segment")
	case sub == miscMemoryCopy:
		c.zero()
		c.zero()
	case sub == miscMemoryFill:
		c.zero()
	case sub == miscTableInit:
		c.index(m.elements, "element segment")
		c.index(len(m.tables), "table")
	case sub == miscElemDrop:
		c.index(m.elements, "element segment")
	case sub == miscTableCopy:
		c.index(len(m.tables), "table")
		c.index(len(m.tables), "table")
	case sub == miscTableGrow && !m.fixedTables:
		c.fail(ErrTable, "table.grow requires every table to have equal minimum and maximum sizes")
	case sub >= miscTableGrow && sub <= miscTableFill:
		c.index(len(m.tables), "table")
	default:
		c.fail(ErrUnsupported, "%s", feature.Misc(sub))
	}
}

func vector(c *cursor, sub uint32) {
	switch {
	case !c.ok():
	case feature.IsRelaxed(sub):
		c.fail(ErrRelaxedSIMD, "%s", feature.RelaxedSIMD)
	case sub > vecLast, unusedVector[sub]:
		c.fail(ErrUnsupported, "%s", feature.Vector(sub))
	case sub <= vecStore, sub == 0x5c, sub == 0x5d:
		memoryArgument(c)
	case sub == vecConst:
		c.readBytes(16)
	case sub == vecShuffle:
		for _, lane := range c.readBytes(16) {
			if lane >= 32 {
				c.fail(ErrMalformed, "shuffle lane %d is out of range (count is 32)", lane)
			}
		}
	case sub >= 0x15 && sub <= vecF64Replace:
		lane(c, lanes[sub-0x15])
	case sub >= 0x54 && sub <= 0x5b:
		memoryArgument(c)
		lane(c, 16>>((sub-0x54)%4))
	}
}

func lane(c *cursor, of byte) {
	if l := c.byte(); c.ok() && l >= of {
		c.fail(ErrMalformed, "lane %d is out of range (count is %d)", l, of)
	}
}
