package wasm

import (
	"crypto/sha256"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// Parts is a module that has been separated into its code and its initial state. Modules that differ only in the
// state have the same code, which an engine needs to compile only once.
//
// An instance of the code behaves exactly like one of the module if the host grows its memory to Pages, makes any
// further growth fail, writes Data in order, and sets Variables.
type Parts struct {
	Pages     uint32
	Data      []Segment
	Variables map[string]uint32 // the initial values of the exported mutable i32 globals, by their names

	code []byte // a module whose memory has the fixed size 0
}

// A Segment is a part of a new instance's memory.
type Segment struct {
	Address uint32
	Bytes   []byte
}

// Separate returns the parts of a module, which share memory with it. It reports false if Lint would refuse the
// module's sections. The code is valid if and only if the module is, apart from its custom sections.
func Separate(b []byte, limits Limits) (*Parts, bool) {
	m, ok := decodeJob(b, limits)
	if !ok {
		return nil, false
	}
	p := &Parts{Pages: m.Memory.Max, Variables: takeVariables(m), Data: takeData(m)}
	m.Memory = wasmbin.FixedSize(0)
	p.code = m.Encode()
	return p, true
}

// takeVariables returns Parts.Variables, and leaves zeros in their place.
func takeVariables(m *wasmbin.Module) map[string]uint32 {
	names := map[uint32]string{}
	for _, e := range m.Exports {
		if e.Kind == wasmbin.GlobalKind {
			names[e.Index] = max(names[e.Index], e.Name)
		}
	}
	variables := map[string]uint32{}
	for i, g := range m.Globals {
		if name, exported := names[uint32(i)]; exported && g.Mutable && g.Type == wasmbin.I32 {
			variables[name] = g.I32()
			m.Globals[i].Init = wasmbin.Asm{}.I32(0)
		}
	}
	return variables
}

// takeData removes and returns the active segments. Instructions can refer to segments only if there is a data count
// section. They find an active segment empty, because instantiation drops it.
func takeData(m *wasmbin.Module) (data []Segment) {
	for i, s := range m.Data {
		if !s.Passive {
			data = append(data, Segment{Address: s.Address, Bytes: s.Bytes})
			m.Data[i] = wasmbin.Segment{Passive: true}
		}
	}
	if !m.DataCount {
		m.Data = m.Data[:0]
	}
	return data
}

// CodeName returns a hash that determines the result of Code.
func (p *Parts) CodeName() [32]byte { return sha256.Sum256(p.code) }

// Code returns a module whose memory is empty and has no maximum size. If [Reusable] accepts the code, the module
// exports [ResetFunction], after a call of which the host must set Variables again.
func (p *Parts) Code() (code []byte, reusable bool) {
	m := wasmbin.Decode(p.code, dialect) // It cannot fail, because Separate has encoded it.
	m.Memory = &wasmbin.Size{}
	reusable = addReset(m)
	return m.Encode(), reusable
}
