package esdbserver

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

type appendStream = grpc.GenericServerStream[esdbv1.AppendRequest, esdbv1.AppendResponse]

// append handles the Append method. The first message holds the stream and the expectation, and the
// others hold the events.
func (s *Server) append(ss *appendStream) error {
	m, err := ss.Recv()
	if err == io.EOF {
		return invalid("the call contains no request message")
	}
	if err != nil {
		return err
	}
	o := m.GetOptions()
	if o == nil {
		return invalid("the first message must hold the options")
	}
	stream := nameOf(o.GetStreamIdentifier())
	want, err := expectOf(o)
	if err != nil {
		return err
	}
	if err := s.authorizeWrite(ss.Context(), stream, permWrite); err != nil {
		return err
	}
	var body payload
	for {
		m, err := ss.Recv()
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		if err := body.add(m.GetProposedMessage()); err != nil {
			return err
		}
	}
	got, err := s.streams.write(ss.Context(), stream, want, body.drafts)
	var conflict *events.Conflict
	switch {
	case errors.As(err, &conflict):
		return ss.SendMsg(&esdbv1.AppendResponse{
			Result: &esdbv1.AppendResponse_WrongExpectedVersion_{WrongExpectedVersion: conflictMessage(conflict)},
		})
	case err != nil:
		return withStream(stream, err)
	}
	return ss.SendMsg(&esdbv1.AppendResponse{Result: &esdbv1.AppendResponse_Success_{Success: got}})
}

// These constants limit how much of a rejected append the server reads and discards so that the
// client can finish sending. An official EventStoreDB client that is cut off while sending reports
// only the end of the gRPC stream, and not the reason for the rejection.
const (
	drainMessages = events.MaxAppendEvents
	drainBytes    = 8 * events.MaxAppendBytes
)

func drain(ss grpc.ServerStream) {
	size := 0
	for range drainMessages {
		var m esdbv1.AppendRequest
		if ss.RecvMsg(&m) != nil {
			return
		}
		p := m.GetProposedMessage()
		size += len(p.GetData()) + len(p.GetCustomMetadata())
		if size > drainBytes {
			return
		}
	}
}

// withStream translates an error of the log into a refusal that names the stream. It returns other
// errors unchanged.
func withStream(stream string, err error) error {
	if t := translate(stream, err); t != nil {
		return t
	}
	return err
}

// authorizeWrite returns an error if the stream name is invalid, or if the caller's role or the
// stream's ACL denies the permission.
func (s *Server) authorizeWrite(ctx context.Context, stream string, perm permission) error {
	if err := events.CheckStream(stream); err != nil {
		return invalid("%v", err)
	}
	if err := s.checkWriteRole(ctx, stream); err != nil {
		return err
	}
	if err := s.checkSpace(stream); err != nil {
		return err
	}
	principal := callerOf(ctx)
	ok, err := s.aclAllows(ctx, principal, stream, perm)
	if err == nil && !ok {
		err = denied("%s may not write to stream %s", principal.name, printable(stream))
	}
	return err
}

// payload accumulates the events of one append, and enforces the size limits as they arrive.
type payload struct {
	drafts []events.Draft
	count  int // the number of events, including those whose drafts are stored elsewhere
	bytes  int // the size of data and metadata
	names  int // the size of the type names, in bytes
}

// draftBytes is the memory that a draft uses in addition to its data, metadata and type.
const draftBytes = 112

// weight returns the memory that the payload uses, in bytes.
func (l *payload) weight() int { return l.bytes + l.names + draftBytes*l.count }

func (l *payload) add(m *esdbv1.ProposedMessage) error {
	if m == nil {
		return invalid("the message contains no event")
	}
	d, err := draftOf(m)
	if err != nil {
		return err
	}
	if err := l.account(&d); err != nil {
		return err
	}
	l.drafts = append(l.drafts, d)
	return nil
}

// account adds the size of d to the totals, and returns an error if they exceed the log's limits.
func (l *payload) account(d *events.Draft) error {
	l.count++
	l.bytes += len(d.Data) + len(d.Meta)
	l.names += len(d.Type)
	if l.bytes > events.MaxAppendBytes || l.names > events.MaxAppendNames || l.count > events.MaxAppendEvents {
		return tooLarge()
	}
	return nil
}

func draftOf(m *esdbv1.ProposedMessage) (events.Draft, error) {
	typ := m.GetMetadata()["type"]
	content := m.GetMetadata()["content-type"]
	if typ == "" || content == "" {
		return events.Draft{}, refuse(codes.InvalidArgument, "Required Metadata Property 'type' or 'content-type' is missing",
			"exception", "missing-required-metadata-property", "required-metadata-properties", "type,content-type")
	}
	id, err := uuidOf(m.GetId())
	if err != nil {
		return events.Draft{}, err
	}
	if id == (events.ID{}) {
		return events.Draft{}, invalid("the event has no ID")
	}
	if typ == typeTombstone {
		return events.Draft{}, invalid("the event type %s is reserved for the server", typ)
	}
	return events.Draft{
		ID:   id,
		Type: typ,
		JSON: content == linkwire.JSONContent,
		Data: m.GetData(),
		Meta: m.GetCustomMetadata(),
	}, nil
}

func expectOf(o *esdbv1.StreamExpectation) (events.Expect, error) {
	switch v := o.GetExpected().(type) {
	case *esdbv1.StreamExpectation_Revision:
		return events.At(v.Revision), nil
	case *esdbv1.StreamExpectation_NoStream:
		return events.Absent, nil
	case *esdbv1.StreamExpectation_StreamExists:
		return events.Exists, nil
	case *esdbv1.StreamExpectation_Any:
		return events.Any, nil
	default:
		return events.Expect{}, invalid("the request has no expected revision")
	}
}

func conflictMessage(c *events.Conflict) *esdbv1.AppendResponse_WrongExpectedVersion {
	type wrong = esdbv1.AppendResponse_WrongExpectedVersion
	m := &wrong{Current: &esdbv1.AppendResponse_WrongExpectedVersion_CurrentNoStream{CurrentNoStream: &esdbv1.Empty{}}}
	if rev, ok := c.Got.Rev(); ok {
		m.Current = &esdbv1.AppendResponse_WrongExpectedVersion_CurrentRevision{CurrentRevision: rev}
	}
	rev, ok := c.Want.Rev()
	switch {
	case ok:
		m.Expected = &esdbv1.AppendResponse_WrongExpectedVersion_ExpectedRevision{ExpectedRevision: rev}
	case c.Want == events.Absent:
		m.Expected = &esdbv1.AppendResponse_WrongExpectedVersion_ExpectedNoStream{ExpectedNoStream: &esdbv1.Empty{}}
	case c.Want == events.Exists:
		m.Expected = &esdbv1.AppendResponse_WrongExpectedVersion_ExpectedStreamExists{ExpectedStreamExists: &esdbv1.Empty{}}
	default:
		m.Expected = &esdbv1.AppendResponse_WrongExpectedVersion_ExpectedAny{ExpectedAny: &esdbv1.Empty{}}
	}
	return m
}
