package eventstest

import (
	"context"
	"fmt"
	"iter"
	"math"

	"github.com/shardy-network/orchestrator/events"
)

// RecordSize is the distance between two positions of an [Offsets].
const RecordSize = 300

// Offsets is a read-only view of a log with consecutive positions, in which the positions are byte offsets
// as on EventStoreDB. A read from an offset inside a record fails with ErrInvalid.
type Offsets struct{ Log events.Log }

// Read yields the events of a stream.
func (o Offsets) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return atOffsets(0, func(events.Position) iter.Seq2[events.Record, error] { return o.Log.Read(ctx, stream, span) }, spreadRecord)
}

// ReadAll yields the events after an offset.
func (o Offsets) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return atOffsets(after, func(p events.Position) iter.Seq2[events.Record, error] { return o.Log.ReadAll(ctx, p, f) }, spreadRecord)
}

// ReadAllBack yields the events before an offset. The wrapped log must implement events.Backward.
func (o Offsets) ReadAllBack(ctx context.Context, before events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return atOffsets(before, func(p events.Position) iter.Seq2[events.Record, error] {
		return o.Log.(events.Backward).ReadAllBack(ctx, p, f)
	}, spreadRecord)
}

// Tail follows the log after an offset.
func (o Offsets) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return atOffsets(after, func(p events.Position) iter.Seq2[events.Tick, error] { return o.Log.Tail(ctx, p, f) }, func(t *events.Tick) {
		if t.Pos *= RecordSize; t.Event != nil {
			spreadRecord(t.Event)
		}
	})
}

// Head returns the offset of the last event.
func (o Offsets) Head(ctx context.Context) (events.Position, error) {
	head, err := o.Log.Head(ctx)
	return head * RecordSize, err
}

func spreadRecord(r *events.Record) { r.Pos *= RecordSize }

func atOffsets[T any](from events.Position, read func(events.Position) iter.Seq2[T, error], spread func(*T)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		if from%RecordSize != 0 && from != math.MaxUint64 {
			var none T
			yield(none, fmt.Errorf("%w: position %d is inside a record", events.ErrInvalid, from))
			return
		}
		for v, err := range read(from / RecordSize) {
			if spread(&v); !yield(v, err) {
				return
			}
		}
	}
}
