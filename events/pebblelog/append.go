package pebblelog

import (
	"context"

	"github.com/shardy-network/orchestrator/events"
)

// Append adds events to one stream and returns once they are synced to disk.
func (l *Log) Append(
	ctx context.Context, stream string, want events.Expect, evs ...events.Draft,
) (events.Appended, error) {
	if err := events.CheckAppend(stream, evs); err != nil {
		return events.Appended{}, err
	}
	parts := []part{{Batch: events.Batch{Stream: stream, Want: want, Events: evs}}}
	if err := l.seq.runWrite(ctx, parts, func() error { return l.seq.sequenceParts(parts) }); err != nil {
		return events.Appended{}, err
	}
	return parts[0].got, nil
}

// AppendAll atomically adds events to several streams. A batch without events only checks its
// expectation, and its result is the zero Appended.
func (l *Log) AppendAll(ctx context.Context, batches ...events.Batch) ([]events.Appended, error) {
	if err := events.CheckParts(batches); err != nil {
		return nil, err
	}
	parts := partsOf(batches)
	if err := l.seq.runWrite(ctx, parts, func() error { return l.seq.sequenceParts(parts) }); err != nil {
		return nil, err
	}
	return results(parts), nil
}

// TryAppendAll is like AppendAll, but returns as soon as the events have positions. They are durable
// when a later call of Synced succeeds. It writes nothing and reports false if AppendAll would fail,
// if it repeats an append that is not durable yet, or if one of the streams is deleted.
func (l *Log) TryAppendAll(ctx context.Context, batches ...events.Batch) ([]events.Appended, bool) {
	if events.CheckParts(batches) != nil {
		return nil, false
	}
	parts := partsOf(batches)
	if l.seq.lockWithHeads(ctx, parts) != nil {
		return nil, false
	}
	defer l.seq.unlockAndWake()
	// The log server gives expectations another meaning for a deleted stream, so such an append is
	// left to the caller's slower path. A stream that only lacks its beginning has the usual meaning.
	for i := range parts {
		if h, err := l.seq.head(parts[i].Stream); err != nil || h.hidden > 0 && !h.exists() {
			return nil, false
		}
	}
	if l.seq.sequenceParts(parts) != nil {
		return nil, false
	}
	return results(parts), true
}

func partsOf(batches []events.Batch) []part {
	parts := make([]part, len(batches))
	for i := range batches {
		parts[i].Batch = batches[i]
	}
	return parts
}

func results(parts []part) []events.Appended {
	got := make([]events.Appended, len(parts))
	for i := range parts {
		got[i] = parts[i].got
	}
	return got
}

// AppendAhead adds events to one stream like Append, but returns as soon as they have positions,
// before they are synced. If it returns no error, synced is called exactly once with the outcome of
// the sync.
func (l *Log) AppendAhead(
	ctx context.Context, stream string, want events.Expect, synced func(error), evs ...events.Draft,
) (events.Appended, error) {
	if err := events.CheckAppend(stream, evs); err != nil {
		return events.Appended{}, err
	}
	parts := []part{{Batch: events.Batch{Stream: stream, Want: want, Events: evs}}}
	if err := l.seq.lockWithHeads(ctx, parts); err != nil {
		return events.Appended{}, err
	}
	if l.seq.sequenceParts(parts) == nil && !parts[0].repeated {
		l.seq.onSync(synced)
		l.seq.unlockAndWake()
		return parts[0].got, nil
	}
	l.seq.unlockAndWake()
	// A conflict or a repeated append takes the synchronous path, because its result may depend on
	// events that are not yet durable.
	got, err := l.Append(ctx, stream, want, evs...)
	if err == nil {
		synced(nil)
	}
	return got, err
}

// Delete hides a stream's events from Read. The events remain in the log, and ReadAll and Tail
// still return them.
func (l *Log) Delete(ctx context.Context, stream string, want events.Expect) error {
	if err := events.CheckStream(stream); err != nil {
		return err
	}
	return l.seq.runWrite(ctx, []part{{Batch: events.Batch{Stream: stream}}}, func() error {
		h, err := l.seq.checkedHead(stream, want)
		if err != nil {
			return err
		}
		if !h.exists() {
			return events.ErrNotFound
		}
		l.seq.hideRevisions(h, h.next)
		return nil
	})
}

// Tombstone appends a last record to a stream and deletes the stream permanently.
func (l *Log) Tombstone(
	ctx context.Context, stream string, want events.Expect, last events.Draft,
) (got events.Appended, err error) {
	evs := []events.Draft{last}
	if err := events.CheckAppend(stream, evs); err != nil {
		return got, err
	}
	err = l.seq.runWrite(ctx, []part{{Batch: events.Batch{Stream: stream}}}, func() error {
		h, err := l.seq.checkedHead(stream, want)
		if err == nil {
			got = l.seq.addRecords(h, evs)
			l.seq.hideRevisions(h, tombstoned)
		}
		return err
	})
	return got, err
}

// Synced waits until all writes that were accepted before the call are durable.
func (l *Log) Synced(ctx context.Context) error { return l.seq.awaitSync(ctx) }

// StreamSynced waits until all events that were appended to the stream before the call are durable.
func (l *Log) StreamSynced(ctx context.Context, stream string) error {
	if l.seq.isStreamDurable(stream) {
		return nil
	}
	return l.Synced(ctx)
}
