package kurrent

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
)

// batchStream is one long-lived BatchAppend call that carries all appends of a Log that does not
// use Shardy's own append service (see logLink). Compared with one gRPC call per append, it takes a
// third of the work, and it uses a single HTTP/2 stream however many goroutines append. If it
// breaks, its pending appends fail and the next append opens a new one.
type batchStream struct {
	cc     *grpc.ClientConn
	call   streams.Streams_BatchAppendClient
	ctx    context.Context // the context of the call; cancelled when the stream ends
	cancel context.CancelFunc
	queue  chan [][]byte // complete appends, for the only goroutine that may send
	pendingCalls[*batchAppend]
}

// batchAppend is an append in flight on a batchStream.
type batchAppend struct {
	stream string
	want   events.Expect
	result chan batchResult // capacity 1
}

type batchResult struct {
	at  events.Appended
	err error
}

// batchStreams holds the current batchStream.
type batchStreams struct {
	current atomic.Pointer[batchStream]
	opening chan struct{}  // holds a token while current is being replaced
	work    sync.WaitGroup // the goroutines of all batch streams and log links; they exit when the Log is closed
}

// alive returns the current stream if it is alive and uses cc, and otherwise nil.
func (ls *batchStreams) alive(cc *grpc.ClientConn) *batchStream {
	if ln := ls.current.Load(); ln != nil && ln.cc == cc && ln.ctx.Err() == nil {
		return ln
	}
	return nil
}

// open returns the current stream on cc, or opens one that lasts until life is done. Opening blocks
// if the connection has just broken, so it ends with the caller's context.
func (ls *batchStreams) open(caller, life context.Context, cc *grpc.ClientConn) (*batchStream, error) {
	if ln := ls.alive(cc); ln != nil {
		return ln, nil
	}
	select {
	case ls.opening <- struct{}{}:
		defer func() { <-ls.opening }()
	case <-caller.Done():
		return nil, unavailable("timed out waiting for a connection")
	}
	if ln := ls.alive(cc); ln != nil {
		return ln, nil
	}
	ctx, cancel := context.WithCancel(life)
	stop := context.AfterFunc(caller, cancel)
	call, err := streams.NewStreamsClient(cc).BatchAppend(leaderOnly(ctx), withLinkCodec())
	if stop(); err != nil {
		cancel()
		return nil, translateError(err, nil, "")
	}
	// This turns off gRPC's own retry of the call, which would keep the appends for a replay and
	// block Send while it reconnects.
	call.Context()
	ln := &batchStream{cc: cc, call: call, ctx: ctx, cancel: cancel, queue: make(chan [][]byte)}
	ln.init()
	if old := ls.current.Swap(ln); old != nil {
		old.cancel()
	}
	ls.work.Go(ln.send)
	ls.work.Go(ln.receive)
	return ln, nil
}

func (ln *batchStream) send() {
	for {
		select {
		case all := <-ln.queue:
			for i := range all {
				if ln.call.SendMsg(all[i:i+1]) != nil {
					return // The receive goroutine gets the cause from Recv and fails the pending appends.
				}
			}
		case <-ln.ctx.Done():
			return
		}
	}
}

func (ln *batchStream) receive() {
	var err error
	var b []byte
	for err == nil {
		if err = ln.call.RecvMsg(&b); err != nil {
			err = translateError(err, ln.call.Trailer(), "")
		} else {
			ln.noteResponse()
			err = ln.handleResponse(b)
		}
	}
	ln.cancel() // Prevent new appends from using this stream.
	ln.fail(err)
}

// handleResponse completes the append that a response is for, if it is still pending.
func (ln *batchStream) handleResponse(b []byte) error {
	if s, ok := linkwire.ParseBatchSuccess(b); ok {
		switch p, pending := ln.remove(correlationSeq(s.Correlation)); {
		case pending && string(s.Stream) == p.stream:
			p.result <- batchResult{at: s.At}
		case pending:
			p.result <- batchResult{err: errOtherStream}
		}
		return nil
	}
	var resp streams.BatchAppendResp
	if err := proto.Unmarshal(b, &resp); err != nil {
		return unavailable("the server sent a malformed response: %v", err)
	}
	id, err := parseUUID(resp.GetCorrelationId())
	if err != nil {
		return unavailable("the server sent a response without a valid correlation ID")
	}
	if p, ok := ln.remove(correlationSeq(id)); ok {
		p.result <- p.parseResponse(&resp)
	}
	return nil
}

func (ln *batchStream) fail(err error) {
	pending := ln.close(err)
	if redirect, ok := errors.AsType[*notLeaderError](err); ok && len(pending) > 1 {
		err = &notLeaderError{addr: redirect.addr, maybeWritten: true}
	}
	for _, p := range pending {
		p.result <- batchResult{err: err}
	}
}

// abandon forgets a pending append. It also closes the stream if the server has sent nothing for
// longer than timeout.
func (ln *batchStream) abandon(n uint64, timeout time.Duration) {
	ln.remove(n)
	if ln.silentFor(timeout) {
		ln.cancel()
	}
}

// appendBatched makes one append over the batch stream. If the expectation fails, it returns an
// *events.Conflict.
func (l *Log) appendBatched(ctx context.Context, cc *grpc.ClientConn, stream string, want events.Expect, evs []events.Draft) (events.Appended, error) {
	p := &batchAppend{stream: stream, want: want, result: make(chan batchResult, 1)}
	ln, n, err := register(func() (*batchStream, error) { return l.batches.open(ctx, l.lifetime, cc) }, p)
	if err != nil {
		return events.Appended{}, err
	}
	var timeout time.Duration
	if end, ok := ctx.Deadline(); ok {
		timeout = max(time.Until(end), 1)
	}
	all, queue := batchMessages(n, timeout, stream, want, evs), ln.queue
	for {
		select {
		case queue <- all:
			queue = nil
		case a := <-p.result:
			return a.at, a.err
		case <-ctx.Done():
			ln.abandon(n, l.opts.Patience)
			return events.Appended{}, unavailable("timed out waiting for the response to an append")
		}
	}
}

// appendOnce makes one append by the best method that the server supports: Shardy's own service
// (see logLink), EventStoreDB's BatchAppend, or a separate Append call.
func (l *Log) appendOnce(ctx context.Context, cc *grpc.ClientConn, stream string, want events.Expect, evs []events.Draft) (events.Appended, error) {
	if l.linked {
		at, err := l.appendOverLink(ctx, cc, []events.Batch{{Stream: stream, Want: want, Events: evs}})
		switch {
		case err == nil && at[0].Pos == 0:
			return at[0], &noPositionError{rev: at[0].Rev}
		case err == nil:
			return at[0], nil
		// ErrUnsupported means that the server has been replaced by one without the link. The
		// append then falls back to the methods below, unless it depends on staged blobs that only
		// the link can send.
		case !errors.Is(err, events.ErrUnsupported) || l.links.hasPendingBlobs():
			return events.Appended{}, err
		}
	}
	if !l.noBatchAppend.Load() {
		got, err := l.appendBatched(ctx, cc, stream, want, evs)
		if !errors.Is(err, events.ErrUnsupported) {
			return got, err
		}
		l.noBatchAppend.Store(true)
		l.log.Info("log server does not support BatchAppend; using one call per append")
	}
	return appendSingle(ctx, cc, stream, want, evs)
}
