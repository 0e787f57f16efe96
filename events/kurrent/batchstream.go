package kurrent

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
)

// lane is one long call of BatchAppend that carries the appends of the whole process: a third of the work of a call
// for each append, and one stream of the connection however many append. A lane that breaks fails what is on it; the
// next append opens another.
type batchStream struct {
	cc     *grpc.ClientConn
	call   streams.Streams_BatchAppendClient
	ctx    context.Context // of the call; ends with the lane
	cancel context.CancelFunc
	queue  chan []*streams.BatchAppendReq // to the one goroutine that may send; whole appends
	pendingCalls[*batchAppend]
}

// parcel is an append under way.
type batchAppend struct {
	stream string
	want   events.Expect
	result chan batchResult // has room for the one answer
}

type batchResult struct {
	at  events.Appended
	err error
}

// lanes are the lane of now.
type batchStreams struct {
	mu      sync.Mutex // guards current
	current *batchStream
	work    sync.WaitGroup // goroutines of all lanes; they end with the log's life
}

// on returns a lane over this connection.
func (ls *batchStreams) open(life context.Context, cc *grpc.ClientConn) (*batchStream, error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ln := ls.current; ln != nil && ln.cc == cc && ln.ctx.Err() == nil {
		return ln, nil
	}
	ctx, cancel := context.WithCancel(life)
	call, err := streams.NewStreamsClient(cc).BatchAppend(leaderOnly(ctx))
	if err != nil {
		cancel()
		return nil, translateError(err, nil, "")
	}
	if ls.current != nil {
		ls.current.cancel()
	}
	ln := &batchStream{cc: cc, call: call, ctx: ctx, cancel: cancel, queue: make(chan []*streams.BatchAppendReq)}
	ln.init()
	ls.current = ln
	ls.work.Go(ln.send)
	ls.work.Go(ln.receive)
	return ln, nil
}

// take gives a parcel its place on a lane.
func (ls *batchStreams) register(life context.Context, cc *grpc.ClientConn, p *batchAppend) (*batchStream, uint64, error) {
	for attempt := 0; ; attempt++ {
		ln, err := ls.open(life, cc)
		if err != nil {
			return nil, 0, err
		}
		n, err := ln.add(p)
		if err == nil || attempt == 2 {
			return ln, n, err
		}
	}
}

func (ln *batchStream) send() {
	for {
		select {
		case all := <-ln.queue:
			for _, req := range all {
				if ln.call.Send(req) != nil {
					return // the reason comes to the receiver
				}
			}
		case <-ln.ctx.Done():
			return
		}
	}
}

func (ln *batchStream) receive() {
	for {
		resp, err := ln.call.Recv()
		if err != nil {
			ln.cancel() // nobody else may come onto it
			ln.fail(translateError(err, ln.call.Trailer(), ""))
			return
		}
		ln.noteResponse()
		id, err := parseUUID(resp.GetCorrelationId())
		if err != nil {
			ln.cancel()
			ln.fail(unavailable("the server answered nobody"))
			return
		}
		if p, ok := ln.remove(correlationSeq(id)); ok {
			p.result <- p.parseResponse(resp)
		}
	}
}

func (ln *batchStream) fail(err error) {
	for _, p := range ln.close(err) {
		p.result <- batchResult{err: err}
	}
}

// giveUp forgets a parcel. A lane on which the server has said nothing for longer than patience is ended.
func (ln *batchStream) abandon(n uint64, timeout time.Duration) {
	ln.remove(n)
	if ln.silentFor(timeout) {
		ln.cancel()
	}
}

// post makes one append over the lane. A broken expectation is a *events.Conflict.
func (l *Log) appendBatched(ctx context.Context, cc *grpc.ClientConn, stream string, want events.Expect, evs []events.Draft) (events.Appended, error) {
	p := &batchAppend{stream: stream, want: want, result: make(chan batchResult, 1)}
	ln, n, err := l.batches.register(l.lifetime, cc, p)
	if err != nil {
		return events.Appended{}, err
	}
	all := batchRequests(n, stream, want, evs)
	if end, ok := ctx.Deadline(); ok {
		all[0].Options.DeadlineOption = &streams.BatchAppendReq_Options_Deadline{Deadline: durationpb.New(max(time.Until(end), 0))}
	}
	queue := ln.queue
	for {
		select {
		case queue <- all:
			queue = nil
		case a := <-p.result:
			return a.at, a.err
		case <-ctx.Done():
			ln.abandon(n, l.opts.Patience)
			return events.Appended{}, unavailable("no answer to an append in time")
		}
	}
}

// put makes one append: over the log link, else with others in one call, else in a call of its own, as the server knows.
func (l *Log) appendOnce(ctx context.Context, cc *grpc.ClientConn, stream string, want events.Expect, evs []events.Draft) (events.Appended, error) {
	if l.linked {
		at, err := l.appendOverLink(ctx, cc, []events.Batch{{Stream: stream, Want: want, Events: evs}})
		switch {
		case err == nil && at[0].Pos == 0:
			return at[0], &noPositionError{rev: at[0].Rev}
		case err == nil:
			return at[0], nil
		case !errors.Is(err, events.ErrUnsupported) || l.links.hasPendingBlobs(): // else another server came than the one that offered it
			return events.Appended{}, err
		}
	}
	if !l.noBatchAppend.Load() {
		got, err := l.appendBatched(ctx, cc, stream, want, evs)
		if !errors.Is(err, events.ErrUnsupported) {
			return got, err
		}
		l.noBatchAppend.Store(true)
		l.log.Info("the log's server takes no batches")
	}
	return appendSingle(ctx, cc, stream, want, evs)
}
