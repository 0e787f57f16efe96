package events

import (
	"context"
	"iter"
)

// Tombstoner is an optional interface for deleting a stream permanently.
type Tombstoner interface {
	// Tombstone hides the events of a stream and appends last as its final event, which only
	// ReadAll and Tail yield. Every later append, read, delete and tombstone of the stream MUST
	// fail with ErrDeleted.
	Tombstone(ctx context.Context, stream string, want Expect, last Draft) (Appended, error)
}

// Backward is an optional interface for reading the whole log from its end.
type Backward interface {
	// ReadAllBack yields the events before the given position, newest first, as they were when the read began.
	ReadAllBack(ctx context.Context, before Position, f Filter) iter.Seq2[Record, error]
}

// Ahead is an optional interface for learning the position of an append before it is durable. Any
// later append, by any writer, becomes durable at the same time or later. Work that leads only to
// further appends therefore need not wait for the sync.
type Ahead interface {
	// AppendAhead adds events like Append, but returns as soon as they have been assigned
	// consecutive positions. It then calls synced exactly once, possibly before it returns: with
	// nil when the events are durable, or with an error if their durability is unknown. The
	// callbacks run in order of position and MUST NOT block. Reads do not show the events until
	// they are durable. The caller may reuse the drafts after AppendAhead returns.
	AppendAhead(ctx context.Context, stream string, want Expect, synced func(error), evs ...Draft) (Appended, error)
	// Synced returns when all events that had been assigned a position before the call are durable.
	Synced(ctx context.Context) error
	// StreamSynced is like Synced, but waits only for the events of one stream.
	StreamSynced(ctx context.Context, stream string) error
}
