package story

import "github.com/shardy-network/orchestrator/actors/workload/wasm/framing"

// This file imitates a resumable module, for tests of orchestration in virtual time.

// SegmentLength is a value for segment_fuel that a small state does not lengthen.
const SegmentLength = 100_000_000_000

// AdvanceSegment runs a segment of a program that needs the fuel total, and whose state is its chunk. It returns the body and
// the trailer of the output, and the segment's fuel. If the trailer's kind is Result, the caller supplies the result.
func AdvanceSegment(input []byte, total uint64) (body []byte, t framing.Trailer, fuel uint64) {
	body, t, _ = framing.CutTrailer(input)
	fuel = min(t.Length(), total-min(t.Used, total))
	t.Used += fuel
	t.Kind = framing.State
	if t.Used >= total {
		t.Kind = framing.Result
	}
	return body, t, fuel
}
