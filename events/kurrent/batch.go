package kurrent

import (
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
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

// batchMessages encodes an append as one or more messages. The first one carries the options.
func batchMessages(n uint64, timeout time.Duration, stream string, want events.Expect, evs []events.Draft) (all [][]byte) {
	const overhead = 128 // bytes per event in a message
	m := linkwire.BatchAppend{Correlation: correlationID(n), Stream: stream, Want: want, Timeout: timeout}
	first, size := 0, 0
	for i := range evs {
		more := overhead + len(evs[i].Type) + len(evs[i].Data) + len(evs[i].Meta)
		if size > 0 && size+more > messageBytes {
			m.Events = evs[first:i]
			all = append(all, m.Message())
			m.Stream, first, size = "", i, 0
		}
		size += more
	}
	m.Events, m.Final = evs[first:], true
	return append(all, m.Message())
}

var errOtherStream = unavailable("the server's response is for a different stream")

// parseResponse converts a BatchAppend response into a result or an error of package events.
func (p *batchAppend) parseResponse(resp *streams.BatchAppendResp) batchResult {
	if to := resp.GetStreamIdentifier().GetStreamName(); len(to) > 0 && string(to) != p.stream {
		return batchResult{err: errOtherStream}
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
