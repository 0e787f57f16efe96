package wasm

import (
	"cmp"
	"slices"
)

// ResetFunction is the name of the export that [Reusable] adds. Its type is () -> i32, and its
// result has no meaning.
const ResetFunction = "__shardy_reset"

// Range is the part of a memory from the address Start up to, but not including, End.
type Range struct{ Start, End uint64 }

// maxDataGap is the largest gap between data segments, in bytes, that Reusable includes in a range.
// A Go program has thousands of segments, and one large copy is faster than many small ones.
const maxDataGap = 256

// Reusable prepares a module so that one instance can run many tasks. It returns a copy that also
// exports [ResetFunction], which gives every global its initial value, and the sorted, disjoint
// ranges outside which a new instance's memory is zero. After a call of that function, an instance
// differs from a new one only in its memory.
//
// Reusable reports false if the module has other state, because it can change a table or drop a
// segment, or if Lint would refuse its sections or instructions. It also reports false if the module or
// its reset would execute ref.func, for which wazero allocates memory that lasts as long as the instance.
//
// The copy is valid only if the
// module is, because the module cannot refer to the added type and function.
func Reusable(b []byte, limits Limits) (reusable []byte, data []Range, ok bool) {
	limits = limits.withDefaults()
	m, err := parseAs(b, limits, true)
	if err != nil || m.checkInterface() != nil || m.changesTablesOrSegments(limits) {
		return nil, nil, false
	}
	if slices.ContainsFunc(m.variables, func(v variable) bool { return len(v.initial) > 0 && v.initial[0] == opRefFunc }) {
		return nil, nil, false
	}
	if _, taken := m.exports[ResetFunction]; taken {
		return nil, nil, false
	}
	reset := m.resetBody()
	added := map[byte][]byte{ // checkInterface implies that these sections exist
		sectionType:     {0x60, 0, 1, typeI32},
		sectionFunction: appendU32(nil, uint32(len(m.types))),
		sectionExport:   appendExport(nil, ResetFunction, exportFunction, uint32(len(m.functions))),
		sectionCode:     append(appendU32(nil, uint32(len(reset))), reset...),
	}
	out := append(make([]byte, 0, len(b)+len(reset)+64), b[:8]...)
	for _, s := range m.sections {
		if entry, ok := added[s.id]; ok {
			s.data = append(incrementLength(s.data), entry...)
		}
		out = appendSection(out, s.id, s.data)
	}
	for _, s := range m.segments {
		if s.active {
			data = append(data, Range{Start: uint64(s.Address), End: uint64(s.Address) + uint64(len(s.Bytes))})
		}
	}
	return out, joinRanges(data), true
}

// changesTablesOrSegments reports whether an instruction can change state other than the memory and
// the globals. It also reports true for ref.func, and for code that it cannot decode.
func (m *module) changesTablesOrSegments(limits Limits) bool {
	for f := range m.bodies {
		c, locals, _ := m.openBody(f, limits) // the cursor keeps the error
		for !c.done() {
			if i := m.decode(c, locals); i.op == opTableSet || i.op == opRefFunc || i.op == opMisc && i.sub > miscMemoryInit &&
				i.sub != miscMemoryCopy && i.sub != miscMemoryFill && i.sub != miscTableSize {
				return true
			}
		}
		if !c.ok() {
			return true
		}
	}
	return false
}

// resetBody returns the body of ResetFunction.
func (m *module) resetBody() []byte {
	b := []byte{0} // no locals
	for _, v := range m.variables {
		b = appendU32(append(append(b, v.initial...), opGlobalSet), v.index)
	}
	return append(b, opI32Const, 0, opEnd)
}

// joinRanges sorts ranges and joins those that overlap or are at most maxDataGap apart.
func joinRanges(ranges []Range) (joined []Range) {
	slices.SortFunc(ranges, func(a, b Range) int { return cmp.Compare(a.Start, b.Start) })
	for _, r := range ranges {
		if last := len(joined) - 1; last >= 0 && r.Start <= joined[last].End+maxDataGap {
			joined[last].End = max(joined[last].End, r.End)
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}
