package pebblelog

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shardy-network/orchestrator/events"
)

// A located is the place of one record of a stream.
type located struct {
	pos, rev uint64
	stream   string
}

// ReadStreams yields the events of some streams in order of position; see logread.Streams. It reads each block once.
func (l *Log) ReadStreams(ctx context.Context, streams []string) iter.Seq2[events.Record, error] {
	return readSeq(ctx, l, func(emit func(events.Record) error) error {
		version := l.index.version.Load()
		err := l.readStreams(ctx, streams, emit)
		if errors.Is(err, events.ErrCorrupt) && l.index.version.Load() != version {
			return events.ErrDropped
		}
		return err
	})
}

func (l *Log) readStreams(ctx context.Context, streams []string, emit func(events.Record) error) (err error) {
	var all []located
	for _, stream := range streams {
		all, err = l.locate(ctx, all, stream)
		if err != nil {
			return err
		}
	}
	slices.SortFunc(all, func(a, b located) int { return cmp.Compare(a.pos, b.pos) })
	for _, at := range all {
		r, err := l.records.streamRecord(at.pos, at.stream, at.rev)
		if err != nil {
			return err
		}
		r.detach()
		if err := emit(r.record(at.pos, at.stream, l.records.typeNames.intern(r.typ))); err != nil {
			return err
		}
	}
	return nil
}

// locate appends the places of a stream's visible records to all.
func (l *Log) locate(ctx context.Context, all []located, stream string) ([]located, error) {
	if err := l.seq.awaitStream(ctx, stream); err != nil {
		return nil, err
	}
	l.seq.mu.Lock()
	inMemory := l.seq.inMemory(stream)
	l.seq.mu.Unlock()
	if !inMemory {
		return l.index.locate(all, stream)
	}
	h, err := l.visibleHead(ctx, stream)
	if err != nil || !h.exists() {
		return all, err
	}
	positions, err := l.index.positions(&h, h.hidden, h.next)
	return appendLocated(all, stream, h.hidden, positions), err
}

// locate is Log.locate for a stream that Pebble describes completely. It needs a single seek.
func (x *diskIndex) locate(all []located, stream string) ([]located, error) {
	start := len(all)
	var hidden uint64
	err := x.streamEntries(stream, func(it *pebble.Iterator) error {
		for more := it.First(); more; more = it.Next() {
			e, err := parseStreamEntry(it.Key(), it.Value())
			if err != nil {
				return err
			}
			hidden = max(hidden, e.hidden)
			all = appendLocated(all, stream, e.rev, e.positions)
		}
		return nil
	})
	visible := slices.DeleteFunc(all[start:], func(at located) bool { return at.rev < hidden })
	return all[:start+len(visible)], err
}

func appendLocated(all []located, stream string, rev uint64, positions []uint64) []located {
	for i, pos := range positions {
		all = append(all, located{pos: pos, rev: rev + uint64(i), stream: stream})
	}
	return all
}
