package wasm

// Which bits a NaN has depends on the machine and even on how hot the code is; that a value is a NaN does not.
// Scalars are made canonical where their bits could be seen: before a store, a reinterpretation, the sign
// operand of a copysign, and on the way into a vector. Vectors have no type of lane: what made one decides, and
// planRepairs follows it to where its bits are seen.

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

// planVectors lists where the vectors of a function are made canonical.
func (m *module) planVectors(f, begin, locals int, first bool) []edit {
	if !first {
		if edits, ok := m.planRepairs(f, begin, locals); ok {
			return edits
		}
	}
	return m.planEager(&cursor{b: m.bodies[f].code, at: begin}, locals)
}

// planAtOnce makes every result of arithmetic canonical at once, unless the very next instruction takes it as a number of the same
// type. It is how version 1 did it.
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

// wantedNext returns the type as which the next instruction takes the top of the stack without showing the bits
// of a NaN, or 0.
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

// scalarNaN replaces the value x on the stack: x == x ? x : NaN.
func scalarNaN(b []byte, local uint32, nan []byte, equal byte) []byte {
	b = appendU32(append(b, opLocalTee), local)
	b = append(b, nan...)
	b = appendU32(append(b, opLocalGet), local)
	b = appendU32(append(b, opLocalGet), local)
	return append(b, equal, opSelect)
}

// vectorNaN does the same for every lane; nan is one half of the vector constant.
func vectorNaN(b []byte, local uint32, nan []byte, equal byte) []byte {
	b = appendU32(append(b, opLocalTee), local)
	b = append(append(append(b, opVector, vecConst), nan...), nan...)
	b = appendU32(append(b, opLocalGet), local)
	b = appendU32(append(b, opLocalGet), local)
	return append(b, opVector, equal, opVector, vecBitselect)
}
