package kurrent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
	"github.com/shardy-network/orchestrator/events/logread"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// These limits bound the records that Log.ReadStreams holds in memory.
const (
	streamsAhead = 64
	eventsAhead  = 32 // of each stream
)

// ReadStreams yields the events of several streams. One that does not exist or was permanently deleted is empty. Short
// streams are read concurrently.
func (l *Log) ReadStreams(ctx context.Context, streams []string) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for part := range slices.Chunk(streams, streamsAhead) {
			beginnings, err := l.readBeginnings(ctx, part)
			if err != nil {
				yield(events.Record{}, err)
				return
			}
			for _, b := range beginnings {
				if !l.yieldStream(ctx, b, yield) {
					return
				}
			}
		}
	}
}

// A beginning has the first events of a stream, at most eventsAhead.
type beginning struct {
	stream  string
	records []events.Record
}

func (l *Log) readBeginnings(ctx context.Context, streams []string) ([]*beginning, error) {
	all := make([]*beginning, len(streams))
	for i, stream := range streams {
		all[i] = &beginning{stream: stream}
	}
	return all, concurrently(ctx, all, func(ctx context.Context, b *beginning) error {
		for r, err := range logread.Deletable(l, b.stream).Records(ctx, events.Span{Limit: eventsAhead}) {
			if err != nil {
				return err
			}
			b.records = append(b.records, r)
		}
		return nil
	})
}

// yieldStream yields all events of a stream. A long one is read again from its start, so that a drop is noticed.
func (l *Log) yieldStream(ctx context.Context, b *beginning, yield func(events.Record, error) bool) bool {
	if len(b.records) < eventsAhead {
		return l.yieldAll(ctx, b.records, yield)
	}
	for r, err := range logread.Deletable(l, b.stream).Records(ctx, events.Span{}) {
		if !yield(r, err) || err != nil {
			return false
		}
	}
	return true
}

// ReadStreams reads some streams in one call; see logread.Streams. It requires a server and a role that can drop history.
// The streams may be long, so CallTimeout does not apply.
func (l linkedLog) ReadStreams(ctx context.Context, streams []string) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		if err := l.beginCall(ctx); err != nil {
			yield(events.Record{}, err)
			return
		}
		defer l.calls.Done()
		c, cancel := l.untilClosed(ctx)
		defer cancel()
		err := l.callReadStreams(c, streams, func(page []events.Record) bool { return l.yieldAll(ctx, page, yield) })
		if err != nil {
			yield(events.Record{}, l.callerError(ctx, err))
		}
	}
}

// callReadStreams passes the records of each message to each, until that returns false.
func (l linkedLog) callReadStreams(ctx context.Context, streams []string, each func([]events.Record) bool) error {
	connecting, cancel := l.callContext(ctx)
	defer cancel()
	cc, err := l.reads.conn(connecting)
	if err != nil {
		return err
	}
	var trailer metadata.MD
	call, err := cc.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, streamsMethod, withLinkCodec(), grpc.Trailer(&trailer))
	if err != nil {
		return translateError(err, nil, "")
	}
	_ = call.SendMsg(&esdbv1.ReadStreamsRequest{Streams: streams}) // RecvMsg returns the cause of a failure.
	_ = call.CloseSend()                                           // It never fails.
	for {
		var b []byte
		err := call.RecvMsg(&b)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return translateError(err, trailer, "")
		}
		page, err := linkwire.ParseRecords(nil, b)
		if err != nil {
			return fmt.Errorf("%w: %w", events.ErrCorrupt, err)
		}
		if !each(page) {
			return nil
		}
	}
}
