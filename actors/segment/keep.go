package segment

import (
	"bytes"
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file builds the facts of a chain, which say what states the job holds.

// keeps reports whether the state at the end of segment i is still needed: to continue the chunk or its check, to review
// a dispute, to compute the work of one set of workers again, or to continue with more memory.
func (c Chain) keeps(i uint32) bool {
	s, next := c.At(i), c.At(i+1)
	switch {
	case s.GetEnd() != State:
		return false
	case i+1 == c.Confirmed:
		return true
	case s.Released:
		return false
	}
	return next.GetEnd() != State || next.Disputed || !SameWorkers(s.Workers, next.Workers) || s.Relocatable && !next.Relocatable
}

// SameWorkers reports whether two lists name the same workers, in any order.
func SameWorkers(a, b []*eventv1.Party) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(x *eventv1.Party) bool {
		return !slices.ContainsFunc(b, func(y *eventv1.Party) bool { return bytes.Equal(x.GetWorker(), y.GetWorker()) })
	})
}

// keptOnly returns those states of the segments [from, to) that c keeps and other does not.
func (c Chain) keptOnly(other Chain, from, to uint32) (states []*eventv1.BlobRef) {
	for i := from; i < to; i++ {
		if c.keeps(i) && !other.keeps(i) {
			states = append(states, c.Segments[i].Output)
		}
	}
	return states
}

// Record returns the fact that adds segments, and the chain after it.
func (c Chain) Record(segments []*eventv1.Segment, d *eventv1.Diagnosis) (*eventv1.SegmentsRecorded, Chain) {
	f := &eventv1.SegmentsRecorded{Segments: segments, Diagnosis: d}
	after := c.Apply(f)
	f.Length = after.Len()
	f.Held = after.keptOnly(c, c.Len(), after.Len())
	f.Released = c.keptOnly(after, max(c.Len(), 1)-1, c.Len())
	if result := after.Last().GetResult(); result != nil {
		f.Held = append(f.Held, result)
	}
	return f, after
}

// Drop returns the fact that leaves the first n segments. The state at their end may have been released.
func (c Chain) Drop(n uint32) *eventv1.SegmentsDropped {
	f := &eventv1.SegmentsDropped{Length: n, Used: c.At(n - 1).GetUsed(), Unneeded: c.NextJob()}
	f.Released = c.keptOnly(Chain{}, n, c.Len())
	return f
}

// Confirm returns the fact for the confirmation of the first n segments, which MUST be more than before.
func (c Chain) Confirm(n uint32) *eventv1.SegmentsConfirmed {
	f := &eventv1.SegmentsConfirmed{Length: n}
	after := c.Apply(f)
	f.Held = after.keptOnly(Chain{}, n-1, n) // The work may have ended, and released all its states.
	f.Released = c.keptOnly(after, max(c.Confirmed, 1)-1, c.Confirmed)
	return f
}
