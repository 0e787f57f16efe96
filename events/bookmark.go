package events

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
)

// Bookmark identifies one event without using its position, so it is also valid in a copy of the
// log on another backend. A log that lacks a bookmarked event is a different log, or an older copy.
// The zero Bookmark is the start of every log.
type Bookmark struct {
	Stream string
	Rev    uint64
	ID     ID
	// Checksum is the CRC-32 of the event's metadata. The ID alone is not enough, because IDs are
	// derived from commands and can recur in another log.
	Checksum uint32
}

// Bookmark returns the bookmark that the draft has once it is appended to a stream at a revision.
func (d *Draft) Bookmark(stream string, rev uint64) Bookmark {
	return Bookmark{Stream: stream, Rev: rev, ID: d.ID, Checksum: crc32.ChecksumIEEE(d.Meta)}
}

// String returns the stream and revision of the event.
func (b Bookmark) String() string { return fmt.Sprintf("%q revision %d", b.Stream, b.Rev) }

// In reports whether a log has the bookmarked event. The argument read is that log's Read method.
func (b Bookmark) In(ctx context.Context, read func(context.Context, string, Span) iter.Seq2[Record, error]) (bool, error) {
	if b == (Bookmark{}) {
		return true, nil
	}
	for r, err := range read(ctx, b.Stream, Span{From: b.Rev, Limit: 1}) {
		if errors.Is(err, ErrNotFound) || errors.Is(err, ErrDeleted) {
			return false, nil
		}
		return err == nil && r.Bookmark(r.Stream, r.Rev) == b, err
	}
	return false, nil
}
