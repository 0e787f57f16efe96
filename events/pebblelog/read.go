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
		if err := l.life.beginCall(ctx); err != nil {
			yield(none, err)
			return
		}
		defer l.life.endCall()
		err := read(func(v T) error {
			if err := l.life.stopError(ctx); err != nil {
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
// has no visible events and ErrDeleted if it is tombstoned. If a drop removes the next event during the
// iteration, it yields ErrDropped.
func (l *Log) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return readSeq(ctx, l, func(emit func(events.Record) error) error {
		emitted := false
		noteAndEmit := func(r events.Record) error {
			emitted = true
			return emit(r)
		}
		for {
			version := l.index.version.Load()
			err := l.readStream(ctx, stream, span, noteAndEmit)
			if !errors.Is(err, events.ErrCorrupt) || l.index.version.Load() == version {
				return err
			}
			if emitted {
				return events.ErrDropped
			}
		}
	})
}

// readStream is one attempt of Read. It fails with ErrCorrupt if a drop cuts the stream meanwhile.
func (l *Log) readStream(ctx context.Context, stream string, span events.Span, emit func(events.Record) error) error {
	if err := l.seq.awaitStream(ctx, stream); err != nil {
		return err
	}
	if stream == events.BaseStream {
		return l.index.readBase(span, emit)
	}
	h, err := l.visibleHead(ctx, stream)
	switch {
	case err != nil:
		return err
	case h.hidden == tombstoned:
		return events.ErrDeleted
	case !h.exists():
		return events.ErrNotFound
	}
	return l.records.readSpan(&h, span, emit)
}

// visibleHead returns the head that readers see.
func (l *Log) visibleHead(ctx context.Context, stream string) (head, error) {
	h, err := l.seq.durableHead(stream)
	// The head may show a deletion that is not yet durable. A crash would undo it, so the
	// reader waits for the sync. A failed log never syncs again, and must stay readable.
	if err == nil && h.hiddenChanged && !l.life.disk.HasFailed() {
		err = l.Synced(ctx)
	}
	return h, err
}

// ReadAll yields the events after the given position that are durable when the iteration starts. It
// includes deleted streams.
func (l *Log) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return readSeq(ctx, l, func(emit func(events.Record) error) (err error) {
		for at, end := uint64(after), l.seq.durable.Load(); at < end && err == nil; {
			at, err = l.records.readForward(ctx, at+1, end, &f, emit)
		}
		return err
	})
}

// ReadAllBack yields the events before the given position that are durable when the iteration
// starts, newest first. It includes deleted streams.
func (l *Log) ReadAllBack(
	ctx context.Context, before events.Position, f events.Filter,
) iter.Seq2[events.Record, error] {
	return readSeq(ctx, l, func(emit func(events.Record) error) (err error) {
		for at := min(uint64(before), l.seq.durable.Load()+1); at > 1 && err == nil; {
			at, err = l.records.readBackward(ctx, at-1, &f, emit)
		}
		return err
	})
}
