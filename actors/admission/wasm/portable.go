package wasm

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math"
)

// interpreterCode is the SHA-256 of the code section of the network interpreter, as rewriter version 7 meters it. It
// stays unchanged and counts as portable, because released workers use their native kernels only for exactly this code.
// wazero's ARM64 code for it has none of the known faults. Do not update the hash: a changed interpreter needs no
// exception.
const interpreterCode = "7b7cf2c802875be7fafd9b481f684019a76a85af502302bbac35d353ce6f9456"

// unlimited accepts every module that Rewrite can have produced, under any limits.
var unlimited = Limits{
	Types: math.MaxInt32, Functions: math.MaxInt32, Globals: math.MaxInt32, Tables: math.MaxInt32,
	TableElements: math.MaxUint32, Segments: math.MaxInt32, BodyBytes: math.MaxInt32, Locals: math.MaxInt32,
}

// Portable reports whether a module is free of the code that wazero can miscompile; see workaround.go.
// It reports false for a module that it cannot decode.
func Portable(b []byte) bool {
	_, ok := MakePortable(b, len(b)) // Every replacement is longer than its instruction.
	return ok
}

// MakePortable returns a [Portable] module with the same results, traps and fuel. It also accepts the output of
// [Rewrite] and of [Parts.Code]. If it cannot decode b, or the result would exceed maxBytes, it returns b and false.
func MakePortable(b []byte, maxBytes int) ([]byte, bool) {
	m := &module{dataCount: -1, fixedTables: true}
	if m.split(b) != nil {
		return b, false
	}
	previousEnd := headerBytes
	for _, s := range m.sections {
		c := &cursor{b: s.data, base: s.at}
		if s.id == sectionMemory || s.id == sectionExport { // Instructions can be decoded without them.
			c.at = len(s.data)
		} else {
			m.section(c, s.id, unlimited)
		}
		if !c.ok() || !c.done() {
			return b, false
		}
		if s.id != sectionCode {
			previousEnd = s.at + len(s.data)
			continue
		}
		code, ok := m.portableCode(s.data, maxBytes-len(b))
		if !ok || code == nil {
			return b, ok
		}
		out := appendSection(bytes.Clone(b[:previousEnd]), s.id, code)
		out = append(out, b[s.at+len(s.data):]...)
		if len(out) > maxBytes {
			return b, false
		}
		return out, true
	}
	return b, false
}

// portableCode returns a new code section, or nil if none is needed. It fails if the functions grow by more than
// spareBytes.
func (m *module) portableCode(section []byte, spareBytes int) ([]byte, bool) {
	if len(m.bodies) != len(m.functions) {
		return nil, false
	}
	growth := 0
	for f, old := range m.bodies {
		code, err := m.portableBody(f)
		if err != nil {
			return nil, false
		}
		m.bodies[f].code = code
		growth += len(code) - len(old.code)
		if growth > spareBytes {
			break
		}
	}
	if growth == 0 || fmt.Sprintf("%x", sha256.Sum256(section)) == interpreterCode {
		return nil, true
	}
	if growth > spareBytes {
		return nil, false
	}
	out := appendU32(make([]byte, 0, len(section)+2*growth), uint32(len(m.bodies)))
	for _, body := range m.bodies {
		out = append(appendU32(out, uint32(len(body.code))), body.code...)
	}
	return out, true
}
