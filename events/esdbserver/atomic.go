package esdbserver

import (
	"context"
	"encoding/json"
	"errors"
	"io"

	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

const atomicService = "kurrentdb.protocol.v2.streams.StreamsService"

type sessionStream = grpc.GenericServerStream[esdbv1.SessionPart, esdbv1.SessionResponse]

// atomicAppend collects an atomic append to several streams. It groups the records into one part
// per stream, in the order in which the request first names the streams. The order of records is
// therefore preserved within each stream, but not between streams.
type atomicAppend struct {
	s     *Server
	ctx   context.Context
	at    map[string]int // the index of each stream in parts
	parts []events.Batch
	size  payload
}

func (s *Server) newAtomic(ctx context.Context) (*atomicAppend, error) {
	if _, ok := s.log.(events.Atomic); !ok {
		return nil, events.ErrUnsupported
	}
	return &atomicAppend{s: s, ctx: ctx, at: make(map[string]int)}, nil
}

// part returns the part for a stream. If there is none, it adds one with the expectation
// events.Any.
func (a *atomicAppend) part(stream string) (*events.Batch, error) {
	if i, ok := a.at[stream]; ok {
		return &a.parts[i], nil
	}
	if err := events.CheckStream(stream); err != nil {
		return nil, invalid("%v", err)
	}
	if len(a.parts) == events.MaxAppendParts {
		return nil, invalid("an atomic append may name at most %d streams", events.MaxAppendParts)
	}
	a.at[stream] = len(a.parts)
	a.parts = append(a.parts, events.Batch{Stream: stream, Want: events.Any})
	return &a.parts[len(a.parts)-1], nil
}

func (a *atomicAppend) add(stream string, m *esdbv1.AtomicRecord) error {
	if err := a.s.authorizeWrite(a.ctx, stream, permWrite); err != nil {
		return err
	}
	p, err := a.part(stream)
	if err != nil {
		return err
	}
	id, err := parseUUID(m.GetRecordId())
	if m.GetRecordId() == "" {
		id, err = newUUID(), nil
	}
	if err != nil {
		return err
	}
	content := linkwire.ContentType(m.GetSchema().GetFormat() == esdbv1.SchemaInfo_FORMAT_JSON)
	var meta []byte
	if len(m.GetProperties()) > 0 {
		values := make(map[string]any, len(m.GetProperties()))
		for k, v := range m.GetProperties() {
			values[k] = v.AsInterface()
		}
		if meta, err = json.Marshal(values); err != nil {
			return invalid("properties: %v", err)
		}
	}
	a.size.drafts = nil
	err = a.size.add(&esdbv1.ProposedMessage{
		Id: uuidMessage(id, false), Metadata: map[string]string{"type": m.GetSchema().GetName(), "content-type": content},
		CustomMetadata: meta, Data: m.GetData(),
	})
	if err != nil {
		return err
	}
	p.Events = append(p.Events, a.size.drafts[0])
	return nil
}

// append writes all parts atomically.
func (a *atomicAppend) append() ([]events.Appended, error) {
	return a.s.streams.appendAll(a.ctx, a.parts)
}

// appendSession handles the AppendSession method, in which each message is one stream's part of an
// atomic append.
func (s *Server) appendSession(ss *sessionStream) error {
	a, err := s.newAtomic(ss.Context())
	if err != nil {
		return err
	}
	for {
		m, err := ss.Recv()
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		if _, twice := a.at[m.GetStream()]; twice {
			return invalid("stream %s appears twice in the session", printable(m.GetStream()))
		}
		p, err := a.part(m.GetStream())
		if err != nil {
			return err
		}
		if m.ExpectedRevision != nil {
			p.Want, err = expectFromNumber(m.GetExpectedRevision())
			if err != nil {
				return err
			}
		}
		for _, r := range m.GetRecords() {
			if err := a.add(m.GetStream(), r); err != nil {
				return err
			}
		}
	}
	got, err := a.append()
	if conflict, ok := errors.AsType[*events.Conflict](err); ok {
		return detailedError(codes.FailedPrecondition, conflict.Error(),
			"StreamRevisionConflictErrorDetails", &esdbv1.StreamRevisionConflict{
				Stream: conflict.Stream, ExpectedRevision: conflict.Want.Number(), ActualRevision: conflict.Got.Number(),
			})
	}
	if err != nil {
		return a.describeError(err)
	}
	m := &esdbv1.SessionResponse{}
	for i, p := range a.parts {
		if len(p.Events) == 0 {
			continue
		}
		pos := int64(got[i].Pos)
		m.Output = append(m.Output, &esdbv1.SessionPartResponse{
			Stream:         p.Stream,
			StreamRevision: int64(got[i].Rev),
			Position:       &pos,
		})
		m.Position = max(m.Position, pos)
	}
	return ss.SendMsg(m)
}

// appendRecords handles the AppendRecords method, which appends to several streams subject to
// checks on the same or other streams.
func (s *Server) appendRecords(
	ctx context.Context, q *esdbv1.AppendRecordsRequest,
) (*esdbv1.AppendRecordsResponse, error) {
	a, err := s.newAtomic(ctx)
	if err != nil {
		return nil, err
	}
	checks := make(map[string]int)
	for i, c := range q.GetChecks() {
		stream := c.GetStreamState().GetStream()
		if _, twice := checks[stream]; twice {
			return nil, invalid("stream %s is checked twice", printable(stream))
		}
		checks[stream] = i
		p, err := a.part(stream)
		if err != nil {
			return nil, err
		}
		p.Want, err = expectFromNumber(c.GetStreamState().GetExpectedState())
		if err != nil {
			return nil, err
		}
	}
	for _, r := range q.GetRecords() {
		if err := a.add(r.GetStream(), r); err != nil {
			return nil, err
		}
	}
	got, err := a.append()
	if conflict, ok := errors.AsType[*events.Conflict](err); ok {
		return nil, detailedError(codes.FailedPrecondition, conflict.Error(),
			"AppendConsistencyViolationErrorDetails", &esdbv1.AppendConsistencyViolation{
				Violations: []*esdbv1.ConsistencyViolation{{
					CheckIndex: int32(checks[conflict.Stream]),
					Kind: &esdbv1.ConsistencyViolation_StreamState_{StreamState: &esdbv1.ConsistencyViolation_StreamState{
						Stream: conflict.Stream, ExpectedState: conflict.Want.Number(), ActualState: conflict.Got.Number(),
					}},
				}},
			})
	}
	if err != nil {
		return nil, a.describeError(err)
	}
	m := &esdbv1.AppendRecordsResponse{}
	for i, p := range a.parts {
		if len(p.Events) > 0 {
			m.Revisions = append(m.Revisions, &esdbv1.StreamRevision{Stream: p.Stream, Revision: int64(got[i].Rev)})
			m.Position = max(m.Position, int64(got[i].Pos))
		}
	}
	return m, nil
}

// describeError adds the name of the tombstoned stream to an ErrDeleted, if it can find it. The
// log's error does not identify the stream.
func (a *atomicAppend) describeError(err error) error {
	if !errors.Is(err, events.ErrDeleted) {
		return err
	}
	for _, p := range a.parts {
		if _, _, err := a.s.streams.lastRevision(a.ctx, p.Stream); errors.Is(err, events.ErrDeleted) {
			return detailedError(codes.FailedPrecondition, "stream "+p.Stream+" is tombstoned",
				"StreamTombstonedErrorDetails", &esdbv1.StreamTombstoned{Stream: p.Stream})
		}
	}
	return err
}

// expectFromNumber is the inverse of events.Expect.Number.
func expectFromNumber(n int64) (events.Expect, error) {
	switch {
	case n >= 0:
		return events.At(uint64(n)), nil
	case n == -1:
		return events.Absent, nil
	case n == -2:
		return events.Any, nil
	case n == -4:
		return events.Exists, nil
	}
	return events.Expect{}, invalid("invalid expected revision %d", n)
}

// detailedError returns a status error with a detail message, which newer clients inspect.
func detailedError(code codes.Code, text, name string, m proto.Message) error {
	b, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	return status.ErrorProto(&spb.Status{Code: int32(code), Message: text, Details: []*anypb.Any{
		{TypeUrl: "type.googleapis.com/kurrentdb.protocol.v2.streams.errors." + name, Value: b},
	}})
}
