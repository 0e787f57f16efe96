package wasm

import (
	"bytes"
	"crypto/sha256"
	"maps"
	"slices"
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

	code   []byte // a module whose memory has the fixed size 0
	limits Limits
}

// A Segment is a part of a new instance's memory.
type Segment struct {
	Address uint32
	Bytes   []byte
}

// Separate returns the parts of a module, which share memory with it. It reports false if Lint would refuse the
// module's sections. The code is valid if and only if the module is, apart from its custom sections.
func Separate(b []byte, limits Limits) (*Parts, bool) {
	limits = limits.withDefaults()
	m, err := parseAs(b, limits, true)
	if err != nil || m.checkInterface() != nil {
		return nil, false
	}
	p := &Parts{Pages: m.pages, Variables: map[string]uint32{}, code: bytes.Clone(b[:8]), limits: limits}
	for _, s := range m.sections {
		switch s.id {
		case sectionMemory:
			s.data = []byte{1, 1, 0, 0}
		case sectionGlobal:
			s.data = p.takeVariables(m, s.data)
		case sectionData:
			s.data = p.takeData(m)
		}
		p.code = appendSection(p.code, s.id, s.data)
	}
	return p, true
}

// takeVariables sets p.Variables, and returns the global section with zeros in their place.
func (p *Parts) takeVariables(m *module, section []byte) (out []byte) {
	names := map[uint32]string{}
	for _, name := range slices.Sorted(maps.Keys(m.exports)) {
		if e := m.exports[name]; e.kind == exportGlobal {
			names[e.index] = name
		}
	}
	copied := 0
	for _, v := range m.variables {
		name, exported := names[v.index]
		if !exported || v.initial[0] != opI32Const {
			continue
		}
		value := cursor{b: v.initial, at: 1}
		p.Variables[name] = uint32(value.signed(32))
		out = append(out, section[copied:v.at]...)
		out = append(out, opI32Const, 0)
		copied = v.at + len(v.initial)
	}
	return append(out, section[copied:]...)
}

// takeData sets p.Data, and returns the data section of the code. Instructions can refer to segments only if there is
// a data count section. They find an active segment empty, because instantiation drops it.
func (p *Parts) takeData(m *module) []byte {
	out := appendU32(nil, uint32(m.data))
	for _, s := range m.segments {
		if s.active {
			p.Data = append(p.Data, s.Segment)
			s.Bytes = nil
		}
		out = appendU32(append(out, dataPassive), uint32(len(s.Bytes)))
		out = append(out, s.Bytes...)
	}
	if m.dataCount < 0 {
		return []byte{0}
	}
	return out
}

// CodeName returns a hash that determines the result of Code.
func (p *Parts) CodeName() [32]byte { return sha256.Sum256(p.code) }

// Code returns a module whose memory is empty and has no maximum size. If [Reusable] accepts the code, the module
// exports [ResetFunction], after a call of which the host must set Variables again.
func (p *Parts) Code() (code []byte, reusable bool) {
	fixed, _, reusable := Reusable(p.code, p.limits)
	if !reusable {
		fixed = p.code
	}
	var m module
	_ = m.split(fixed) // This package has encoded it.
	code = append(make([]byte, 0, len(fixed)), fixed[:8]...)
	for _, s := range m.sections {
		if s.id == sectionMemory {
			s.data = []byte{1, 0, 0}
		}
		code = appendSection(code, s.id, s.data)
	}
	return code, reusable
}
