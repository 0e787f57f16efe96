package wasm

import "github.com/shardy-network/orchestrator/actors/admission/internal/feature"

// The bounds of active segments are checked here so that a validated module can always be
// instantiated.

// constant reads a constant expression and returns its value if it is an i32. It rejects
// global.get, which could refer only to an imported global.
func (m *module) constant(c *cursor) (value uint32, isI32 bool) {
	switch op := c.byte(); op {
	case opI32Const:
		value, isI32 = uint32(c.signed(32)), true
	case opI64Const:
		c.signed(64)
	case opF32Const:
		c.readBytes(4)
	case opF64Const:
		c.readBytes(8)
	case opRefNull:
		if t := c.byte(); c.ok() && !isRefType(t) {
			c.fail(ErrUnsupported, "%s", feature.Type(t))
		}
	case opRefFunc:
		m.readFuncRef(c)
	case opVector:
		if sub := c.u32(); c.ok() && sub != vecConst {
			c.fail(ErrUnsupported, "constant expression uses vector opcode %#x", sub)
		}
		c.readBytes(16)
	default:
		c.fail(ErrUnsupported, "constant expression uses opcode %#x", op)
	}
	if end := c.byte(); c.ok() && end != opEnd {
		c.fail(ErrUnsupported, "%s", feature.Constants)
	}
	return value, isI32
}

// readFuncRef reads a function index and records that the function may be called indirectly.
func (m *module) readFuncRef(c *cursor) {
	if i := c.index(len(m.functions), "function"); c.ok() {
		m.addressTaken[i] = true
	}
}

// Bits of an element segment's flags.
const (
	elementInactive    = 1 // passive, or declarative if elementExplicit is also set
	elementExplicit    = 2 // has an explicit table index
	elementExpressions = 4
)

func (m *module) readElements(c *cursor, limits Limits) {
	m.elements = c.count(limits.Segments, ErrComplex, "element segments")
	for range m.elements {
		flags := c.u32()
		if flags > 7 {
			c.fail(ErrUnsupported, "unknown element segment kind %d", flags)
		}
		if !c.ok() {
			return
		}
		var tableIndex, offset uint32
		active := flags&elementInactive == 0
		if active {
			if flags&elementExplicit != 0 {
				tableIndex = c.u32()
			}
			offset = m.offset(c)
		}
		if flags&(elementInactive|elementExplicit) != 0 {
			m.readElementKind(c, flags)
		}
		n := c.count(int(limits.TableElements), ErrComplex, "elements")
		for range n {
			if flags&elementExpressions != 0 {
				m.constant(c)
			} else {
				m.readFuncRef(c)
			}
			if !c.ok() {
				return
			}
		}
		if !active || !c.ok() {
			continue
		}
		if uint64(tableIndex) >= uint64(len(m.tables)) {
			c.fail(ErrMalformed, "element segment refers to table %d, but there are %d tables", tableIndex, len(m.tables))
		} else if uint64(offset)+uint64(n) > uint64(m.tables[tableIndex].minSize) {
			c.fail(ErrSegment, "element segment covers indices %d to %d", offset, uint64(offset)+uint64(n))
		}
	}
}

func (m *module) readElementKind(c *cursor, flags uint32) {
	kind := c.byte()
	if !c.ok() {
		return
	}
	if flags&elementExpressions != 0 && !isRefType(kind) || flags&elementExpressions == 0 && kind != 0 {
		c.fail(ErrUnsupported, "unknown element kind %#x", kind)
	}
}

// dataPassive is the value of the flags of a passive data segment.
const dataPassive = 1

func (m *module) readData(c *cursor, limits Limits) {
	m.data = c.count(limits.Segments, ErrComplex, "data segments")
	for range m.data {
		flags := c.u32()
		if flags > 2 {
			c.fail(ErrUnsupported, "unknown data segment kind %d", flags)
		}
		var offset uint32
		if flags == 2 {
			if i := c.u32(); i != 0 {
				c.fail(ErrMemory, "data segment refers to memory %d", i)
			}
		}
		if flags != dataPassive {
			offset = m.offset(c)
		}
		bytes := c.readBytes(c.u32())
		if !c.ok() {
			return
		}
		segment := dataSegment{Segment: Segment{Address: offset, Bytes: bytes}, active: flags != dataPassive}
		m.segments = append(m.segments, segment)
		if !segment.active {
			continue
		}
		end := uint64(offset) + uint64(len(bytes))
		if end > uint64(m.pages)<<16 {
			c.fail(ErrSegment, "data segment covers addresses %d to %d", offset, end)
		}
	}
}

func (m *module) offset(c *cursor) uint32 {
	v, isI32 := m.constant(c)
	if c.ok() && !isI32 {
		c.fail(ErrMalformed, "segment offset is not an i32")
	}
	return v
}
