package wasm

// stackEffect returns how many values an instruction pops and pushes. It must not be called for
// block or branch instructions.
func (m *module) stackEffect(i instruction) (pops, pushes int) {
	switch op := i.op; {
	case op == opVector:
		return vectorStackEffect(i.sub)
	case op == opMisc:
		return miscStackEffect(i.sub)
	case op == opCall:
		s := m.types[m.functions[i.arg]]
		return len(s.params), len(s.results)
	case op == opCallIndirect:
		s := m.types[i.arg]
		return len(s.params) + 1, len(s.results)
	case op == opNop:
		return 0, 0
	case op == opDrop, op == opLocalSet, op == opGlobalSet:
		return 1, 0
	case op == opSelect, op == opSelectTyped:
		return 3, 1
	case op == opLocalGet, op == opGlobalGet, op == opMemorySize, op >= opI32Const && op <= opF64Const, op == opRefNull, op == opRefFunc:
		return 0, 1
	case op == opTableSet, op >= 0x36 && op <= 0x3e: // stores
		return 2, 0
	case op == opLocalTee, op == opTableGet, op == opMemoryGrow, op == opRefIsNull, op >= 0x28 && op <= 0x35: // loads
		return 1, 1
	case op == 0x45, op == 0x50, op >= 0x67 && op <= 0x69, op >= 0x79 && op <= 0x7b, op >= 0x8b && op <= 0x91, op >= 0x99 && op <= 0x9f, op >= 0xa7:
		return 1, 1
	}
	return 2, 1 // comparisons and arithmetic
}

func miscStackEffect(sub uint32) (pops, pushes int) {
	switch sub {
	case miscDataDrop, miscElemDrop:
		return 0, 0
	case miscTableSize:
		return 0, 1
	case miscTableGrow:
		return 2, 1
	}
	if sub < miscMemoryInit { // conversions
		return 1, 1
	}
	return 3, 0
}

// unaryVector is the set of vector opcodes from 0x4d upwards that take one operand.
var unaryVector = set(0x4d, 0x53, 0x5c, 0x5d, 0x5e, 0x5f, 0x60, 0x61, 0x62, 0x63, 0x64, 0x67, 0x68, 0x69, 0x6a, 0x74, 0x75, 0x7a,
	0x7c, 0x7d, 0x7e, 0x7f, 0x80, 0x81, 0x83, 0x84, 0x87, 0x88, 0x89, 0x8a, 0x94, 0xa0, 0xa1, 0xa3, 0xa4, 0xa7, 0xa8, 0xa9, 0xaa,
	0xc0, 0xc1, 0xc3, 0xc4, 0xc7, 0xc8, 0xc9, 0xca, 0xe0, 0xe1, 0xe3, 0xec, 0xed, 0xef,
	0xf8, 0xf9, 0xfa, 0xfb, 0xfc, 0xfd, 0xfe, 0xff)

func vectorStackEffect(sub uint32) (pops, pushes int) {
	switch {
	case sub == vecConst:
		return 0, 1
	case sub == vecStore, sub >= 0x58 && sub <= 0x5b: // stores of a vector or a lane
		return 2, 0
	case sub == vecShuffle, sub == 0x0e:
		return 2, 1
	case sub == 0x17, sub == 0x1a, sub == 0x1c, sub == 0x1e, sub == vecF32Replace, sub == vecF64Replace:
		return 2, 1
	case sub < 0x23, unaryVector[sub]: // loads, splats and lane extractions
		return 1, 1
	case sub == vecBitselect:
		return 3, 1
	}
	return 2, 1
}
