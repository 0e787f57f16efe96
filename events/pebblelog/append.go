package pebblelog

import (
	"context"
	"errors"

	"github.com/shardy-network/orchestrator/events"
)

// Append adds events to one stream and returns once they are synced to disk.
func (l *Log) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	if err := events.CheckAppend(stream, evs); err != nil {
		return events.Appended{}, err
	}
	parts := []part{{Batch: events.Batch{Stream: stream, Want: want, Events: evs}}}
	if err := l.runWrite(ctx, parts, func() error { return l.sequenceParts(parts) }); err != nil {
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
	if err := l.runWrite(ctx, parts, func() error { return l.sequenceParts(parts) }); err != nil {
		return nil, err
	}
	return results(parts), nil
}

// TryAppendAll is like AppendAll, but returns as soon as the events have positions. They are durable
// when a later call of Synced succeeds. It writes nothing and reports false if AppendAll would fail,
// if it repeats an append that is not durable yet, or if one of the streams was ever deleted.
func (l *Log) TryAppendAll(ctx context.Context, batches ...events.Batch) ([]events.Appended, bool) {
	if events.CheckParts(batches) != nil {
		return nil, false
	}
	parts := partsOf(batches)
	if l.lockWithHeads(ctx, parts) != nil {
		return nil, false
	}
	defer l.unlockAndWake()
	for i := range parts {
		if h, err := l.head(parts[i].Stream); err != nil || h.hidden > 0 {
			return nil, false
		}
	}
	if l.sequenceParts(parts) != nil {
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
func (l *Log) AppendAhead(ctx context.Context, stream string, want events.Expect, synced func(error), evs ...events.Draft) (events.Appended, error) {
	if err := events.CheckAppend(stream, evs); err != nil {
		return events.Appended{}, err
	}
	parts := []part{{Batch: events.Batch{Stream: stream, Want: want, Events: evs}}}
	if err := l.lockWithHeads(ctx, parts); err != nil {
		return events.Appended{}, err
	}
	if l.sequenceParts(parts) == nil && !parts[0].repeated {
		l.seq.open.callbacks = append(l.seq.open.callbacks, synced)
		l.unlockAndWake()
		return parts[0].got, nil
	}
	l.unlockAndWake()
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
	return l.runWrite(ctx, []part{{Batch: events.Batch{Stream: stream}}}, func() error {
		h, err := l.checkedHead(stream, want)
		if err != nil {
			return err
		}
		if !h.exists() {
			return events.ErrNotFound
		}
		l.hideRevisions(h, h.next)
		return nil
	})
}

// Tombstone appends a last record to a stream and deletes the stream permanently.
func (l *Log) Tombstone(ctx context.Context, stream string, want events.Expect, last events.Draft) (got events.Appended, err error) {
	evs := []events.Draft{last}
	if err := events.CheckAppend(stream, evs); err != nil {
		return got, err
	}
	err = l.runWrite(ctx, []part{{Batch: events.Batch{Stream: stream}}}, func() error {
		h, err := l.checkedHead(stream, want)
		if err == nil {
			got = l.addRecords(h, evs)
			l.hideRevisions(h, tombstoned)
		}
		return err
	})
	return got, err
}

// runWrite calls apply with the sequencer locked, and returns its result once the open group, the
// writes that the next sync covers, is durable. It also waits if apply returns an error, because a
// conflict may depend on events that are not yet durable. parts names the streams whose heads apply
// needs. If apply returns errNotDurable, it is called again after the sync.
func (l *Log) runWrite(ctx context.Context, parts []part, apply func() error) error {
	for {
		if err := l.lockWithHeads(ctx, parts); err != nil {
			return err
		}
		result, o := apply(), l.seq.open.ensureOutcome()
		l.unlockAndWake()
		if err := l.await(ctx, o); err != nil {
			return err
		}
		if !errors.Is(result, errNotDurable) {
			return result
		}
	}
}

// Synced waits until all writes that were accepted before the call are durable.
func (l *Log) Synced(ctx context.Context) error {
	seq := &l.seq
	seq.mu.Lock()
	g := seq.open
	if g.calls == 0 {
		g = seq.inFlight
	}
	if g == nil {
		defer seq.mu.Unlock()
		if seq.last != seq.tip.last {
			return l.unavailable()
		}
		return nil
	}
	o := g.ensureOutcome()
	seq.mu.Unlock()
	return l.await(ctx, o)
}

// StreamSynced waits until all events that were appended to the stream before the call are durable.
func (l *Log) StreamSynced(ctx context.Context, stream string) error {
	l.seq.mu.Lock()
	h, _ := l.seq.memoryHead(stream)
	l.seq.mu.Unlock()
	if n := len(h.recent); n == 0 || h.recent[n-1] <= l.durable.Load() {
		return nil
	}
	return l.Synced(ctx)
}

func (l *Log) await(ctx context.Context, o *outcome) (err error) {
	select {
	case <-o.done:
	case <-ctx.Done():
		err = ctx.Err()
	case <-l.disk.Failed(): // The committer may be stuck in a write.
		err = l.unavailable()
	}
	select {
	case <-o.done:
		return o.err
	default:
		return err
	}
}
