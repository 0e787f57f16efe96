package link

import (
	"github.com/shardy-network/orchestrator/actors/admission/internal/feature"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
)

// signature is a function type. Each byte of params and results is a value type.
type signature struct{ params, results string }

type importedFunction struct {
	module, name string
	signature    uint32
}

type export struct {
	kind  byte
	index uint32
}

type function struct {
	signature uint32
	code      []byte // local declarations followed by instructions
}

// module holds the parts of a module that the linker needs. Sections that need no change are kept
// undecoded.
type module struct {
	types     []signature
	byType    map[signature]uint32 // first type index of each signature
	imports   []importedFunction   // imported functions
	functions []function
	exports   map[string]export
	raw       map[byte][]byte // undecoded sections by identifier
	// table index of each function that an element segment lists; 0 if the index is not known
	tableIndex map[uint32]uint32
	pages      uint32 // initial memory size in 64 KiB pages
	maxPages   uint32 // maximum memory size, or 0 if there is none
	globals    uint32
	compiler   string // "go" or ""
	names      []byte // contents of the name section
	settings   []byte // contents of the section that Bind adds
	hasStart   bool
	start      uint32
}

const (
	header    = "\x00asm\x01\x00\x00\x00"
	component = "\x00asm\x0d\x00\x01\x00"
)

func checkHeader(b []byte) {
	if len(b) >= 8 && string(b[:8]) == component {
		fail(wasm.ErrUnsupported, "%s", feature.Component)
	}
	if len(b) < 8 || string(b[:8]) != header {
		fail(wasm.ErrMalformed, "no WebAssembly version 1 header")
	}
}

func parse(b []byte) *module {
	m := &module{exports: map[string]export{}, raw: map[byte][]byte{}, tableIndex: map[uint32]uint32{}, byType: map[signature]uint32{}}
	checkHeader(b)
	r := &reader{b: b, at: 8}
	for !r.done() {
		id := r.byte()
		data := r.readBytes(r.u32())
		if id == 0 {
			m.custom(&reader{b: data})
			continue
		}
		if _, twice := m.raw[id]; twice {
			fail(wasm.ErrMalformed, "duplicate section %d", id)
		}
		m.raw[id] = data
	}
	for _, s := range []struct {
		id   byte
		read func(*reader)
	}{
		{1, m.readTypes},
		{2, m.readImports},
		{3, m.readFunctions},
		{5, m.readMemory},
		{6, func(s *reader) { m.globals = s.u32() }},
		{7, m.readExports},
		{8, m.readStart},
		{10, m.readCode},
		{9, func(s *reader) { m.elements(s, func(f uint32) uint32 { return f }) }},
	} {
		if data, ok := m.raw[s.id]; ok {
			s.read(&reader{b: data})
		}
	}
	if len(m.functions) > 0 && m.functions[len(m.functions)-1].code == nil {
		fail(wasm.ErrMalformed, "functions are declared, but there is no code section")
	}
	return m
}

// functionCount returns the number of functions, including imported ones.
func (m *module) functionCount() int { return len(m.imports) + len(m.functions) }

func (m *module) custom(s *reader) {
	switch s.text() {
	case "go:buildid":
		m.compiler = "go"
	case "name":
		m.names = s.b[s.at:]
	case settingsSection:
		m.settings = s.b[s.at:]
	}
}

func (m *module) readTypes(s *reader) {
	for range s.u32() {
		if form := s.byte(); form != 0x60 {
			fail(wasm.ErrUnsupported, "%s", feature.Type(form))
		}
		m.typeIndex(signature{readValueTypes(s), readValueTypes(s)}, true)
	}
}

// readValueTypes refuses the types that WebAssembly 2.0 lacks, some of which have several bytes.
func readValueTypes(s *reader) string {
	types := s.text()
	for _, t := range []byte(types) {
		if (t < 0x7b || t > 0x7f) && t != 0x70 && t != 0x6f {
			fail(wasm.ErrUnsupported, "%s", feature.Type(t))
		}
	}
	return types
}

// readMemoryFlags reads the flags of a memory, and reports whether it has a maximum size.
func readMemoryFlags(s *reader) (bounded bool) {
	flags := s.byte()
	switch {
	case flags&2 != 0:
		fail(wasm.ErrThreads, "the program uses shared memory: %s", feature.Threads)
	case flags > 1:
		fail(wasm.ErrUnsupported, "%s", feature.Limits(flags))
	}
	return flags == 1
}

// typeIndex returns the index of a signature, adding it if it is new. If always is set, it is added
// even if it is a duplicate. The program's own types need this because its code refers to them by
// index.
func (m *module) typeIndex(s signature, always bool) uint32 {
	i, ok := m.byType[s]
	if ok && !always {
		return i
	}
	m.types = append(m.types, s)
	if !ok {
		m.byType[s] = uint32(len(m.types) - 1)
	}
	return uint32(len(m.types) - 1)
}

func (m *module) readImports(s *reader) {
	for range s.u32() {
		i := importedFunction{module: s.text(), name: s.text()}
		switch kind := s.byte(); {
		case kind == 0:
			i.signature = s.index(len(m.types), "type")
			m.imports = append(m.imports, i)
		case kind == 2:
			bounded := readMemoryFlags(s)
			if s.u32(); bounded {
				s.u32()
			}
			m.raw[5] = nil
		case kind == 4: // a tag
			fail(wasm.ErrUnsupported, "%s", feature.Exceptions)
		default:
			fail(ErrImport, "%s %s is not a function or a memory: build the program for WASI preview 1 (wasip1) and link it statically", i.module, i.name)
		}
	}
}

func (m *module) readFunctions(s *reader) {
	for range s.u32() {
		m.functions = append(m.functions, function{signature: s.index(len(m.types), "type")})
	}
}

func (m *module) readMemory(s *reader) {
	if s.b == nil { // the memory is imported, as it is in the host module
		return
	}
	if n := s.u32(); n > 1 {
		fail(wasm.ErrUnsupported, "%s", feature.MultiMemory)
	} else if n == 0 {
		return // link reports that there is no memory
	}
	bounded := readMemoryFlags(s)
	if m.pages = s.u32(); bounded {
		m.maxPages = s.u32()
	}
}

func (m *module) readExports(s *reader) {
	for range s.u32() {
		name := s.text()
		e := export{kind: s.byte()}
		if e.index = s.u32(); e.kind == 0 && uint64(e.index) >= uint64(m.functionCount()) {
			fail(wasm.ErrMalformed, "function index %d is out of range (count is %d)", e.index, m.functionCount())
		}
		m.exports[name] = e
	}
}

func (m *module) readStart(s *reader) {
	m.hasStart, m.start = true, s.index(m.functionCount(), "function")
}

func (m *module) readCode(s *reader) {
	if n := s.u32(); int64(n) != int64(len(m.functions)) {
		fail(wasm.ErrMalformed, "%d functions are declared, but there are %d bodies", len(m.functions), n)
	}
	for i := range m.functions {
		m.functions[i].code = s.readBytes(s.u32())
	}
}

// elements returns a copy of the element section with its function indices mapped by index. It also
// records the functions in m.tableIndex.
func (m *module) elements(s *reader, index func(uint32) uint32) []byte {
	n := s.u32()
	out := u32(nil, n)
	for range n {
		from := s.at
		flags := s.u32()
		if flags&^3 != 0 {
			fail(wasm.ErrUnsupported, "unsupported element segment kind %d", flags)
		}
		table, offset := uint32(0), int64(-1)
		if flags&1 == 0 {
			if flags&2 != 0 {
				table = s.u32()
			}
			if op := s.instruction(); op.op == i32Const {
				offset = (&reader{b: s.b, at: op.at + 1}).signed()
			}
			s.byte()
		}
		if flags&3 != 0 {
			s.byte()
		}
		out = append(out, s.b[from:s.at]...)
		count := s.u32()
		out = u32(out, count)
		for i := range count {
			f := s.index(m.functionCount(), "function")
			if table == 0 && offset >= 0 {
				m.tableIndex[f] = uint32(offset) + i
			} else if _, ok := m.tableIndex[f]; !ok {
				m.tableIndex[f] = 0
			}
			out = u32(out, index(f))
		}
	}
	return out
}

// signatureOf returns the signature of function f, which may be imported.
func (m *module) signatureOf(f uint32) signature {
	if f < uint32(len(m.imports)) {
		return m.types[m.imports[f].signature]
	}
	return m.types[m.functions[f-uint32(len(m.imports))].signature]
}

// instructions calls do for each instruction of f. It returns the number of declared locals and the
// offset of the first instruction.
func (m *module) instructions(f function, do func(i instruction, r *reader)) (locals uint64, begin int) {
	r := &reader{b: f.code}
	for range r.u32() {
		locals += uint64(r.u32())
		r.byte()
	}
	begin = r.at
	for !r.done() {
		i := r.instruction()
		switch {
		case (i.op == call || i.op == refFunc) && uint64(i.arg) >= uint64(m.functionCount()):
			fail(wasm.ErrMalformed, "function index %d is out of range (count is %d)", i.arg, m.functionCount())
		case i.op == callIndirect && uint64(i.arg) >= uint64(len(m.types)):
			fail(wasm.ErrMalformed, "type index %d is out of range (count is %d)", i.arg, len(m.types))
		}
		do(i, r)
	}
	return locals, begin
}
