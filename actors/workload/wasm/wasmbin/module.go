package wasmbin

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// These are the value types.
const (
	I32       byte = 0x7f
	I64       byte = 0x7e
	F32       byte = 0x7d
	F64       byte = 0x7c
	V128      byte = 0x7b
	FuncRef   byte = 0x70
	ExternRef byte = 0x6f
	ExnRef    byte = 0x69
)

// IsNumeric reports whether a value type is a number or a vector, and not a reference.
func IsNumeric(t byte) bool { return t >= V128 && t <= I32 }

// SizeOf returns the size of a value in bytes. That of a reference is the size of a pointer.
func SizeOf(t byte) uint32 {
	switch t {
	case I32, F32:
		return 4
	case V128:
		return 16
	}
	return 8
}

// Types returns a list of value types in the form that a [Signature] has.
func Types(types ...byte) string { return string(types) }

// A Signature is the type of a function or a block. Each byte of its strings is a value type.
type Signature struct{ Params, Results string }

// These are the kinds of imports and exports.
const (
	FunctionKind = iota
	TableKind
	MemoryKind
	GlobalKind
	TagKind
)

// A Module is a decoded binary, with which it shares memory. Those bytes MUST be replaced, and never modified.
//
// The index of a function counts the imports first. Methods that take an int address Functions directly.
type Module struct {
	Dialect   Dialect
	Types     []Signature // It is extended with TypeIndex.
	Imports   []Import    // the imported functions
	Functions []Function
	Tables    []Table
	Memory    *Size
	Tags      []uint32 // the index of each tag's type
	Globals   []Global
	Exports   []Export
	Start     *uint32
	Elements  []Element
	DataCount bool // The module has a data count section, without which no instruction may refer to a segment.
	Data      []Segment
	Custom    []Custom

	// UsesExceptions is set once any part of exception handling has been read. It is final after Check.
	UsesExceptions bool
	// MaxGrowth limits the bytes that may be added to the code in total. Zero means no limit.
	MaxGrowth int

	growth    int
	typeIndex map[Signature]uint32 // the first index of each signature; nil until it is needed
}

// An Import is an imported function.
type Import struct {
	Module, Name string
	Type         uint32
}

// A Function is a function that the module defines.
type Function struct {
	Type uint32
	Body []byte // the declarations of the locals, and the instructions
	At   int    // the offset of the original body in the module, for errors
}

// Size is the size of a memory in pages, or of a table in elements.
type Size struct {
	Min, Max uint32
	Bounded  bool // Max applies
}

// FixedSize returns the size of a memory or a table that cannot grow.
func FixedSize(n uint32) *Size { return &Size{Min: n, Max: n, Bounded: true} }

// IsFixed reports whether the memory or table cannot grow.
func (s Size) IsFixed() bool { return s.Bounded && s.Min == s.Max }

// A Table holds references of one type.
type Table struct {
	Size
	Type byte
}

// A Global is a global variable or constant.
type Global struct {
	Type    byte
	Mutable bool
	Init    Asm // the instruction that yields its initial value
}

// I32 returns the initial value of a global of that type.
func (g Global) I32() uint32 { return uint32((&Reader{Data: g.Init, At: 1}).I32()) }

// Function returns the function to which the global initially refers, if any.
func (g Global) Function() (uint32, bool) {
	if g.Init[0] != op.RefFunc {
		return 0, false
	}
	return (&Reader{Data: g.Init, At: 1}).U32(), true
}

// An Export gives a name to a part of the module.
type Export struct {
	Name  string
	Kind  byte
	Index uint32
}

// Null stands for a null reference in Element.Functions.
const Null = 1<<32 - 1

// An Element is an element segment.
type Element struct {
	Type          byte
	Table, Offset uint32 // the destination of an active segment
	Functions     []uint32

	flags uint32
}

// These are the bits of a segment's flags.
const (
	segmentInactive    = 1 // passive, or declarative if segmentExplicit is also set
	segmentExplicit    = 2 // The index of the table or memory follows.
	segmentExpressions = 4
)

// IsActive reports whether instantiation copies the segment into its table.
func (e Element) IsActive() bool { return e.flags&segmentInactive == 0 }

// A Segment is a data segment.
type Segment struct {
	Passive bool
	Address uint32
	Bytes   []byte
}

// End returns the address after an active segment.
func (s Segment) End() uint64 { return uint64(s.Address) + uint64(len(s.Bytes)) }

// Custom is a custom section.
type Custom struct {
	Name string
	Data []byte
}

// FunctionCount returns the number of functions, including the imported ones.
func (m *Module) FunctionCount() int { return len(m.Imports) + len(m.Functions) }

// IndexOf returns the index of m.Functions[f].
func (m *Module) IndexOf(f int) uint32 { return uint32(len(m.Imports) + f) }

func (m *Module) typeOf(function uint32) uint32 {
	if int(function) < len(m.Imports) {
		return m.Imports[function].Type
	}
	return m.Functions[int(function)-len(m.Imports)].Type
}

// SignatureOf returns the type of a function.
func (m *Module) SignatureOf(function uint32) Signature { return m.Types[m.typeOf(function)] }

// TypeIndex returns the first index of a signature, which it adds if necessary.
func (m *Module) TypeIndex(s Signature) uint32 {
	if m.typeIndex == nil {
		m.typeIndex = map[Signature]uint32{}
		for i, t := range slices.Backward(m.Types) {
			m.typeIndex[t] = uint32(i)
		}
	}
	i, ok := m.typeIndex[s]
	if !ok {
		i = uint32(len(m.Types))
		m.typeIndex[s] = i
		m.Types = append(m.Types, s)
	}
	return i
}

// AddFunction adds a function, and returns its index.
func (m *Module) AddFunction(s Signature, body []byte) uint32 {
	m.grow(len(body))
	m.Functions = append(m.Functions, Function{Type: m.TypeIndex(s), Body: body})
	return uint32(m.FunctionCount() - 1)
}

// AddVariable adds a mutable global that starts as zero, and returns its index.
func (m *Module) AddVariable(t byte) uint32 {
	m.Globals = append(m.Globals, Global{Type: t, Mutable: true, Init: Asm{}.Zero(t)})
	return uint32(len(m.Globals) - 1)
}

// AddTable adds a table that holds some functions, and returns its index.
func (m *Module) AddTable(functions []uint32) uint32 {
	table := uint32(len(m.Tables))
	m.Tables = append(m.Tables, Table{Size: *FixedSize(uint32(len(functions))), Type: FuncRef})
	m.Elements = append(m.Elements, Element{Type: FuncRef, Table: table, Functions: functions, flags: segmentExplicit})
	return table
}

// Export returns the export with a name.
func (m *Module) Export(name string) (Export, bool) {
	for _, e := range m.Exports {
		if e.Name == name {
			return e, true
		}
	}
	return Export{}, false
}

// ExportedFunction returns the index of the exported function with a name and a signature.
func (m *Module) ExportedFunction(name string, s Signature) (uint32, bool) {
	e, ok := m.Export(name)
	return e.Index, ok && e.Kind == FunctionKind && m.SignatureOf(e.Index) == s
}

// SetExport adds an export, in place of any other with its name.
func (m *Module) SetExport(name string, kind byte, index uint32) {
	m.DeleteExports(name)
	m.Exports = append(m.Exports, Export{Name: name, Kind: kind, Index: index})
}

// DeleteExports removes those of the exports that exist.
func (m *Module) DeleteExports(names ...string) {
	m.Exports = slices.DeleteFunc(m.Exports, func(e Export) bool { return slices.Contains(names, e.Name) })
}

// CustomData returns the content of the last custom section with a name, or nil.
func (m *Module) CustomData(name string) []byte {
	for _, c := range slices.Backward(m.Custom) {
		if c.Name == name {
			return c.Data
		}
	}
	return nil
}

// NameSection is the custom section that has the names of functions.
const NameSection = "name"

// FunctionNames returns the names of the functions, by their indices. They have no effect on a module's validity, so a
// malformed section yields the names before the error.
func (m *Module) FunctionNames() map[uint32]string { return m.names(functionNames, m.FunctionCount()) }

// GlobalNames is like FunctionNames, for the globals.
func (m *Module) GlobalNames() map[uint32]string { return m.names(globalNames, len(m.Globals)) }

// These are the identifiers of subsections of NameSection.
const (
	functionNames = 1
	globalNames   = 7
)

func (m *Module) names(subsection byte, count int) map[uint32]string {
	names := map[uint32]string{}
	_ = Try(func() {
		for r := (Reader{Data: m.CustomData(NameSection)}); !r.Done(); {
			id := r.Byte()
			s := r.part()
			if id != subsection {
				continue
			}
			for range s.U32() {
				i := s.index(count, "name")
				names[i] = s.name()
			}
		}
	})
	return names
}
