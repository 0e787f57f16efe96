package kurrent

import (
	"context"
	"errors"
	"math"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
)

// maxRev is the highest revision or position that a server can store. Servers use 63 bits for
// these, and reserve larger numbers for special values.
const maxRev = math.MaxInt64

// Append adds events to one stream. If the server reports a conflict, Append reads the stream at
// the expected revision. If the events are already there, the call is a retry and returns the
// result of the first attempt. A conflict is returned only when reads show the revision that it names.
func (l *Log) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	if err := events.CheckAppend(stream, evs); err != nil {
		return events.Appended{}, err
	}
	if err := l.beginCall(ctx); err != nil {
		return events.Appended{}, err
	}
	defer l.calls.Done()
	if err := l.refuseDropped(ctx, stream, want); err != nil {
		return events.Appended{}, err
	}
	c, cancel := l.callContext(ctx)
	defer cancel()
	got, err := l.append(c, stream, want, evs)
	if err == nil {
		l.opts.Guard.observe(stream, got, &evs[len(evs)-1])
	}
	return got, l.callerError(ctx, l.explainDeleted(c, stream, err))
}

func (l *Log) append(ctx context.Context, stream string, want events.Expect, evs []events.Draft) (events.Appended, error) {
	if rev, ok := want.Rev(); ok && rev > maxRev {
		return events.Appended{}, l.readConflict(ctx, stream, want)
	}
	got, err := callLeader(ctx, l.writes, safeToRetry(want), func(cc *grpc.ClientConn) (events.Appended, error) {
		return l.appendOnce(ctx, cc, stream, want, evs)
	})
	if noPos, ok := errors.AsType[*noPositionError](err); ok {
		return l.locate(ctx, stream, noPos.rev, evs[len(evs)-1].ID)
	}
	if errors.Is(err, errConflictUnknownState) || want == events.Exists && errors.Is(err, events.ErrDeleted) {
		// The response does not give the stream's state, so read it. This includes "deleted", which
		// servers also report for a soft-deleted stream that an append may recreate.
		err = l.readConflict(ctx, stream, want)
	}
	conflict, ok := errors.AsType[*events.Conflict](err)
	if !ok {
		return got, err
	}
	if err := l.awaitReadable(ctx, conflict); err != nil {
		return events.Appended{}, err
	}
	if first, found, err := l.findEarlierAppend(ctx, conflict, evs); found || err != nil {
		return first, err
	}
	return events.Appended{}, conflict
}

// locate reads the position of an event whose append response did not include one.
func (l *Log) locate(ctx context.Context, stream string, rev uint64, id events.ID) (events.Appended, error) {
	rs, _, err := l.readPage(ctx, &query{stream: stream, rev: rev, limit: 1})
	switch {
	case err != nil:
		return events.Appended{}, unavailable("the events were written, but reading their position failed: %v", err)
	case len(rs) == 0 || rs[0].ID != id || rs[0].Rev != rev:
		return events.Appended{}, unavailable("the events are not at the revision that the server reported")
	}
	return events.Appended{Rev: rev, Pos: rs[0].Pos}, nil
}

// safeToRetry reports whether a retry of an append can be recognised as a duplicate. That is the
// case if a successful append invalidates its own expectation.
func safeToRetry(want events.Expect) bool {
	_, at := want.Rev()
	return at || want == events.Absent
}

// leaderOnly returns a context whose calls are rejected by any node other than the leader.
func leaderOnly(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "requires-leader", "true")
}

// appendSingle makes one append in a gRPC call of its own. If the expectation fails, it returns an
// *events.Conflict.
func appendSingle(ctx context.Context, cc *grpc.ClientConn, stream string, want events.Expect, evs []events.Draft) (events.Appended, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // This also releases the stream after an early return.
	var trailer metadata.MD
	s, err := streams.NewStreamsClient(cc).Append(leaderOnly(ctx), grpc.Trailer(&trailer))
	if err != nil {
		return events.Appended{}, translateError(err, trailer, stream)
	}
	err = s.Send(&streams.AppendReq{Content: &streams.AppendReq_Options_{Options: appendOptions(stream, want)}})
	for i := range evs {
		if err != nil {
			break // CloseAndRecv returns the cause.
		}
		err = s.Send(&streams.AppendReq{Content: &streams.AppendReq_ProposedMessage_{ProposedMessage: proposed(&evs[i])}})
	}
	resp, err := s.CloseAndRecv()
	if err != nil {
		err = translateError(err, trailer, stream)
		if wrong, ok := errors.AsType[*wrongVersionError](err); ok {
			err = &events.Conflict{Stream: stream, Want: want, Got: wrong.got}
		}
		return events.Appended{}, err
	}
	if w := resp.GetWrongExpectedVersion(); w != nil {
		_, at := w.GetCurrentRevisionOption().(*streams.AppendResp_WrongExpectedVersion_CurrentRevision)
		_, absent := w.GetCurrentRevisionOption().(*streams.AppendResp_WrongExpectedVersion_CurrentNoStream)
		return events.Appended{}, conflictError(stream, want, at, absent, w.GetCurrentRevision())
	}
	ok := resp.GetSuccess()
	_, known := ok.GetCurrentRevisionOption().(*streams.AppendResp_Success_CurrentRevision)
	return parseAppended(known, ok.GetCurrentRevision(), ok.GetPosition())
}

// parseAppended converts the revision and position of a success response. A response without a
// valid revision is not a success.
func parseAppended(known bool, rev uint64, at interface{ GetCommitPosition() uint64 }) (events.Appended, error) {
	if !known || rev > maxRev {
		return events.Appended{}, unavailable("the server's response to an append has no valid revision")
	}
	pos := at.GetCommitPosition() // 0 if the response has no position
	if pos == 0 || pos > maxRev {
		return events.Appended{}, &noPositionError{rev: rev}
	}
	return events.Appended{Rev: rev, Pos: events.Position(pos)}, nil
}

// conflictError returns the error for a failed expectation. The server reports the stream as at a
// revision, as absent, or as neither.
func conflictError(stream string, want events.Expect, at, absent bool, rev uint64) error {
	switch {
	case at && rev <= maxRev:
		return &events.Conflict{Stream: stream, Want: want, Got: events.At(rev)}
	case at || absent: // Servers use numbers above maxRev for a stream without events.
		return &events.Conflict{Stream: stream, Want: want, Got: events.Absent}
	}
	return errConflictUnknownState
}

func appendOptions(stream string, want events.Expect) *streams.AppendReq_Options {
	o := &streams.AppendReq_Options{StreamIdentifier: &shared.StreamIdentifier{StreamName: []byte(stream)}}
	rev, at := want.Rev()
	switch {
	case at:
		o.ExpectedStreamRevision = &streams.AppendReq_Options_Revision{Revision: rev}
	case want == events.Absent:
		o.ExpectedStreamRevision = &streams.AppendReq_Options_NoStream{NoStream: &shared.Empty{}}
	case want == events.Exists:
		o.ExpectedStreamRevision = &streams.AppendReq_Options_StreamExists{StreamExists: &shared.Empty{}}
	default:
		o.ExpectedStreamRevision = &streams.AppendReq_Options_Any{Any: &shared.Empty{}}
	}
	return o
}

func proposed(d *events.Draft) *streams.AppendReq_ProposedMessage {
	return &streams.AppendReq_ProposedMessage{
		Id: uuid(d.ID), Metadata: systemMetadata(d), CustomMetadata: d.Meta, Data: d.Data,
	}
}

// Delete hides the events of a stream.
func (l *Log) Delete(ctx context.Context, stream string, want events.Expect) error {
	if err := events.CheckStream(stream); err != nil {
		return err
	}
	if err := l.beginCall(ctx); err != nil {
		return err
	}
	defer l.calls.Done()
	c, cancel := l.callContext(ctx)
	defer cancel()
	return l.callerError(ctx, l.delete(c, stream, want))
}

func (l *Log) delete(ctx context.Context, stream string, want events.Expect) error {
	// A server's answer does not distinguish a missing stream from a conflict, so read the stream first.
	last, _, err := l.readPage(ctx, &query{stream: stream, back: true, fromEnd: true, limit: 1})
	got := events.Absent
	switch {
	case err != nil && !errors.Is(err, events.ErrNotFound):
		return err
	case err == nil && len(last) > 0:
		got = events.At(last[0].Rev)
	}
	if _, at := want.Rev(); at && want != got || want == events.Exists && got == events.Absent || want == events.Absent && got != events.Absent {
		return &events.Conflict{Stream: stream, Want: want, Got: got}
	}
	if got == events.Absent {
		return events.ErrNotFound
	}
	_, err = callLeader(ctx, l.writes, false, func(cc *grpc.ClientConn) (*streams.DeleteResp, error) {
		var trailer metadata.MD
		resp, err := streams.NewStreamsClient(cc).Delete(leaderOnly(ctx), deleteRequest(stream, want), grpc.Trailer(&trailer))
		if err == nil && resp.GetPositionOption() == nil {
			err = unavailable("the server's response does not confirm that the stream was deleted")
			return resp, err
		}
		return resp, translateError(err, trailer, stream)
	})
	if errors.Is(err, errConflictUnknownState) {
		return l.readConflict(ctx, stream, want)
	}
	var wrong *wrongVersionError
	if !errors.As(err, &wrong) {
		return err
	}
	conflict := &events.Conflict{Stream: stream, Want: want, Got: wrong.got}
	if err := l.awaitReadable(ctx, conflict); err != nil {
		return err
	}
	return conflict
}

func deleteRequest(stream string, want events.Expect) *streams.DeleteReq {
	o := &streams.DeleteReq_Options{StreamIdentifier: &shared.StreamIdentifier{StreamName: []byte(stream)}}
	switch rev, at := want.Rev(); {
	case at:
		o.ExpectedStreamRevision = &streams.DeleteReq_Options_Revision{Revision: rev}
	case want == events.Exists:
		o.ExpectedStreamRevision = &streams.DeleteReq_Options_StreamExists{StreamExists: &shared.Empty{}}
	default:
		o.ExpectedStreamRevision = &streams.DeleteReq_Options_Any{Any: &shared.Empty{}}
	}
	return &streams.DeleteReq{Options: o}
}
