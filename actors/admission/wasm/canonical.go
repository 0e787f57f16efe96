package wasm

// The bit pattern of a NaN depends on the machine and even on the engine's compilation tier.
// Whether a value is a NaN does not. Scalars are therefore canonicalised only where their bits
// become observable: before a store, a reinterpretation or the sign operand of a copysign, and when
// they are moved into a vector. A vector has no static lane type, so only the instruction that
// produced it shows whether it holds f32 or f64 values. planRepairs follows each vector from that
// instruction to the points where its bits become observable.

// These instructions push the canonical NaN.
var (
	canonicalF32 = []byte{opF32Const, 0, 0, 0xc0, 0x7f}
	canonicalF64 = []byte{opF64Const, 0, 0, 0, 0, 0, 0, 0xf8, 0x7f}
)

// planNaN appends an edit that canonicalises the scalar on top of the stack, if instruction i would
// expose the bits of a NaN.
func planNaN(edits []edit, i instruction) []edit {
	switch i.op {
	case opF32Store, opI32Reinterp, opF32Copysign:
		return append(edits, edit{at: i.at, kind: editF32})
	case opF64Store, opI64Reinterp, opF64Copysign:
		return append(edits, edit{at: i.at, kind: editF64})
	case opVector:
		switch i.sub {
		case vecF32Splat, vecF32Replace:
			return append(edits, edit{at: i.at, kind: editF32})
		case vecF64Splat, vecF64Replace:
			return append(edits, edit{at: i.at, kind: editF64})
		}
	}
	return edits
}

// planVectors returns the edits that canonicalise NaNs in the vectors of function f. It uses
// planEager if first (Options.First) is set or if planRepairs fails.
func (m *module) planVectors(f, begin, locals int, first bool) []edit {
	if !first {
		if edits, ok := m.planRepairs(f, begin, locals); ok {
			return edits
		}
	}
	return m.planEager(&cursor{b: m.bodies[f].code, at: begin}, locals)
}

// planEager canonicalises the result of every vector arithmetic instruction immediately, unless the
// next instruction consumes it as a float of the same type. This is the behaviour of rewriter
// version 1.
func (m *module) planEager(c *cursor, locals int) (edits []edit) {
	for !c.done() {
		i := m.decode(c, locals)
		if i.op != opVector {
			continue
		}
		resultType := nanResult(i.sub)
		if resultType == 0 || resultType == nextOperandType(c) {
			continue
		}
		kind := editVectorF32
		if resultType == typeF64 {
			kind = editVectorF64
		}
		edits = append(edits, edit{at: i.end, kind: kind, local: onStack})
	}
	return edits
}

// nextOperandType returns the float type as which the next instruction consumes the top of the
// stack, provided that it does not expose the bits of a NaN. Otherwise it returns 0.
func nextOperandType(c *cursor) byte {
	ahead := cursor{b: c.b, at: c.at}
	if ahead.byte() != opVector {
		return 0
	}
	sub := ahead.u32()
	if !ahead.ok() {
		return 0
	}
	return nanInsensitiveType(sub)
}

// scalarNaN appends code that replaces the value x on top of the stack with x == x ? x : NaN.
func scalarNaN(b []byte, local uint32, nan []byte, equal byte) []byte {
	b = appendU32(append(b, opLocalTee), local)
	b = append(b, nan...)
	b = appendU32(append(b, opLocalGet), local)
	b = appendU32(append(b, opLocalGet), local)
	return append(b, equal, opSelect)
}

// vectorNaN is like scalarNaN for every lane of a vector. The nan argument is one half of the
// vector constant.
func vectorNaN(b []byte, local uint32, nan []byte, equal byte) []byte {
	b = appendU32(append(b, opLocalTee), local)
	b = append(append(append(b, opVector, vecConst), nan...), nan...)
	b = appendU32(append(b, opLocalGet), local)
	b = appendU32(append(b, opLocalGet), local)
	return append(b, opVector, equal, opVector, vecBitselect)
}
