package logread

import (
	"context"
	"iter"
	"slices"

	"github.com/shardy-network/orchestrator/events"
)

// MaxStreams is the largest number of streams that one call of a log's ReadStreams method must accept.
const MaxStreams = 8192

// A streamsReader is a log that reads many short streams faster together than one by one.
type streamsReader interface {
	// ReadStreams has the contract of [Streams], but for at most MaxStreams.
	ReadStreams(ctx context.Context, streams []string) iter.Seq2[events.Record, error]
}

// Streams yields all records of some streams, whose names must be distinct. Those of each stream are in order, but the
// streams may be interleaved. A stream that does not exist or was permanently deleted is empty. If a drop overtakes the
// read, it may fail with [events.ErrDropped]. Sorted names are found fastest, because an index has them in that order.
func Streams(ctx context.Context, log StreamReader, names []string) iter.Seq2[events.Record, error] {
	size := 1
	read := func(ctx context.Context, one []string) iter.Seq2[events.Record, error] {
		return Deletable(log, one[0]).Records(ctx, events.Span{})
	}
	if together, ok := log.(streamsReader); ok {
		size = MaxStreams
		read = together.ReadStreams
	}
	return func(yield func(events.Record, error) bool) {
		for part := range slices.Chunk(names, size) {
			for r, err := range read(ctx, part) {
				if !yield(r, err) || err != nil {
					return
				}
			}
		}
	}
}
