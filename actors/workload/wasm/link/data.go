package link

import (
	"cmp"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

const (
	// maxCheapGap is the largest gap between two segments, in bytes, that is cheaper to fill with
	// zeros than to encode as a separate segment.
	maxCheapGap = 12
	// maxSegments is the largest number of data segments that browsers accept. The output of Go's
	// linker and of wasm-opt can have exactly this many.
	maxSegments = 100_000
)

// joinedData returns the program's data segments.
//
// Go starts a new segment after every run of zeros, and engines are slow to instantiate tens of thousands of them. Neighbouring
// segments are therefore joined where that cannot change the program's behaviour, which also makes room for the image.
func (m module) joinedData() []wasmbin.Segment {
	if segments, ok := sortSegments(m.Data); ok && !m.usesSegmentIndices() {
		return join(segments, maxSegments-1)
	}
	return m.Data
}

// usesSegmentIndices reports whether an instruction refers to a data segment by its index.
func (m module) usesSegmentIndices() bool {
	return m.DataCount && m.Contains(func(i *wasmbin.Instruction) bool {
		return i.Op == op.Misc && (i.Sub == op.MemoryInit || i.Sub == op.DataDrop)
	})
}

// sortSegments returns the non-empty segments sorted by address. It reports false if one is passive, or if two overlap
// so that their order matters.
func sortSegments(all []wasmbin.Segment) (segments []wasmbin.Segment, ok bool) {
	for _, s := range all {
		if s.Passive {
			return nil, false
		}
		if len(s.Bytes) > 0 {
			segments = append(segments, s)
		}
	}
	slices.SortFunc(segments, func(a, b wasmbin.Segment) int { return cmp.Compare(a.Address, b.Address) })
	for i := 1; i < len(segments); i++ {
		if uint64(segments[i].Address) < segments[i-1].End() {
			return nil, false
		}
	}
	return segments, true
}

// join turns sorted, disjoint segments into at most limit segments. It fills every gap of up to
// [maxCheapGap] bytes with zeros, and as many of the smallest other gaps as the limit requires.
func join(segments []wasmbin.Segment, limit int) (joined []wasmbin.Segment) {
	before := func(i int) uint64 { return uint64(segments[i].Address) - segments[i-1].End() }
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
	var total uint64
	for _, next := range append(starts, len(segments)) {
		group := segments[first:next]
		first = next
		if len(group) <= 1 {
			joined = append(joined, group...)
			continue
		}
		at := group[0].Address
		size := group[len(group)-1].End() - uint64(at)
		total += size
		if total > maxLinked {
			wasmbin.Fail(wasm.ErrTooLarge, "the data exceeds %d bytes after it is merged into %d segments", maxLinked, limit)
		}
		data := make([]byte, size)
		for _, s := range group {
			copy(data[s.Address-at:], s.Bytes)
		}
		joined = append(joined, wasmbin.Segment{Address: at, Bytes: data})
	}
	return joined
}
