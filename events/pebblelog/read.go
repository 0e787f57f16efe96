package pebblelog

import (
	"context"
	"errors"
	"iter"

	"github.com/shardy-network/orchestrator/events"
)

// errStopIteration ends an iteration early. It is never returned to callers of the package.
var errStopIteration = errors.New("iteration stopped")

// readSeq adapts read to an iterator and registers it as a call in progress. read passes each
// result to emit and must stop when emit returns an error.
func readSeq[T any](ctx context.Context, l *Log, read func(emit func(T) error) error) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		if err := l.beginCall(ctx); err != nil {
			yield(none, err)
			return
		}
		defer l.calls.Done()
		err := read(func(v T) error {
			if err := l.stopError(ctx); err != nil {
				return err
			}
			if !yield(v, nil) {
				return errStopIteration
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStopIteration) {
			yield(none, err)
		}
	}
}

// Read yields a stream's events, except those hidden by Delete. It yields ErrNotFound if the stream
// has no visible events and ErrDeleted if it is tombstoned.
func (l *Log) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return readSeq(ctx, l, func(emit func(events.Record) error) error {
		h, err := l.durableHead(stream)
		// A deletion must be durable before a reader observes it.
		if err == nil && h.hiddenChanged && !l.disk.HasFailed() {
			err = l.Synced(ctx)
		}
		switch {
		case err != nil:
			return err
		case h.hidden == tombstoned:
			return events.ErrDeleted
		case !h.exists():
			return events.ErrNotFound
		}
		return l.readSpan(&h, span, emit)
	})
}

// readSpan emits the records of a span. It looks up at most maxRun positions at a time, so a slow
// consumer holds no Pebble iterator.
func (l *Log) readSpan(h *head, span events.Span, emit func(events.Record) error) error {
	low, high := h.hidden, h.next
	if !span.Back {
		low = min(max(low, span.From), high)
	}
	remaining := high - low
	if span.Limit > 0 {
		remaining = min(remaining, uint64(span.Limit))
	}
	for remaining > 0 {
		n, from := min(remaining, maxRun), low
		if span.Back {
			from = high - n
		}
		positions, err := l.positions(h, from, from+n)
		if err != nil {
			return err
		}
		for i := range n {
			if span.Back {
				i = n - 1 - i
			}
			r, err := l.streamRecord(positions[i], h.stream, from+i)
			if err != nil {
				return err
			}
			r.detach()
			if err := emit(r.record(positions[i], h.stream, l.typeNames.intern(r.typ))); err != nil {
				return err
			}
		}
		low, high, remaining = low+n, high-n, remaining-n
	}
	return nil
}

// ReadAll yields the events after the given position that are durable when the iteration starts. It
// includes deleted streams.
func (l *Log) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return readSeq(ctx, l, func(emit func(events.Record) error) (err error) {
		for at, end := uint64(after), l.durable.Load(); at < end && err == nil; {
			at, err = l.readBlock(ctx, at+1, end, &f, emit)
		}
		return err
	})
}

// ReadAllBack yields the events before the given position that are durable when the iteration
// starts, newest first. It includes deleted streams.
func (l *Log) ReadAllBack(ctx context.Context, before events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return readSeq(ctx, l, func(emit func(events.Record) error) (err error) {
		for at := min(uint64(before), l.durable.Load()+1); at > 1 && err == nil; {
			at, err = l.readBlock(ctx, at-1, 1, &f, emit)
		}
		return err
	})
}

// readBlock reads the records from position pos through position to, in either direction, but stops
// at the edge of the block that holds pos. It emits the records that match f and returns the last
// position that it examined.
func (l *Log) readBlock(ctx context.Context, pos, to uint64, f *events.Filter, emit func(events.Record) error) (uint64, error) {
	b, err := l.block(pos, to)
	if err != nil {
		return 0, err
	}
	to = min(max(to, b.first), b.last())
	stream := ""
	for {
		r, err := parseRecord(pos, b.at(pos))
		if err != nil {
			return 0, err
		}
		if string(r.stream) != stream {
			stream = string(r.stream)
		}
		if typ := l.typeNames.intern(r.typ); f.Match(stream, typ) {
			// Copy the record so that a rare match does not keep its whole block in memory.
			if len(f.Streams)+len(f.Types) > 0 {
				r.detach()
			}
			if err := emit(r.record(pos, stream, typ)); err != nil {
				return 0, err
			}
		}
		switch {
		case pos < to:
			pos++
		case pos > to:
			pos--
		default:
			return pos, l.stopError(ctx)
		}
	}
}
