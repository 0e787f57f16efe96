package segment

import (
	"cmp"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file chooses the length of a segment and the limit for its state.
//
//	          state fits                        state fits, but is not small
//	           +-----+                                   +-----+
//	           v     |                                   v     |
//	start --> short segment ------- too large ------> long segment --- too large ---> endless segment
//	               ^                                       |
//	               +------------ state is small -----------+
//
// A short segment finds out cheaply that a state is large, and every worker can compute it. A chunk with a large input
// starts with a long one. If a job allows only small states, the endless segment follows the short one.

const (
	// SmallStateBytes is the default of JobSpec.max_state_bytes, and limits the state of a short segment. Every worker can
	// transfer that much.
	SmallStateBytes = 16 << 20
	// fuelPerSmallByte keeps transfers below a tenth of the time. At 5 Mbit/s up and 20 down, a MiB takes 2.1 seconds,
	// and this makes its segment last 27 at 1e10 fuel a second.
	fuelPerSmallByte = 1 << 18
	// FuelPerLargeByte gives a MiB 110 seconds. Workers save such a segment on their own disks, so its length decides
	// only how much is lost if one leaves for good. maxLongFuel limits that to a day.
	FuelPerLargeByte = 1 << 20
	maxLongFuel      = 24 * 3600 * 10_000_000_000
)

func maxBytes(spec *eventv1.JobSpec) uint32 { return cmp.Or(spec.MaxStateBytes, SmallStateBytes) }

// HasLargeState reports whether a job is a segment that may return a large state.
func HasLargeState(spec *eventv1.JobSpec) bool {
	out := spec.GetOutput()
	return spec.GetSegment().GetSaveIntervalFuel() > 0 && out.GetMaxBytes() > SmallStateBytes && !out.GetMaxBytesIsDefault()
}

// Fits reports whether a job's input leaves space for a trailer.
func Fits(spec *eventv1.JobSpec) bool {
	return spec.Input.GetSize()+uint64(framing.TrailerSize) <= uint64(maxBytes(spec))
}

// settings returns the settings of the next segment.
func (c Chain) settings() framing.Settings {
	limit := maxBytes(c.Spec)
	short := framing.Settings{MinLength: c.Spec.SegmentFuel, FuelPerByte: fuelPerSmallByte, MaxBytes: min(limit, SmallStateBytes)}
	long := func(stateBytes uint64) framing.Settings {
		return framing.Settings{MinLength: max(c.Spec.SegmentFuel, min(stateBytes*FuelPerLargeByte, maxLongFuel)), MaxBytes: limit}
	}
	isLarge := func(stateBytes uint64) bool { return SmallStateBytes < stateBytes && stateBytes <= uint64(limit) }
	size := uint64(c.bodyBytes()) + uint64(framing.TrailerSize)
	next := short
	if isLarge(size) {
		next = long(size)
	}
	for _, s := range c.Segments[c.States():] {
		switch {
		case s.GetEnd() != TooLarge:
		case next == short && isLarge(s.StateBytes):
			next = long(s.StateBytes)
		default:
			next.MinLength = framing.Endless
		}
	}
	return next
}
