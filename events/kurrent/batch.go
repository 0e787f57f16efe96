package kurrent

import (
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
)

// correlationID returns the ID that matches the n-th append on a batchStream with its response.
func correlationID(n uint64) events.ID {
	var id events.ID
	for i := range 8 {
		id[15-i] = byte(n >> (8 * i))
	}
	id[6], id[8] = 0x80, id[8]|0x80 // a version 8 (custom) UUID
	return id
}

// correlationSeq is the inverse of correlationID. It decodes 56 bits, which is more than a
// batchStream ever uses.
func correlationSeq(id events.ID) (n uint64) {
	for _, b := range id[9:] {
		n = n<<8 | uint64(b)
	}
	return n
}

// messageBytes is the approximate size at which an append is split into several messages. Servers
// accept messages of 4 MiB or less.
const messageBytes = 1 << 20

// batchRequests encodes an append as one or more messages. The first one carries the options.
func batchRequests(n uint64, stream string, want events.Expect, evs []events.Draft) []*streams.BatchAppendReq {
	o := &streams.BatchAppendReq_Options{StreamIdentifier: &shared.StreamIdentifier{StreamName: []byte(stream)}}
	switch rev, at := want.Rev(); {
	case at:
		o.ExpectedStreamPosition = &streams.BatchAppendReq_Options_StreamPosition{StreamPosition: rev}
	case want == events.Absent:
		o.ExpectedStreamPosition = &streams.BatchAppendReq_Options_NoStream{NoStream: &emptypb.Empty{}}
	case want == events.Exists:
		o.ExpectedStreamPosition = &streams.BatchAppendReq_Options_StreamExists{StreamExists: &emptypb.Empty{}}
	default:
		o.ExpectedStreamPosition = &streams.BatchAppendReq_Options_Any{Any: &emptypb.Empty{}}
	}
	const overhead = 128 // bytes per event in a message
	id := uuid(correlationID(n))
	req := &streams.BatchAppendReq{CorrelationId: id, Options: o, ProposedMessages: make([]*streams.BatchAppendReq_ProposedMessage, 0, len(evs))}
	all, size := []*streams.BatchAppendReq{req}, 0
	for i := range evs {
		d := &evs[i]
		more := overhead + len(d.Type) + len(d.Data) + len(d.Meta)
		if size > 0 && size+more > messageBytes {
			req, size = &streams.BatchAppendReq{CorrelationId: id}, 0
			all = append(all, req)
		}
		size += more
		req.ProposedMessages = append(req.ProposedMessages, &streams.BatchAppendReq_ProposedMessage{
			Id: uuid(d.ID), Metadata: systemMetadata(d), CustomMetadata: d.Meta, Data: d.Data,
		})
	}
	req.IsFinal = true
	return all
}

// parseResponse converts a BatchAppend response into a result or an error of package events.
func (p *batchAppend) parseResponse(resp *streams.BatchAppendResp) batchResult {
	if to := resp.GetStreamIdentifier().GetStreamName(); len(to) > 0 && string(to) != p.stream {
		return batchResult{err: unavailable("the server's response is for a different stream")}
	}
	if ok := resp.GetSuccess(); ok != nil {
		_, known := ok.GetCurrentRevisionOption().(*streams.BatchAppendResp_Success_CurrentRevision)
		at, err := parseAppended(known, ok.GetCurrentRevision(), ok.GetPosition())
		return batchResult{at: at, err: err}
	}
	s := resp.GetError()
	if s == nil {
		return batchResult{err: unavailable("the server sent an empty response")}
	}
	var detail proto.Message
	if all := s.GetDetails(); len(all) > 0 {
		detail, _ = all[0].UnmarshalNew() // A detail of an unknown type is ignored.
	}
	switch d := detail.(type) {
	case *shared.WrongExpectedVersion:
		_, at := d.GetCurrentStreamRevisionOption().(*shared.WrongExpectedVersion_CurrentStreamRevision)
		_, absent := d.GetCurrentStreamRevisionOption().(*shared.WrongExpectedVersion_CurrentNoStream)
		return batchResult{err: conflictError(p.stream, p.want, at, absent, d.GetCurrentStreamRevision())}
	case *shared.StreamDeleted:
		return batchResult{err: fmt.Errorf("%w: %q", events.ErrDeleted, p.stream)}
	case *shared.AccessDenied:
		return batchResult{err: fmt.Errorf("%w: %s", events.ErrDenied, s.GetMessage())}
	case *shared.MaximumAppendSizeExceeded:
		return batchResult{err: fmt.Errorf("%w: limit %d", events.ErrTooLarge, d.GetMaxAppendSize())}
	case *shared.BadRequest:
		return batchResult{err: fmt.Errorf("%w: %s", events.ErrInvalid, d.GetMessage())}
	}
	if s.GetCode() == 0 {
		// A server that is overloaded or not ready, for example during an election, sends an error
		// without a code.
		return batchResult{err: unavailable("the server refused the append: %s", s.GetMessage())}
	}
	return batchResult{err: translateError(status.Error(codes.Code(s.GetCode()), s.GetMessage()), nil, p.stream)}
}
