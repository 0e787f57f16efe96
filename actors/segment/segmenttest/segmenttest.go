// Package segmenttest imitates a resumable module, for tests of orchestration in virtual time.
package segmenttest

import "github.com/shardy-network/orchestrator/actors/segment/trailer"

// Length is a value for segment_fuel that a small state does not lengthen.
const Length = 100_000_000_000

// Advance runs a segment of a program that needs the fuel total, and whose state is its chunk. It returns the body and
// the trailer of the output, and the segment's fuel. If the trailer's kind is Result, the caller supplies the result.
func Advance(input []byte, total uint64) (body []byte, t trailer.Trailer, fuel uint64) {
	body, t, _ = trailer.Cut(input)
	fuel = min(t.Length(), total-min(t.Used, total))
	t.Used += fuel
	t.Kind = trailer.State
	if t.Used >= total {
		t.Kind = trailer.Result
	}
	return body, t, fuel
}
