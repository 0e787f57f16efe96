package segment

import (
	"bytes"
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file decides which segments of the earlier jobs of a chunk a new job may continue from.

// HasLessMemory reports whether a module differs from that of a spec only by having less memory.
func HasLessMemory(module []byte, than *eventv1.JobSpec) bool {
	return slices.ContainsFunc(than.GetSmallerModules(), func(smaller []byte) bool { return bytes.Equal(smaller, module) })
}

// Inheritance returns the longest beginning of an earlier chain from which c may continue, or the zero value. It ends in
// a state. The chains are ordered from the latest, and each has the module of c or one with less memory.
//
// More memory may prevent a crash, so the relocatable states before one count. If the chunk has crashed with this
// memory too, one of them may be forged, and it starts again.
//
// The referee's confirmations hold only for the module that it has run. A program that reads beyond its own memory can see
// the size, and a checked result must be that of its own module.
func (c Chain) Inheritance(earlier []Chain) (longest Chain) {
	crashed := false
	for _, e := range earlier {
		n := e.Continuable()
		confirmed := e.Confirmed
		switch {
		case bytes.Equal(e.Spec.Module, c.Spec.Module):
			crashed = crashed || e.Crashed()
		case crashed:
			continue
		default:
			n = e.relocatable()
			confirmed = 0
		}
		if n > longest.Len() {
			longest = e
			longest.Segments = slices.Clip(e.Segments[:n])
			longest.Confirmed = min(confirmed, n)
		}
	}
	return longest
}

// relocatable returns the number of segments up to the last relocatable state. All earlier ones are relocatable too,
// although rules before version 8 do not record that.
func (c Chain) relocatable() uint32 {
	n := c.Len()
	for n > 0 && !c.Segments[n-1].Relocatable {
		n--
	}
	return n
}
