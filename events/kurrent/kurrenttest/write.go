package kurrenttest

import (
	"context"
	"errors"
	"io"
	"time"
	"unicode/utf16"

	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// maxAppendSize is EventStoreDB's default limit for one append, in bytes.
const maxAppendSize = 1 << 20

// appendSize counts an append as EventStoreDB does. It does not use package events, whose count the
// tests compare with this one.
func appendSize(parts []*streams.BatchAppendReq) (size int) {
	for _, p := range parts {
		for _, m := range p.GetProposedMessages() {
			size += len(m.GetData()) + len(m.GetCustomMetadata()) + 2*len(utf16.Encode([]rune(m.GetMetadata()["type"])))
		}
	}
	return size
}

// batchCall is one BatchAppend call.
type batchCall struct {
	n         *node
	ctx       context.Context
	backend   streams.Streams_BatchAppendClient
	responses chan *streams.BatchAppendResp
}

func (s streamsService) BatchAppend(ss streams.Streams_BatchAppendServer) error {
	ctx, end := context.WithCancelCause(ss.Context())
	defer end(nil)
	backend, err := streams.NewStreamsClient(s.n.c.backend).BatchAppend(ctx)
	if err != nil {
		return err
	}
	b := &batchCall{n: s.n, ctx: ctx, backend: backend, responses: make(chan *streams.BatchAppendResp)}
	go func() {
		if err := b.forwardRequests(ss); !errors.Is(err, io.EOF) {
			end(err)
		}
	}()
	go func() { end(b.forwardResponses()) }()
	for {
		select {
		case resp := <-b.responses:
			if err := ss.Send(resp); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (b *batchCall) forwardRequests(ss streams.Streams_BatchAppendServer) error {
	unfinished := map[string][]*streams.BatchAppendReq{}
	for {
		q, err := ss.Recv()
		if err != nil {
			return err
		}
		id := q.GetCorrelationId().String()
		parts := append(unfinished[id], q)
		if unfinished[id] = parts; !q.GetIsFinal() {
			continue
		}
		delete(unfinished, id)
		if err := b.append(parts); err != nil {
			return err
		}
	}
}

// append executes or refuses one complete append. An error ends the call.
func (b *batchCall) append(parts []*streams.BatchAppendReq) error {
	id := parts[0].GetCorrelationId()
	switch _, commits, err := b.n.admit(b.ctx); {
	case errors.Is(err, errNotReady):
		go b.respond(0, refusal(id, codes.OK, "Server Is Not Ready", &emptypb.Empty{}))
	case err != nil:
		return err
	case appendSize(parts) > maxAppendSize:
		go b.respond(0, refusal(id, codes.InvalidArgument, "Maximum Append Size Exceeded", &shared.MaximumAppendSizeExceeded{MaxAppendSize: maxAppendSize}))
	case !commits:
		go b.respond(commitTimeout, refusal(id, codes.DeadlineExceeded, "Timeout", &shared.Timeout{}))
	default:
		if conflict := b.conflictWithUnindexed(parts[0].GetOptions()); conflict != nil {
			go b.respond(0, refusal(id, codes.AlreadyExists, "Wrong Expected Version", conflict))
			return nil
		}
		for _, p := range parts {
			if err := b.backend.Send(p); err != nil {
				return err
			}
		}
	}
	return nil
}

// conflictWithUnindexed returns nil unless an append's expectation fails because of an event that cannot be read yet.
func (b *batchCall) conflictWithUnindexed(o *streams.BatchAppendReq_Options) *shared.WrongExpectedVersion {
	delay := b.n.c.currentIndexDelay()
	if delay == 0 {
		return nil
	}
	stream := string(o.GetStreamIdentifier().GetStreamName())
	_, hasRevision := o.GetExpectedStreamPosition().(*streams.BatchAppendReq_Options_StreamPosition)
	for last, err := range b.n.c.Log().Read(b.ctx, stream, events.Span{Back: true, Limit: 1}) {
		fails := o.GetNoStream() != nil || hasRevision && o.GetStreamPosition() < last.Rev
		if err == nil && fails && time.Since(last.Time) < delay {
			current := &shared.WrongExpectedVersion_CurrentStreamRevision{CurrentStreamRevision: last.Rev}
			return &shared.WrongExpectedVersion{CurrentStreamRevisionOption: current}
		}
	}
	return nil
}

func (b *batchCall) forwardResponses() error {
	for {
		resp, err := b.backend.Recv()
		if err != nil {
			return err
		}
		go b.acknowledge(resp)
	}
}

// acknowledge sends the result of an executed append after the cluster's latency. If the node has
// lost its majority by then, it reports a timeout although the events were written.
func (b *batchCall) acknowledge(resp *streams.BatchAppendResp) {
	c := b.n.c
	c.mu.Lock()
	latency := c.latency + c.indexDelay
	c.mu.Unlock()
	if ctxtime.Sleep(b.ctx, latency) != nil {
		return
	}
	c.mu.Lock()
	commits := c.leader != none && b.n.inContact()
	c.mu.Unlock()
	if commits {
		b.respond(0, resp)
	} else {
		b.respond(commitTimeout, refusal(resp.GetCorrelationId(), codes.DeadlineExceeded, "Timeout", &shared.Timeout{}))
	}
}

func (b *batchCall) respond(after time.Duration, resp *streams.BatchAppendResp) {
	if ctxtime.Sleep(b.ctx, after) != nil {
		return
	}
	select {
	case b.responses <- resp:
	case <-b.ctx.Done():
	}
}

func refusal(id *shared.UUID, code codes.Code, text string, detail proto.Message) *streams.BatchAppendResp {
	packed, _ := anypb.New(detail) // These messages can always be encoded.
	return &streams.BatchAppendResp{CorrelationId: id, Result: &streams.BatchAppendResp_Error{
		Error: &spb.Status{Code: int32(code), Message: text, Details: []*anypb.Any{packed}},
	}}
}

func (s streamsService) Append(ss streams.Streams_AppendServer) error {
	resp, err := write(ss.Context(), s.n, func(backend streams.StreamsClient, trailer grpc.CallOption) (*streams.AppendResp, error) {
		to, err := backend.Append(ss.Context(), trailer)
		if err != nil {
			return nil, err
		}
		for {
			q, err := ss.Recv()
			if err != nil && !errors.Is(err, io.EOF) {
				return nil, err
			}
			if err != nil || to.Send(q) != nil {
				return to.CloseAndRecv()
			}
		}
	})
	if err != nil {
		return err
	}
	return ss.SendAndClose(resp)
}

func (s streamsService) Delete(ctx context.Context, q *streams.DeleteReq) (*streams.DeleteResp, error) {
	return write(ctx, s.n, func(backend streams.StreamsClient, trailer grpc.CallOption) (*streams.DeleteResp, error) {
		return backend.Delete(ctx, q, trailer)
	})
}

func (s streamsService) Tombstone(ctx context.Context, q *streams.TombstoneReq) (*streams.TombstoneResp, error) {
	return write(ctx, s.n, func(backend streams.StreamsClient, trailer grpc.CallOption) (*streams.TombstoneResp, error) {
		return backend.Tombstone(ctx, q, trailer)
	})
}

// write executes a write that has a call of its own, if the node can commit it.
func write[A any](ctx context.Context, n *node, do func(streams.StreamsClient, grpc.CallOption) (*A, error)) (*A, error) {
	_, commits, err := n.admit(ctx)
	if err != nil {
		return nil, err
	}
	if !commits {
		_ = ctxtime.Sleep(ctx, commitTimeout)
		return nil, status.Error(codes.DeadlineExceeded, "Timeout")
	}
	var trailer metadata.MD
	resp, err := do(streams.NewStreamsClient(n.c.backend), grpc.Trailer(&trailer))
	_ = grpc.SetTrailer(ctx, trailer) // This fails only if the call has ended.
	_ = ctxtime.Sleep(ctx, n.c.currentIndexDelay())
	return resp, err
}
