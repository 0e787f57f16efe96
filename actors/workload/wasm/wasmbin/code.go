package wasmbin

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// Locals declares local variables of one type.
type Locals struct {
	Count uint32
	Type  byte
}

// An Instruction is a decoded instruction. Fields that its opcode does not use are zero.
type Instruction struct {
	Op    byte
	Type  byte   // the type of a select, a null reference or a table
	Sub   uint32 // the second opcode, after op.Misc, op.Vector or op.Atomic
	Index uint32 // a local, global, function, type, tag or label
	Value int64  // an integer constant, the offset of a memory access, or a block type; see Module.BlockSignature
	At    int    // the offset of the first byte in the body
	End   int    // the offset after the last byte
}

// IsCall reports whether the instruction is a direct or an indirect call.
func (i *Instruction) IsCall() bool { return i.Op == op.Call || i.Op == op.CallIndirect }

// IsAccess reports whether the instruction is a load or a store. Its first operand is then the address.
func (i *Instruction) IsAccess() bool {
	return plainShapes[i.Op].bytes != 0 || i.Op == op.Vector && vectorShapes[i.Sub].bytes != 0
}

// ChangesTable reports whether the instruction changes a table or drops an element segment.
func (i *Instruction) ChangesTable() bool {
	return i.Op == op.TableSet || i.Op == op.Misc && i.Sub >= op.TableInit && i.Sub != op.TableSize
}

// A Handler is a clause of try_table.
type Handler struct {
	All     bool // It catches every exception, and has no tag.
	WithRef bool // It also passes the exception itself.
	Tag     uint32
	Label   uint32 // counted from outside the try_table
}

// Code reads the instructions of a function. It makes all checks that need neither operands nor labels.
type Code struct {
	Reader
	Signature
	Declared []Locals
	Locals   int // the number of parameters and declared locals
	Begin    int // the offset of the first instruction

	Labels   []uint32  // the targets of the last br_table, ending with its default
	Handlers []Handler // the clauses of the last try_table

	module  *Module
	ends    []uint32 // for each declaration, the index after its last local
	current Instruction
}

// Code returns a reader at the first instruction of m.Functions[f].
func (m *Module) Code(f int) *Code {
	fn := m.Functions[f]
	c := &Code{Reader: Reader{Data: fn.Body, Base: fn.At}, Signature: m.Types[fn.Type], module: m}
	c.Locals = len(c.Params)
	c.Declared = make([]Locals, c.count(maxLocals, "local declarations"))
	c.ends = make([]uint32, len(c.Declared))
	for n := range c.Declared {
		l := Locals{Count: c.U32(), Type: m.valueType(&c.Reader)}
		if total := uint64(c.Locals) + uint64(l.Count); total > maxLocals {
			c.fail(ErrComplex, "%d locals exceed the limit of %d", total, maxLocals)
		}
		c.Locals += int(l.Count)
		c.Declared[n] = l
		c.ends[n] = uint32(c.Locals)
	}
	c.Begin = c.At
	return c
}

// Contains reports whether any instruction of the module matches.
func (m *Module) Contains(matches func(*Instruction) bool) bool {
	for f := range m.Functions {
		for c := m.Code(f); !c.Done(); {
			if matches(c.Next()) {
				return true
			}
		}
	}
	return false
}

// LocalType returns the type of a parameter or a declared local.
func (c *Code) LocalType(local uint32) byte {
	if int(local) < len(c.Params) {
		return c.Params[local]
	}
	n, _ := slices.BinarySearch(c.ends, local+1)
	return c.Declared[n].Type
}

// Peek returns the instruction at an offset without moving the reader. At the end of the body, that is unreachable.
func (c *Code) Peek(at int) Instruction {
	if at >= len(c.Data) {
		return Instruction{At: at, End: at}
	}
	ahead := Code{Reader: c.Reader, Locals: c.Locals, module: c.module}
	ahead.At = at
	return *ahead.Next()
}

// Next reads an instruction, which is valid until the next call.
func (c *Code) Next() *Instruction {
	m := c.module
	i := &c.current
	*i = Instruction{At: c.At}
	i.Op = c.Byte()
	switch i.Op {
	case op.Unreachable, op.Else, op.End, op.Return, op.Drop, op.Select, op.RefIsNull:
	case op.LocalGet, op.LocalSet, op.LocalTee:
		i.Index = c.index(c.Locals, "local")
	case op.I32Const:
		i.Value = c.signed(32)
	case op.I64Const:
		i.Value = c.signed(64)
	case op.F32Const:
		c.Bytes(4)
	case op.F64Const:
		c.Bytes(8)
	case op.Block, op.Loop, op.If:
		i.Value = c.blockType()
	case op.Br, op.BrIf:
		i.Index = c.U32()
	case op.BrTable:
		c.Labels = c.Labels[:0]
		for range uint64(c.U32()) + 1 {
			c.Labels = append(c.Labels, c.U32())
		}
	case op.Call, op.RefFunc:
		i.Index = c.index(m.FunctionCount(), "function")
	case op.CallIndirect:
		i.Index = c.index(len(m.Types), "type")
		c.tableOf(FuncRef)
	case op.GlobalGet, op.GlobalSet:
		i.Index = c.index(len(m.Globals), "global")
	default:
		c.readOther(i)
	}
	i.End = c.At
	return i
}

func (c *Code) readOther(i *Instruction) {
	switch i.Op {
	case op.SelectTyped:
		if n := c.U32(); n != 1 {
			c.fail(ErrMalformed, "select has %d types", n)
		}
		i.Type = c.module.valueType(&c.Reader)
	case op.RefNull:
		i.Type = c.nullType()
	case op.TableGet, op.TableSet:
		i.Type = c.table()
	case op.MemorySize, op.MemoryGrow:
		c.memory()
	case op.Misc:
		c.readMisc(i)
	case op.Vector:
		c.readVector(i)
	case op.Try, op.Catch, op.Throw, op.Rethrow, op.ThrowRef, op.Delegate, op.CatchAll, op.TryTable:
		c.readExceptional(i)
	case op.Atomic:
		c.readAtomic(i)
	default:
		s := &plainShapes[i.Op]
		if !s.known {
			c.fail(ErrUnsupported, "%s", FeatureOfOpcode(i.Op))
		}
		if s.bytes != 0 {
			i.Value = c.access(s.bytes)
		}
	}
}

// voidBlock is op.Void as a signed number. The types of blocks with one result lie between it and 0.
const voidBlock = op.Void - 0x80

func (c *Code) blockType() int64 {
	start := c.At
	v := c.signed(33)
	if v >= int64(len(c.module.Types)) || v < 0 && c.At != start+1 {
		c.fail(ErrMalformed, "invalid block type %d", v)
	}
	if v < 0 && v != voidBlock {
		c.At = start
		c.module.valueType(&c.Reader)
	}
	return v
}

// BlockSignature decodes the type of a block.
func (m *Module) BlockSignature(blockType int64) Signature {
	switch {
	case blockType == voidBlock:
		return Signature{}
	case blockType < 0:
		return Signature{Results: Types(byte(blockType + 0x80))}
	}
	return m.Types[blockType]
}

// BlockType is the inverse of [Module.BlockSignature]. It adds a type to the module if necessary.
func (m *Module) BlockType(s Signature) int64 {
	switch {
	case s.Params != "" || len(s.Results) > 1:
		return int64(m.TypeIndex(s))
	case s.Results == "":
		return voidBlock
	}
	return int64(s.Results[0]) - 0x80
}

func (c *Code) nullType() byte {
	const noException = 0x74 // Binaryen writes this subtype of ExnRef.
	t := c.Byte()
	if t == ExnRef || t == noException {
		c.module.needExceptions(&c.Reader)
		return ExnRef
	}
	if t != FuncRef && t != ExternRef {
		c.fail(ErrUnsupported, "%s", FeatureOfType(t))
	}
	return t
}

// table reads the index of a table, and returns its type.
func (c *Code) table() byte { return c.module.Tables[c.index(len(c.module.Tables), "table")].Type }

func (c *Code) tableOf(want byte) {
	if c.table() != want {
		c.fail(ErrMalformed, "the table is not of type %s", typeNames[want])
	}
}

func (c *Code) needMemory() {
	if c.module.Memory == nil {
		c.fail(ErrMemory, "the module declares no memory")
	}
}

func (c *Code) memory() {
	c.needMemory()
	c.zero()
}

// access reads the alignment and the offset of a memory access, and returns the offset.
func (c *Code) access(bytes uint32) int64 {
	c.needMemory()
	if flags := c.U32(); bytes>>flags == 0 {
		c.fail(ErrUnsupported, "memory access has invalid alignment or selects another memory (flags %#x)", flags)
	}
	if c.module.Dialect.Memory64 {
		return int64(c.U64())
	}
	return int64(c.U32())
}

func (c *Code) dataSegment() {
	if !c.module.DataCount {
		c.fail(ErrMalformed, "an instruction refers to a data segment, but there is no data count section")
	}
	c.index(len(c.module.Data), "data segment")
}

func (c *Code) readMisc(i *Instruction) {
	elements := c.module.Elements
	i.Sub = c.U32()
	switch i.Sub {
	case op.MemoryInit:
		c.dataSegment()
		c.memory()
	case op.DataDrop:
		c.dataSegment()
	case op.MemoryCopy:
		c.memory()
		c.memory()
	case op.MemoryFill:
		c.memory()
	case op.TableInit:
		c.tableOf(elements[c.index(len(elements), "element segment")].Type)
	case op.ElemDrop:
		c.index(len(elements), "element segment")
	case op.TableCopy:
		c.tableOf(c.table())
	case op.TableGrow, op.TableSize, op.TableFill:
		i.Type = c.table()
	}
	if i.Sub > op.TableFill {
		c.fail(ErrUnsupported, "%s", FeatureOfMisc(i.Sub))
	}
}

func (c *Code) readVector(i *Instruction) {
	i.Sub = c.U32()
	switch {
	case IsRelaxed(i.Sub):
		c.fail(ErrRelaxedSIMD, "%s", FeatureRelaxedSIMD)
	case i.Sub > op.VecLast || !vectorShapes[i.Sub].known:
		c.fail(ErrUnsupported, "%s", FeatureOfVector(i.Sub))
	case i.Sub == op.VecConst:
		c.Bytes(16)
	case i.Sub == op.VecShuffle:
		for range 16 {
			c.lane(32)
		}
	}
	s := &vectorShapes[i.Sub]
	if s.bytes != 0 {
		i.Value = c.access(s.bytes)
	}
	if s.lanes != 0 {
		c.lane(s.lanes)
	}
}

func (c *Code) readAtomic(i *Instruction) {
	if !c.module.Dialect.Memory64 {
		c.fail(ErrThreads, "the code has an atomic instruction: %s", FeatureThreads)
	}
	i.Sub = c.U32()
	if i.Sub == op.AtomicFence {
		c.zero()
	} else {
		i.Value = c.access(SizeOf(I64))
	}
}

func (c *Code) lane(count byte) {
	if lane := c.Byte(); lane >= count {
		c.fail(ErrMalformed, "lane %d is out of range (count is %d)", lane, count)
	}
}

func (c *Code) readExceptional(i *Instruction) {
	c.module.needExceptions(&c.Reader)
	switch i.Op {
	case op.Try:
		i.Value = c.blockType()
	case op.TryTable:
		i.Value = c.blockType()
		c.Handlers = readVector(&c.Reader, maxLocals, "handlers", c.handler)
	case op.Catch, op.Throw:
		i.Index = c.index(len(c.module.Tags), "tag")
	case op.Rethrow, op.Delegate:
		i.Index = c.U32()
	}
}

func (c *Code) handler() Handler {
	const withRef, all = 1, 2
	kind := c.Byte()
	if kind > withRef|all {
		c.fail(ErrMalformed, "unknown kind %d of a handler", kind)
	}
	h := Handler{All: kind&all != 0, WithRef: kind&withRef != 0}
	if !h.All {
		h.Tag = c.index(len(c.module.Tags), "tag")
	}
	h.Label = c.U32()
	return h
}
