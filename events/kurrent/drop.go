package kurrent

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
	"github.com/shardy-network/orchestrator/events/logread"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// Drop implements events.Dropper. The server may take long to free the space, so CallTimeout does not apply.
func (l linkedLog) Drop(ctx context.Context, d events.Drop) error {
	if err := d.Check(); err != nil {
		return err
	}
	messages, err := linkwire.EncodeDrop(&d)
	if err != nil {
		return err
	}
	if err := l.beginCall(ctx); err != nil {
		return err
	}
	defer l.calls.Done()
	c, cancel := l.untilClosed(ctx)
	defer cancel()
	return l.callerError(ctx, l.callDrop(c, messages))
}

func (l linkedLog) callDrop(ctx context.Context, messages []*esdbv1.DropRequest) error {
	connecting, cancel := l.callContext(ctx)
	defer cancel()
	cc, err := l.reads.conn(connecting) // Appends would have to wait for the messages on the other connection.
	if err != nil {
		return err
	}
	call, err := cc.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, dropMethod)
	if err != nil {
		return translateError(err, nil, "")
	}
	for _, m := range messages {
		if call.SendMsg(m) != nil {
			break // RecvMsg returns the cause.
		}
	}
	_ = call.CloseSend() // It never fails.
	err = call.RecvMsg(new(esdbv1.Empty))
	return translateError(err, call.Trailer(), "")
}

// CheckDrop returns an error that matches events.ErrUnsupported if the server cannot drop history.
func (l linkedLog) CheckDrop(ctx context.Context) error {
	if err := l.beginCall(ctx); err != nil {
		return err
	}
	defer l.calls.Done()
	c, cancel := l.callContext(ctx)
	defer cancel()
	cc, err := l.reads.conn(c)
	if err != nil {
		return l.callerError(ctx, err)
	}
	_, offered, err := linkFeatures(c, cc.ClientConn, "drop")
	if err == nil && !offered {
		return fmt.Errorf("%w: the log server is too old to drop history; upgrade it", events.ErrUnsupported)
	}
	return l.callerError(ctx, err)
}

// serverMayDrop reports whether the server may be one that drops history itself.
func (l *Log) serverMayDrop() bool { return l.linked || l.opts.Plain }

// mayDrop reports whether history may have been dropped. Other logs are spared the checks for that.
func (l *Log) mayDrop() bool { return l.serverMayDrop() || l.journal.latest.Load().state.Number > 0 }

// readNextPage is readStreamPage for a read that has yielded the record previous, or none if that is nil.
func (l *Log) readNextPage(ctx context.Context, q *query, previous *events.Record) ([]events.Record, bool, error) {
	rs, more, err := l.readStreamPage(ctx, q)
	// As long as nothing was yielded, the read can start again. Each repetition takes another drop.
	for previous == nil && errors.Is(err, events.ErrDropped) {
		rs, more, err = l.readStreamPage(ctx, q)
	}
	failed := len(rs) == 0 && err != nil && !errors.Is(err, events.ErrNotFound)
	if previous == nil || failed || !l.mayDrop() {
		return rs, more, err
	}
	if err := logread.CheckKept(ctx, l, previous); err != nil {
		return nil, false, err
	}
	return rs, more, err
}

// horizon returns the position of the horizon of a server that drops history itself, or 0. It also brings the cached
// state of the journal up to date.
func (l *Log) horizon(ctx context.Context) (events.Position, error) {
	if _, err := l.currentDrops(ctx); err != nil || !l.serverMayDrop() {
		return 0, err
	}
	base, err := logread.Horizon(ctx, l)
	return events.Position(base.GetPosition()), err
}

// hidesBase reports whether the error of a read of the first record of events.BaseStream means that the log has no base.
// EventStoreDB and older log servers may deny a known user every stream whose name begins with "$". They drop nothing,
// and a server that does shows that record to all its readers.
func hidesBase(err error) bool {
	return errors.Is(err, events.ErrDenied) && !errors.Is(err, errUnauthenticated)
}

// readStreamPage reads a page of one stream.
func (l *Log) readStreamPage(ctx context.Context, q *query) ([]events.Record, bool, error) {
	return l.readOverlaid(ctx, q, l.overlayStreamPage)
}

// readServerBase reads a page of the server's own events.BaseStream. A base that the server hides counts as missing.
func (l *Log) readServerBase(ctx context.Context, q *query) ([]events.Record, bool, error) {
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
		l.baseHidden.Store(!l.serverMayDrop()) // A log server may be upgraded while this process runs.
		return nil, false, events.ErrNotFound
	}
	return nil, false, firstErr
}
