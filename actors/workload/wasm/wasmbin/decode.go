package wasmbin

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// A Dialect says what a module may contain.
type Dialect struct {
	// Exceptions permits both encodings of exceptions.
	Exceptions bool
	// Memory64 requires that the memory and the tables have 64-bit addresses. [Module.Check], [Module.Encode] and
	// [Code.Effect] take them for 32-bit ones, so such a module is only for package memory64 to lower. It may also have
	// atomic instructions.
	Memory64 bool
	// OtherImport is called for an import that is not a function, so that it can refuse it in its own words. If it
	// returns, a memory is taken for the module's own, and anything else is refused.
	OtherImport func(module, name string)
}

// These limits bound the memory of a decoded module. They are no lower than those of browsers.
const (
	maxEntries  = 1_000_000 // in each section
	maxNames    = 100_000   // imports, exports and custom sections, each
	maxElements = 10_000_000
	maxLocals   = 50_000
	maxPages    = 1 << 16
)

const functionType = 0x60 // the first byte of a signature

// Decode reads and validates everything but the bodies of functions, which [Module.Check] validates.
func Decode(b []byte, dialect Dialect) *Module {
	d := decoder{Module: &Module{Dialect: dialect}}
	last := -1
	for s := range Sections(b) {
		d.Reader = s.Reader
		if s.ID == CustomSection {
			if len(d.Module.Custom) == maxNames {
				d.fail(ErrComplex, "there are more than %d custom sections", maxNames)
			}
			d.Custom = append(d.Custom, Custom{Name: s.Name, Data: s.Rest()})
			continue
		}
		rank := slices.Index(SectionOrder, s.ID)
		if rank < 0 {
			d.fail(ErrUnsupported, "unknown section %d", s.ID)
		}
		if rank <= last {
			d.fail(ErrMalformed, "section %d is out of order", s.ID)
		}
		last = rank
		d.section(s.ID)
		if !d.Done() {
			d.fail(ErrMalformed, "section %d has trailing bytes", s.ID)
		}
	}
	if d.bodies != len(d.Functions) {
		Fail(ErrMalformed, "%d functions are declared, but there are %d bodies", len(d.Functions), d.bodies)
	}
	if n := len(d.Module.Data); d.DataCount && int64(d.segments) != int64(n) {
		Fail(ErrMalformed, "the data count section declares %d segments, but there are %d", d.segments, n)
	}
	return d.Module
}

type decoder struct {
	*Module
	Reader          // the current section
	bodies   int    // the number of bodies in the code section
	segments uint32 // the value of the data count section
	exported map[string]bool
}

// readVector returns a slice that is not nil, which Encode relies on.
func readVector[T any](r *Reader, limit int, noun string, read func() T) []T {
	items := make([]T, r.count(limit, noun))
	for i := range items {
		items[i] = read()
	}
	return items
}

func (d *decoder) section(id byte) {
	r := &d.Reader
	switch id {
	case TypeSection:
		d.Types = readVector(r, maxEntries, "types", d.signature)
	case ImportSection:
		for range d.count(maxNames, "imports") {
			d.addImport()
		}
	case FunctionSection:
		d.Functions = readVector(r, maxEntries, "functions", d.function)
	case TableSection:
		d.Tables = readVector(r, maxNames, "tables", d.table)
	case MemorySection:
		for range d.U32() {
			d.addMemory()
		}
	case TagSection:
		d.needExceptions(r)
		d.Tags = readVector(r, maxEntries, "tags", d.tag)
	case GlobalSection:
		d.Globals = readVector(r, maxEntries, "globals", d.global)
	case ExportSection:
		d.exported = map[string]bool{}
		d.Exports = readVector(r, maxNames, "exports", d.export)
	case StartSection:
		d.Start = new(d.index(d.FunctionCount(), "function"))
	case ElementSection:
		d.Elements = readVector(r, maxEntries, "element segments", d.element)
	case DataCountSection:
		d.DataCount = true
		d.segments = d.U32()
	case CodeSection:
		d.addBodies()
	case DataSection:
		d.Module.Data = readVector(r, maxEntries, "data segments", d.segment)
	}
}

func (m *Module) needExceptions(r *Reader) {
	if !m.Dialect.Exceptions {
		r.fail(ErrUnsupported, "%s", FeatureExceptions)
	}
	m.UsesExceptions = true
}

func (m *Module) valueType(r *Reader) byte {
	t := r.Byte()
	if t == ExnRef {
		m.needExceptions(r)
	} else if !IsNumeric(t) && t != FuncRef && t != ExternRef {
		r.fail(ErrUnsupported, "%s", FeatureOfType(t))
	}
	return t
}

func (d *decoder) tableType() byte {
	t := d.Byte()
	if t != FuncRef && t != ExternRef {
		d.fail(ErrUnsupported, "%s", FeatureOfType(t))
	}
	return t
}

func (d *decoder) signature() Signature {
	if form := d.Byte(); form != functionType {
		d.fail(ErrUnsupported, "%s", FeatureOfType(form))
	}
	list := func() string {
		return string(readVector(&d.Reader, maxLocals, "values", func() byte { return d.valueType(&d.Reader) }))
	}
	return Signature{Params: list(), Results: list()}
}

func (d *decoder) addImport() {
	module := d.name()
	name := d.name()
	kind := d.Byte()
	switch kind {
	case FunctionKind:
		d.Imports = append(d.Imports, Import{Module: module, Name: name, Type: d.index(len(d.Types), "type")})
		return
	case MemoryKind:
		d.addMemory()
	case TagKind:
		d.needExceptions(&d.Reader)
	}
	if d.Dialect.OtherImport != nil {
		d.Dialect.OtherImport(module, name)
	}
	if kind != MemoryKind {
		d.fail(ErrUnsupported, "the import %q is neither a function nor a memory", name)
	}
}

func (d *decoder) function() Function { return Function{Type: d.index(len(d.Types), "type")} }

func (d *decoder) addBodies() {
	d.bodies = d.count(maxEntries, "bodies")
	for f := range d.bodies {
		if body := d.part(); f < len(d.Functions) {
			d.Functions[f].Body = body.Data
			d.Functions[f].At = body.Base
		}
	}
}

func (d *decoder) size() (s Size) {
	const bounded, shared, wide = 1, 2, 4
	flags := d.Byte()
	if d.Dialect.Memory64 {
		if flags&wide == 0 {
			d.fail(ErrUnsupported, "a 64-bit program has a 32-bit memory or table")
		}
		flags &^= wide
	}
	if flags&^bounded == shared {
		d.fail(ErrThreads, "the memory is shared: %s", FeatureThreads)
	}
	if flags > bounded {
		d.fail(ErrUnsupported, "%s", FeatureOfLimits(flags))
	}
	s.Min = d.U32()
	s.Bounded = flags == bounded
	if s.Bounded {
		s.Max = d.U32()
	}
	if s.Bounded && s.Max < s.Min {
		d.fail(ErrMalformed, "the maximum size %d is below the minimum %d", s.Max, s.Min)
	}
	return s
}

func (d *decoder) table() Table { return Table{Type: d.tableType(), Size: d.size()} }

func (d *decoder) addMemory() {
	if d.Memory != nil {
		d.fail(ErrMemory, "the module declares %s", FeatureMultiMemory)
	}
	d.Memory = new(d.size())
	if max(d.Memory.Min, d.Memory.Max) > maxPages {
		d.fail(ErrTooLarge, "the memory has more than %d pages", maxPages)
	}
}

func (m *Module) memoryCount() int {
	if m.Memory == nil {
		return 0
	}
	return 1
}

func (d *decoder) tag() uint32 {
	d.zero()
	t := d.index(len(d.Types), "type")
	if d.Types[t].Results != "" {
		d.fail(ErrMalformed, "the type of a tag has results")
	}
	return t
}

func (d *decoder) global() Global {
	t := d.valueType(&d.Reader)
	mutable := d.Byte()
	if mutable > 1 {
		d.fail(ErrMalformed, "global has invalid mutability %#x", mutable)
	}
	i := d.constant(t)
	return Global{Type: t, Mutable: mutable == 1, Init: d.Reader.Data[i.At:i.End:i.End]}
}

// constant reads a constant expression. It refuses global.get, which could refer only to an imported global.
func (d *decoder) constant(want byte) Instruction {
	c := Code{Reader: d.Reader, module: d.Module}
	if first := d.Byte(); first == op.GlobalGet {
		d.fail(ErrUnsupported, "constant expression uses opcode %#x", first)
	}
	i := *c.Next()
	d.At = c.At
	isNumber := i.Op >= op.I32Const && i.Op <= op.F64Const || i.Op == op.Vector && i.Sub == op.VecConst
	if !isNumber && i.Op != op.RefNull && i.Op != op.RefFunc {
		d.fail(ErrUnsupported, "constant expression uses opcode %#x", i.Op)
	}
	if d.Byte() != op.End {
		d.fail(ErrUnsupported, "%s", FeatureConstants)
	}
	if c.Effect(&i).Results != Types(want) {
		d.fail(ErrMalformed, "a constant expression is not of type %s", typeNames[want])
	}
	return i
}

// address reads the constant expression that places a segment.
func (d *decoder) address() uint32 {
	if !d.Dialect.Memory64 {
		return uint32(d.constant(I32).Value)
	}
	address := uint64(d.constant(I64).Value)
	if address > math.MaxUint32 {
		d.fail(ErrTooLarge, "a segment lies beyond 4 GiB")
	}
	return uint32(address)
}

func (d *decoder) export() Export {
	e := Export{Name: d.name(), Kind: d.Byte()}
	if e.Kind > TagKind {
		d.fail(ErrUnsupported, "unknown export kind %d", e.Kind)
	}
	if d.exported[e.Name] {
		d.fail(ErrMalformed, "duplicate export %q", e.Name)
	}
	d.exported[e.Name] = true
	if e.Kind == MemoryKind && d.Memory == nil {
		d.fail(ErrMemory, "the module declares no memory")
	}
	counts := [...]int{d.FunctionCount(), len(d.Tables), d.memoryCount(), len(d.Globals), len(d.Tags)}
	e.Index = d.index(counts[e.Kind], "export")
	return e
}

func (d *decoder) element() Element {
	e := Element{Type: FuncRef, flags: d.U32()}
	if e.flags > segmentInactive|segmentExplicit|segmentExpressions {
		d.fail(ErrUnsupported, "unknown element segment kind %d", e.flags)
	}
	if e.IsActive() {
		if e.flags&segmentExplicit != 0 {
			e.Table = d.U32()
		}
		e.Offset = d.address()
	}
	switch {
	case e.flags&(segmentInactive|segmentExplicit) == 0:
	case e.flags&segmentExpressions != 0:
		e.Type = d.tableType()
	default:
		d.zero()
	}
	if e.IsActive() && (int64(e.Table) >= int64(len(d.Tables)) || d.Tables[e.Table].Type != e.Type) {
		d.fail(ErrMalformed, "element segment refers to table %d, which is missing or has another type", e.Table)
	}
	e.Functions = readVector(&d.Reader, maxElements, "elements", func() uint32 {
		if e.flags&segmentExpressions == 0 {
			return d.index(d.FunctionCount(), "function")
		}
		if i := d.constant(e.Type); i.Op == op.RefFunc {
			return i.Index
		}
		return Null
	})
	return e
}

func (d *decoder) segment() (s Segment) {
	flags := d.U32()
	if flags > segmentExplicit {
		d.fail(ErrUnsupported, "unknown data segment kind %d", flags)
	}
	s.Passive = flags == segmentInactive
	if !s.Passive {
		if d.Memory == nil || flags == segmentExplicit && d.U32() != 0 {
			d.fail(ErrMemory, "a data segment refers to a memory that does not exist")
		}
		s.Address = d.address()
	}
	s.Bytes = d.Bytes(d.U32())
	return s
}
