package kurrent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// ReadStreams reads some streams in one call; see logread.Streams. It requires a server and a role that can drop history.
// The streams may be long, so CallTimeout does not apply.
func (l linkedLog) ReadStreams(ctx context.Context, streams []string) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		if err := l.beginCall(ctx); err != nil {
			yield(events.Record{}, err)
			return
		}
		defer l.calls.Done()
		c, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(l.lifetime, cancel)()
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
