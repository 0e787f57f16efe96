package pebblelog

import (
	"context"
	"errors"
	"iter"

	"github.com/shardy-network/orchestrator/events"
)

// errLeft ends a read whose reader wants no more.
var errStopIteration = errors.New("the reader has left")

// reading makes a sequence of a read, which is a call in flight and hands what it finds to emit until that fails.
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

// Read yields a stream's events. Hidden ones are left out; a wholly hidden stream is not found.
func (l *Log) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return readSeq(ctx, l, func(emit func(events.Record) error) error {
		h, err := l.durableHead(stream)
		if err == nil && h.hiddenChanged && !l.disk.hasFailed() { // nobody learns of a deletion before it is durable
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

// readSpan takes positions a run at a time, so that a slow reader holds nothing of the engine while it works.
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

// ReadAll yields the events after a position that are durable when it begins. It shows deleted streams too.
func (l *Log) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return readSeq(ctx, l, func(emit func(events.Record) error) (err error) {
		for at, end := uint64(after), l.durable.Load(); at < end && err == nil; {
			at, err = l.readBlock(ctx, at+1, end, &f, emit)
		}
		return err
	})
}

// ReadAllBack yields the events before a position that are durable when it begins, newest first. It shows deleted
// streams too.
func (l *Log) ReadAllBack(ctx context.Context, before events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return readSeq(ctx, l, func(emit func(events.Record) error) (err error) {
		for at := min(uint64(before), l.durable.Load()+1); at > 1 && err == nil; {
			at, err = l.readBlock(ctx, at-1, 1, &f, emit)
		}
		return err
	})
}

// readBlock goes from one position towards another as far as one block reaches, emits the records that pass the filter, and
// returns the last position that it looked at.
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
			if len(f.Streams)+len(f.Types) > 0 { // a rare record must not keep its whole block in memory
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
