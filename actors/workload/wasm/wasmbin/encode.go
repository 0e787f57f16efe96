package wasmbin

import (
	"encoding/binary"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// Encode returns the module's binary, with the custom sections at its end. It omits a section whose slice is nil, but
// keeps an empty one, because hashes of code cover those too.
func (m *Module) Encode() []byte {
	w := writer{out: append(make(Asm, 0, m.estimateSize()), Header...)}
	writeVector(&w, TypeSection, m.Types, Signature.encode)
	writeVector(&w, ImportSection, m.Imports, Import.encode)
	writeVector(&w, FunctionSection, m.Functions, func(f Function, a Asm) Asm { return a.U32(f.Type) })
	writeVector(&w, TableSection, m.Tables, func(t Table, a Asm) Asm { return t.encode(a.Op(t.Type)) })
	if m.Memory != nil {
		writeVector(&w, MemorySection, []Size{*m.Memory}, Size.encode)
	}
	writeVector(&w, TagSection, m.Tags, func(t uint32, a Asm) Asm { return a.Op(0).U32(t) })
	writeVector(&w, GlobalSection, m.Globals, Global.encode)
	writeVector(&w, ExportSection, m.Exports, Export.encode)
	if m.Start != nil {
		w.out = w.out.Section(StartSection, Asm{}.U32(*m.Start))
	}
	writeVector(&w, ElementSection, m.Elements, Element.encode)
	if m.DataCount {
		w.out = w.out.Section(DataCountSection, Asm{}.U32(uint32(len(m.Data))))
	}
	writeVector(&w, CodeSection, m.Functions, func(f Function, a Asm) Asm { return a.Sized(f.Body) })
	writeVector(&w, DataSection, m.Data, Segment.encode)
	for _, c := range m.Custom {
		w.out = w.out.Custom(c.Name, c.Data)
	}
	return w.out
}

// estimateSize is generous, because a buffer that grows would need the memory of a large module twice.
func (m *Module) estimateSize() int {
	const perEntry = 16
	size := 1024 + perEntry*(len(m.Types)+len(m.Functions)+len(m.Data))
	for _, f := range m.Functions {
		size += len(f.Body)
	}
	for _, s := range m.Data {
		size += len(s.Bytes)
	}
	for _, c := range m.Custom {
		size += len(c.Data)
	}
	return size
}

type writer struct{ out Asm }

// writeVector writes a section in place, and then inserts its length before it.
func writeVector[T any](w *writer, id byte, items []T, encode func(T, Asm) Asm) {
	if items == nil {
		return
	}
	start := len(w.out) + 1
	w.out = appendVector(w.out.Op(id), items, encode)
	w.out = slices.Insert(w.out, start, binary.AppendUvarint(nil, uint64(len(w.out)-start))...)
}

func (a Asm) flag(set bool) Asm {
	if set {
		return append(a, 1)
	}
	return append(a, 0)
}

func (s Signature) encode(a Asm) Asm { return a.Op(functionType).Text(s.Params).Text(s.Results) }
func (i Import) encode(a Asm) Asm    { return a.Text(i.Module).Text(i.Name).Index(FunctionKind, i.Type) }

func (g Global) encode(a Asm) Asm { return a.Op(g.Type).flag(g.Mutable).Op(g.Init...).Op(op.End) }
func (e Export) encode(a Asm) Asm { return a.Text(e.Name).Index(e.Kind, e.Index) }
func (l Locals) encode(a Asm) Asm { return a.U32(l.Count).Op(l.Type) }

func (s Size) encode(a Asm) Asm {
	a = a.flag(s.Bounded).U32(s.Min)
	if s.Bounded {
		a = a.U32(s.Max)
	}
	return a
}

func (s Segment) encode(a Asm) Asm {
	a = a.flag(s.Passive)
	if !s.Passive {
		a = a.I32(s.Address).Op(op.End)
	}
	return a.Sized(s.Bytes)
}

func (e Element) encode(a Asm) Asm {
	a = a.U32(e.flags)
	if e.IsActive() {
		if e.flags&segmentExplicit != 0 {
			a = a.U32(e.Table)
		}
		a = a.I32(e.Offset).Op(op.End)
	}
	switch {
	case e.flags&(segmentInactive|segmentExplicit) == 0:
	case e.flags&segmentExpressions != 0:
		a = a.Op(e.Type)
	default:
		a = a.Op(FunctionKind)
	}
	return appendVector(a, e.Functions, func(f uint32, a Asm) Asm {
		switch {
		case e.flags&segmentExpressions == 0:
			return a.U32(f)
		case f == Null:
			return a.Op(op.RefNull, e.Type, op.End)
		}
		return a.Index(op.RefFunc, f).Op(op.End)
	})
}
