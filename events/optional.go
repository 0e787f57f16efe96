package events

import (
	"context"
	"iter"
)

// Tombstoner is the optional power to end a stream for good.
type Tombstoner interface {
	// Tombstone hides a stream's events, appends the draft as its last and MUST refuse every later append, read,
	// delete and tombstone of the stream with ErrDeleted. The draft is seen by ReadAll and Tail alone.
	Tombstone(ctx context.Context, stream string, want Expect, last Draft) (Appended, error)
}

// Backward is the optional power to read the whole log from its end.
type Backward interface {
	// ReadAllBack yields the events before the given position, newest first, as they were when the read began.
	ReadAllBack(ctx context.Context, before Position, f Filter) iter.Seq2[Record, error]
}

// Ahead is the optional power to tell where an append lies before it is durable. Whatever is appended afterwards, by anybody,
// becomes durable with it or later: what only leads to more appends need not wait.
type Ahead interface {
	// AppendAhead adds events like Append and returns when they have their place, at consecutive positions. It then calls
	// synced once, maybe before it returns: with nil when the events are durable, or with why that is unknown. These calls
	// come in the order of positions, and MUST NOT block. Reads do not show the events earlier.
	// The drafts are the caller's again when it returns.
	AppendAhead(ctx context.Context, stream string, want Expect, synced func(error), evs ...Draft) (Appended, error)
	// Synced returns when everything is durable that had its place before the call.
	Synced(ctx context.Context) error
	// StreamSynced does the same for the events of one stream.
	StreamSynced(ctx context.Context, stream string) error
}
