package segment_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	mebibyte  = 1 << 20
	fuelPerS  = 1e10
	largeSize = 3 << 30
)

func sizedChain(inputBytes uint64, maxStateBytes uint32) segment.Chain {
	return segment.Chain{Spec: &eventv1.JobSpec{
		Input:         &eventv1.BlobRef{Size: inputBytes},
		SegmentFuel:   story.SegmentLength,
		FuelLimit:     1e17,
		MaxStateBytes: maxStateBytes,
	}}
}

// stopWith returns the chain after a segment whose program has a state of the given size when it stops.
func stopWith(t *testing.T, c segment.Chain, stateBytes uint64) segment.Chain {
	t.Helper()
	out := c.Trailer()
	fuel := out.Length()
	out.Used += fuel
	out.Kind = framing.State
	size := stateBytes
	if stateBytes > uint64(out.MaxBytes) {
		out.Kind = framing.TooLarge
		out.StateBytes = stateBytes
		size = uint64(framing.TrailerSize)
	}
	out.BodyBytes = uint32(size) - uint32(framing.TrailerSize)
	output := segment.Output{Ref: &eventv1.BlobRef{Size: size}, Tail: out.Encode()}
	s := c.Read(segment.Run{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: fuel, Output: output})
	if s.End == segment.Failure {
		t.Fatalf("the segment is refused: %v", s)
	}
	_, c = c.Record([]*eventv1.Segment{s}, nil)
	return c
}

func TestSegmentLengthFollowsTheState(t *testing.T) {
	const short, endless = story.SegmentLength / fuelPerS, framing.Endless / fuelPerS
	for name, c := range map[string]struct {
		input   uint64
		limit   uint32
		states  []uint64
		seconds float64
		large   bool
	}{
		"small state":                  {limit: largeSize, states: []uint64{mebibyte}, seconds: short},
		"large state":                  {limit: largeSize, states: []uint64{100 * mebibyte}, seconds: 11_000, large: true},
		"large input":                  {limit: largeSize, input: 100 * mebibyte, seconds: 11_000, large: true},
		"huge state":                   {limit: largeSize, states: []uint64{2 << 30}, seconds: 24 * 3600, large: true},
		"state grows":                  {limit: largeSize, states: []uint64{20 * mebibyte, 200 * mebibyte}, seconds: 22_000, large: true},
		"state shrinks":                {limit: largeSize, states: []uint64{20 * mebibyte, 20 * mebibyte, mebibyte}, seconds: short},
		"state passes the limit":       {limit: 64 * mebibyte, states: []uint64{100 * mebibyte}, seconds: endless},
		"state passes the limit later": {limit: 64 * mebibyte, states: []uint64{20 * mebibyte, 100 * mebibyte}, seconds: endless, large: true},
		"job of an earlier release":    {states: []uint64{20 * mebibyte}, seconds: endless},
	} {
		t.Run(name, func(t *testing.T) {
			chain := sizedChain(c.input, c.limit)
			for _, size := range c.states {
				chain = stopWith(t, chain, size)
			}
			next := chain.Trailer()
			if got := float64(next.MinLength) / fuelPerS; got < 0.99*c.seconds || got > 1.01*c.seconds {
				t.Errorf("the next segment lasts %.0f s, want %.0f", got, c.seconds)
			}
			if large := next.MaxBytes > segment.SmallStateBytes; large != c.large {
				t.Errorf("its state may have %d bytes", next.MaxBytes)
			}
			if saves := chain.NextSpec(chain.Source()).Segment.SaveIntervalFuel > 0; saves != (c.seconds > short) {
				t.Errorf("its workers save it: %t", saves)
			}
		})
	}
}
