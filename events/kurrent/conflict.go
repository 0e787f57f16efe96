package kurrent

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// awaitReadable waits until a read shows the revision that a conflict names. The writer of an EventStoreDB node knows
// a revision earlier than its readers do. A read in between would miss the events that caused the conflict, and they
// may be those of an earlier attempt of the same append. If ctx ends first, the outcome is therefore unknown.
func (l *Log) awaitReadable(ctx context.Context, c *events.Conflict) error {
	rev, exists := c.Got.Rev()
	if !exists || l.linked { // Shardy's log server reports a conflict only when its cause can be read.
		return nil
	}
	for pause := time.Millisecond; ; pause = min(2*pause, retryPause) {
		last, err := l.lastEvent(ctx, c.Stream)
		if err != nil || last != nil && last.Rev >= rev {
			return err
		}
		if last == nil {
			if hidden, err := l.isHidden(ctx, c.Stream, rev); hidden || err != nil {
				return err
			}
		}
		if ctxtime.Sleep(ctx, pause) != nil {
			return unavailable("the server reports revision %d of the stream %q, but cannot read it yet", rev, c.Stream)
		}
	}
}

// isHidden reports whether the metadata of a stream may keep its last revision from ever being read. A soft delete
// sets $tb.
func (l *Log) isHidden(ctx context.Context, stream string, rev uint64) (bool, error) {
	metadata, err := l.lastEvent(ctx, "$$"+stream)
	if metadata == nil {
		return false, err
	}
	var limits struct {
		Before uint64 `json:"$tb"`
		MaxAge uint64 `json:"$maxAge"`
	}
	_ = json.Unmarshal(metadata.Data, &limits) // Servers treat malformed metadata as empty.
	return limits.Before > rev || limits.MaxAge > 0, nil
}

// lastEvent returns nil if the stream has no event that can be read.
func (l *Log) lastEvent(ctx context.Context, stream string) (*events.Record, error) {
	last, _, err := l.readPage(ctx, &query{stream: stream, back: true, fromEnd: true, limit: 1})
	if errors.Is(err, events.ErrNotFound) {
		return nil, nil
	}
	if err != nil || len(last) == 0 {
		return nil, err
	}
	return &last[0], nil
}

// readConflict reads the current state of a stream and returns the conflict for an expectation that
// is known to have failed.
func (l *Log) readConflict(ctx context.Context, stream string, want events.Expect) error {
	c := &events.Conflict{Stream: stream, Want: want, Got: events.Absent}
	last, err := l.lastEvent(ctx, stream)
	if err != nil {
		return err
	}
	if last != nil {
		c.Got = events.At(last.Rev)
	}
	if c.Got == want { // The events that made the expectation fail may be the caller's own.
		return unavailable("the server reports a conflict in the stream %q, but cannot read its cause yet", stream)
	}
	return c
}

// findEarlierAppend checks whether the events are already in the stream at the revisions that their
// expectation implies, and if so returns their location.
func (l *Log) findEarlierAppend(
	ctx context.Context, c *events.Conflict, evs []events.Draft,
) (events.Appended, bool, error) {
	q := &query{stream: c.Stream, limit: len(evs)}
	last, exists := c.Got.Rev()
	rev, at := c.Want.Rev()
	if !exists || at && rev >= last || !at && c.Want != events.Absent {
		return events.Appended{}, false, nil
	}
	if at {
		q.rev = rev + 1
	}
	found := 0
	var first events.Appended
	for found < len(evs) {
		rs, more, err := l.readPage(ctx, q)
		if errors.Is(err, events.ErrNotFound) {
			return events.Appended{}, false, nil
		}
		if err != nil {
			return events.Appended{}, false, err
		}
		for i := range rs {
			if found == len(evs) || rs[i].ID != evs[found].ID {
				return events.Appended{}, false, nil
			}
			found++
			first = events.Appended{Rev: rs[i].Rev, Pos: rs[i].Pos}
		}
		if found < len(evs) && (!more || len(rs) == 0) {
			return events.Appended{}, false, nil
		}
		q.rev, q.limit = first.Rev+1, len(evs)-found
	}
	return first, true, nil
}
