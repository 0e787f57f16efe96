package kurrent

import (
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
)

// linkMessages encodes an append as messages of the log link. Most appends need only one.
func linkMessages(n uint64, timeout time.Duration, parts []events.Batch) (all [][]byte) {
	const overhead = 48 // bytes per event in a message
	a := linkwire.Append{Number: n, PatienceMs: uint32(min(timeout.Milliseconds(), 1<<31)), Parts: make([]linkwire.Part, 0, 2)}
	size := 0
	for _, batch := range parts {
		p, first := linkwire.Part{Stream: batch.Stream, Expected: batch.Want.Number()}, 0
		for i := range batch.Events {
			d := &batch.Events[i]
			more := overhead + len(d.Type) + len(d.Data) + len(d.Meta)
			if size > 0 && size+more > messageBytes {
				p.Events = batch.Events[first:i]
				a.Parts, a.More = append(a.Parts, p), true
				all = append(all, a.AppendTo(nil))
				a, p, first, size = linkwire.Append{Number: n}, linkwire.Part{}, i, 0
			}
			size += more
		}
		p.Events = batch.Events[first:]
		a.Parts = append(a.Parts, p)
	}
	return append(all, a.AppendTo(nil))
}
