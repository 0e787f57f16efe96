package link

import (
	"cmp"
	"slices"

	"github.com/shardy-network/orchestrator/actors/admission/wasm"
)

const (
	// maxCheapGap is the largest gap between two segments, in bytes, that is cheaper to fill with
	// zeros than to encode as a separate segment.
	maxCheapGap = 12
	// maxSegments is the largest number of data segments that browsers accept. The output of Go's
	// linker and of wasm-opt can have exactly this many.
	maxSegments = 100_000
)

// segment is an active data segment.
type segment struct {
	at   int64
	data []byte
}

func (s segment) end() int64 { return s.at + int64(len(s.data)) }

// data returns the program's data section with one segment added for the image, and the number of segments in it.
//
// Go starts a new segment after every run of zeros, and engines are slow to instantiate tens of thousands of them. Neighbouring
// segments are therefore joined where that cannot change the program's behaviour, which also makes room for the added one.
func (l *linker) data() (out []byte, count uint32) {
	var section reader
	if raw := l.raw[11]; raw != nil {
		section.b = raw
		count = section.u32()
	}
	out = section.b[section.at:]
	if segments, ok := readSegments(section, count); ok && !l.usesSegmentIndices() {
		out, count = join(segments, maxSegments-1)
	}
	return appendSegment(append(u32(nil, count+1), out...), segment{int64(l.imageAddress()), l.image.bytes}), count + 1
}

func appendSegment(b []byte, s segment) []byte {
	b = append(signed(append(b, 0, i32Const), int64(int32(s.at))), end)
	return append(u32(b, uint32(len(s.data))), s.data...)
}

// usesSegmentIndices reports whether an instruction refers to a data segment by its index.
func (m *module) usesSegmentIndices() (found bool) {
	if _, counted := m.raw[12]; !counted { // such instructions are invalid without a data count section
		return false
	}
	for _, f := range m.functions {
		m.instructions(f, func(i instruction, _ *reader) {
			found = found || i.op == misc && (i.arg == memoryInit || i.arg == dataDrop)
		})
	}
	return found
}

// readSegments returns the non-empty segments sorted by address. It reports false if one is passive or has a computed address,
// or if two overlap so that their order matters.
func readSegments(r reader, count uint32) (segments []segment, ok bool) {
	for range count {
		if flags := r.u32(); flags != 0 {
			return nil, false
		}
		i := r.instruction()
		if i.op != i32Const || r.byte() != end {
			return nil, false
		}
		at := int64(uint32((&reader{b: r.b, at: i.at + 1}).signed()))
		if data := r.readBytes(r.u32()); len(data) > 0 {
			segments = append(segments, segment{at, data})
		}
	}
	slices.SortFunc(segments, func(a, b segment) int { return cmp.Compare(a.at, b.at) })
	for i := 1; i < len(segments); i++ {
		if segments[i].at < segments[i-1].end() {
			return nil, false
		}
	}
	return segments, true
}

// join encodes sorted, disjoint segments as at most limit segments. It fills every gap of up to
// [maxCheapGap] bytes with zeros, and as many of the smallest other gaps as the limit requires.
func join(segments []segment, limit int) (out []byte, count uint32) {
	before := func(i int) int64 { return segments[i].at - segments[i-1].end() }
	var starts []int // indices of the segments that begin a joined segment
	for i := 1; i < len(segments); i++ {
		if before(i) > maxCheapGap {
			starts = append(starts, i)
		}
	}
	if len(starts) >= limit {
		slices.SortStableFunc(starts, func(a, b int) int { return cmp.Compare(before(b), before(a)) })
		starts = starts[:limit-1]
		slices.Sort(starts)
	}
	first := 0
	for _, next := range append(starts, len(segments)) {
		if group := segments[first:next]; len(group) > 0 {
			out, count = appendJoined(out, group), count+1
		}
		first = next
	}
	return out, count
}

// appendJoined encodes a group of segments as one.
func appendJoined(out []byte, group []segment) []byte {
	at := group[0].at
	size := group[len(group)-1].end() - at
	if int64(len(out))+size > maxLinked {
		fail(wasm.ErrTooLarge, "the data exceeds %d bytes after it is merged into %d segments", maxLinked, maxSegments)
	}
	data := make([]byte, size)
	for _, s := range group {
		copy(data[s.at-at:], s.data)
	}
	return appendSegment(out, segment{at, data})
}
