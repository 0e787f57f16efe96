package wasm

import (
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/admission/internal/feature"
)

// Value types.
const (
	typeI32       byte = 0x7f
	typeI64       byte = 0x7e
	typeF32       byte = 0x7d
	typeF64       byte = 0x7c
	typeV128      byte = 0x7b
	typeFuncRef   byte = 0x70
	typeExternRef byte = 0x6f
)

func isValueType(t byte) bool { return t >= typeV128 && t <= typeI32 || isRefType(t) }

func isRefType(t byte) bool { return t == typeFuncRef || t == typeExternRef }

// headerBytes is the size of the magic number and the version.
const headerBytes = 8

// Section identifiers.
const (
	sectionCustom    = 0
	sectionType      = 1
	sectionImport    = 2
	sectionFunction  = 3
	sectionTable     = 4
	sectionMemory    = 5
	sectionGlobal    = 6
	sectionExport    = 7
	sectionStart     = 8
	sectionElement   = 9
	sectionCode      = 10
	sectionData      = 11
	sectionDataCount = 12
	sectionTag       = 13 // part of exception handling, which is refused
)

// rank gives the required order of sections in a module. It differs from the order of their
// identifiers because the data count section precedes the code section.
var rank = map[byte]int{
	sectionType: 1, sectionImport: 2, sectionFunction: 3, sectionTable: 4, sectionMemory: 5, sectionGlobal: 6,
	sectionExport: 7, sectionStart: 8, sectionElement: 9, sectionDataCount: 10, sectionCode: 11, sectionData: 12,
}

type section struct {
	id   byte
	at   int // offset of the payload in the module
	data []byte
}

type signature struct{ params, results string } // value types, one byte each

type table struct{ minSize uint32 }

type body struct {
	at   int // offset in the module
	code []byte
}

// module holds the parsed sections of a module, without custom sections. Function bodies are not
// decoded.
type module struct {
	metered      bool // the module may export FuelGlobal
	sections     []section
	types        []signature
	functions    []uint32 // type index of each function
	tables       []table
	fixedTables  bool // every table has equal minimum and maximum sizes
	pages        uint32
	memory       bool
	globals      int
	floatGlobals bool       // some global is not an integer
	variables    []variable // the mutable globals
	exports      map[string]export
	addressTaken []bool // for each function, whether a table, a global or a ref.func refers to it
	bodies       []body
	elements     int // number of element segments
	data         int // number of data segments
	dataCount    int // value of the data count section, or -1 if there is none
	segments     []dataSegment
}

type dataSegment struct {
	Segment
	active bool
}

// variable is a mutable global.
type variable struct {
	index   uint32
	initial []byte // the instruction that yields its initial value
	at      int    // the offset of that instruction in the global section
}

// Kinds of exports.
const (
	exportFunction = 0
	exportGlobal   = 3
)

type export struct {
	kind  byte
	index uint32
}

// parse reads all sections of a module but does not decode instructions.
func parse(b []byte, limits Limits) (*module, error) { return parseAs(b, limits, false) }

// parseAs is like parse, but also accepts the output of Rewrite if metered is set.
func parseAs(b []byte, limits Limits, metered bool) (*module, error) {
	if len(b) > limits.ModuleBytes {
		return nil, refuse(ErrTooLarge, -1, "module size of %d bytes exceeds the limit of %d", len(b), limits.ModuleBytes)
	}
	m := &module{metered: metered, exports: map[string]export{}, dataCount: -1, fixedTables: true}
	if err := m.split(b); err != nil {
		return nil, err
	}
	for _, s := range m.sections {
		c := &cursor{b: s.data, base: s.at}
		m.section(c, s.id, limits)
		if c.ok() && !c.done() {
			c.fail(ErrMalformed, "section %d has trailing bytes", s.id)
		}
		if !c.ok() {
			return nil, c.err
		}
	}
	if len(m.bodies) != len(m.functions) {
		return nil, refuse(ErrMalformed, -1, "%d functions are declared, but there are %d bodies", len(m.functions), len(m.bodies))
	}
	if m.dataCount >= 0 && m.dataCount != m.data {
		return nil, refuse(ErrMalformed, -1, "the data count section declares %d segments, but there are %d", m.dataCount, m.data)
	}
	return m, nil
}

// split divides the module into sections and checks their order.
func (m *module) split(b []byte) error {
	if len(b) < 8 || string(b[:8]) != "\x00asm\x01\x00\x00\x00" {
		return refuse(ErrMalformed, 0, "no WebAssembly version 1 header")
	}
	c := &cursor{b: b, at: 8}
	last := 0
	for !c.done() {
		id := c.byte()
		size := c.u32()
		data := c.readBytes(size)
		if !c.ok() {
			return c.err
		}
		at := c.at - len(data)
		if id == sectionCustom {
			name := &cursor{b: data, base: at}
			if name.readBytes(name.u32()); !name.ok() {
				return name.err
			}
			continue
		}
		order, known := rank[id]
		if id == sectionTag {
			return refuse(ErrUnsupported, at, "%s", feature.Exceptions)
		}
		if !known {
			return refuse(ErrUnsupported, at, "unknown section %d", id)
		}
		if order <= last {
			return refuse(ErrMalformed, at, "section %d is out of order", id)
		}
		last = order
		m.sections = append(m.sections, section{id: id, at: at, data: data})
	}
	return nil
}

func (m *module) section(c *cursor, id byte, limits Limits) {
	switch id {
	case sectionType:
		m.readTypes(c, limits)
	case sectionImport:
		if n := c.u32(); n != 0 {
			c.fail(ErrImports, "the module has %d imports", n)
		}
	case sectionFunction:
		for range c.count(limits.Functions, ErrComplex, "functions") {
			m.functions = append(m.functions, c.index(len(m.types), "type"))
		}
		m.addressTaken = make([]bool, len(m.functions))
	case sectionTable:
		m.readTables(c, limits)
	case sectionMemory:
		m.readMemory(c, limits)
	case sectionGlobal:
		m.readGlobals(c, limits)
	case sectionExport:
		m.readExports(c, limits)
	case sectionStart:
		c.fail(ErrStart, "")
	case sectionElement:
		m.readElements(c, limits)
	case sectionDataCount:
		m.dataCount = int(c.u32())
	case sectionCode:
		for range c.count(limits.Functions, ErrComplex, "bodies") {
			size := c.u32()
			if uint64(size) > uint64(limits.BodyBytes) {
				c.fail(ErrComplex, "function size of %d bytes exceeds the limit of %d", size, limits.BodyBytes)
			}
			code := c.readBytes(size)
			m.bodies = append(m.bodies, body{at: c.base + c.at - len(code), code: code})
		}
	case sectionData:
		m.readData(c, limits)
	}
}

func (m *module) readTypes(c *cursor, limits Limits) {
	for range c.count(limits.Types, ErrComplex, "types") {
		if form := c.byte(); c.ok() && form != 0x60 {
			c.fail(ErrUnsupported, "%s", feature.Type(form))
		}
		params := valueTypes(c, limits)
		results := valueTypes(c, limits)
		m.types = append(m.types, signature{params: params, results: results})
		if !c.ok() {
			return
		}
	}
}

func valueTypes(c *cursor, limits Limits) string {
	types := c.readBytes(uint32(c.count(limits.Locals, ErrComplex, "values")))
	for _, t := range types {
		if !isValueType(t) {
			c.fail(ErrUnsupported, "%s", feature.Type(t))
		}
	}
	return string(types)
}

func (m *module) readTables(c *cursor, limits Limits) {
	for range c.count(limits.Tables, ErrTable, "tables") {
		if t := c.byte(); c.ok() && !isRefType(t) {
			c.fail(ErrUnsupported, "%s", feature.Type(t))
		}
		flags := c.byte()
		if c.ok() && flags > 1 {
			c.fail(ErrUnsupported, "%s", feature.Limits(flags))
		}
		minSize := c.u32()
		if flags == 0 || c.u32() != minSize {
			m.fixedTables = false
		}
		if minSize > limits.TableElements {
			c.fail(ErrTable, "%d table elements exceed the limit of %d", minSize, limits.TableElements)
		}
		m.tables = append(m.tables, table{minSize: minSize})
	}
}

func (m *module) readMemory(c *cursor, limits Limits) {
	if n := c.u32(); n > 1 {
		c.fail(ErrMemory, "the module declares %s", feature.MultiMemory)
	} else if n == 0 {
		c.fail(ErrMemory, "the module declares no memory")
	}
	flags := c.byte()
	switch {
	case !c.ok():
		return
	case flags&^3 != 0:
		c.fail(ErrUnsupported, "%s", feature.Limits(flags))
		return
	case flags&2 != 0:
		c.fail(ErrThreads, "the module declares shared memory: %s", feature.Threads)
		return
	case flags == 0:
		c.fail(ErrMemory, "the memory has no maximum size")
		return
	}
	minPages, maxPages := c.u32(), c.u32()
	if c.ok() && minPages != maxPages {
		c.fail(ErrMemory, "the memory has a minimum of %d pages but a maximum of %d", minPages, maxPages)
	}
	if maxPages > limits.MemoryPages {
		c.fail(ErrTooLarge, "memory size of %d pages exceeds the limit of %d", maxPages, limits.MemoryPages)
	}
	m.pages, m.memory = maxPages, true
}

func (m *module) readGlobals(c *cursor, limits Limits) {
	m.globals = c.count(limits.Globals, ErrComplex, "globals")
	for i := range m.globals {
		t := c.byte()
		m.floatGlobals = m.floatGlobals || !isInteger(t)
		if c.ok() && !isValueType(t) {
			c.fail(ErrUnsupported, "%s", feature.Type(t))
		}
		mutable := c.byte()
		if c.ok() && mutable > 1 {
			c.fail(ErrMalformed, "global has invalid mutability %#x", mutable)
		}
		begin := c.at
		m.constant(c)
		if !c.ok() {
			return
		}
		if mutable == 1 {
			m.variables = append(m.variables, variable{index: uint32(i), initial: c.b[begin : c.at-1], at: begin})
		}
	}
}

func (m *module) readExports(c *cursor, limits Limits) {
	for range c.count(limits.Exports, ErrComplex, "exports") {
		name := string(c.readBytes(c.u32()))
		var e export
		e.kind = c.byte()
		e.index = c.u32()
		counts := []int{len(m.functions), len(m.tables), 1, m.globals}
		_, duplicate := m.exports[name]
		switch {
		case !c.ok():
			return
		case !utf8.ValidString(name) || len(name) > 256:
			c.fail(ErrMalformed, "export name is not valid UTF-8 or is longer than 256 bytes")
		case duplicate:
			c.fail(ErrMalformed, "duplicate export %q", name)
		case name == FuelGlobal && !m.metered:
			c.fail(ErrReserved, "%s", name)
		case int(e.kind) >= len(counts):
			c.fail(ErrUnsupported, "unknown export kind %d", e.kind)
		case uint64(e.index) >= uint64(counts[e.kind]):
			c.fail(ErrMalformed, "export index %d is out of range", e.index)
		}
		m.exports[name] = e
	}
}
