package kurrent

import (
	"context"
	"errors"

	"github.com/shardy-network/orchestrator/events"
)

// hidesBase reports whether the error of a read of the first record of events.BaseStream means that the log has no base.
// EventStoreDB and older log servers may deny a known user every stream whose name begins with "$". They drop nothing,
// and a server that does shows that record to all its readers.
func hidesBase(err error) bool {
	return errors.Is(err, events.ErrDenied) && !errors.Is(err, errUnauthenticated)
}

// readStreamPage is readPageWithRetry for one stream. A base that the server hides counts as missing.
func (l *Log) readStreamPage(ctx context.Context, q *query) ([]events.Record, bool, error) {
	if q.stream != events.BaseStream {
		return l.readPageWithRetry(ctx, q)
	}
	if l.baseHidden.Load() {
		return nil, false, events.ErrNotFound
	}
	rs, more, err := l.readPageWithRetry(ctx, q)
	if !hidesBase(err) {
		return rs, more, err
	}
	_, _, firstErr := l.readPageWithRetry(ctx, &query{stream: q.stream, limit: 1})
	switch {
	case firstErr == nil: // There is a base, and the user may read only its description.
		return nil, false, err
	case hidesBase(firstErr):
		l.baseHidden.Store(!l.linked && !l.opts.Plain) // A log server may be upgraded while this process runs.
		return nil, false, events.ErrNotFound
	}
	return nil, false, firstErr
}
