package esdbserver

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
	"github.com/shardy-network/orchestrator/events/logread"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

type dropStream = grpc.GenericServerStream[esdbv1.DropRequest, esdbv1.Empty]

// drop handles the Drop method of linkService. It may free many segments, so only the client limits its duration.
func (s *Server) drop(ss *dropStream) error {
	ctx, cancel := s.withShutdown(ss.Context())
	defer cancel()
	if principal := callerOf(ctx); principal.role != RoleCluster {
		return denied("%s may not drop history, which requires the role cluster", principal.name)
	}
	if s.cfg.ReadOnly {
		return denied("the server is read-only")
	}
	log, ok := s.log.(events.Dropper)
	if !ok {
		return events.ErrUnsupported
	}
	// Only one drop is in memory at a time.
	select {
	case s.dropping <- struct{}{}:
		defer func() { <-s.dropping }()
	case <-ctx.Done():
		return ctx.Err()
	}
	d, err := s.receiveDrop(ctx, ss)
	if err != nil {
		return err
	}
	switch err := log.Drop(ctx, d); {
	case err == nil:
		return ss.SendAndClose(new(esdbv1.Empty))
	case errors.Is(err, events.ErrConflict):
		return refuse(codes.FailedPrecondition, err.Error(), "exception", linkwire.DropConflict)
	case ctx.Err() != nil, translate("", err) != nil:
		return err
	default: // The text may name the space that the operator must free.
		return refuse(codes.FailedPrecondition, err.Error(), "exception", linkwire.DropFailed)
	}
}

// receiveDrop reads all messages of a call. The log checks the result.
func (s *Server) receiveDrop(ctx context.Context, ss *dropStream) (events.Drop, error) {
	var x linkwire.DropDecoder
	for {
		m, err := ss.Recv()
		if err == io.EOF {
			break
		}
		if err == nil {
			err = x.Add(m)
		}
		if err != nil {
			return events.Drop{}, err
		}
	}
	announcement := &x.Drop.Announcement
	if len(announcement.Events) == 0 {
		return x.Drop, nil
	}
	want, err := expectFromNumber(x.Expected)
	if err != nil {
		return events.Drop{}, err
	}
	announcement.Want = want
	return x.Drop, s.checkWriteRole(ctx, announcement.Stream)
}

// maxPageBytes is the size from which readStreams sends the records that it has collected.
const maxPageBytes = 256 << 10

type streamsStream = grpc.GenericServerStream[esdbv1.ReadStreamsRequest, esdbv1.FollowResponse]

// readStreams handles the ReadStreams method of linkService. It shows the streams as a drop finds them, without regard
// to their metadata, and so it requires the same role.
func (s *Server) readStreams(q *esdbv1.ReadStreamsRequest, ss *streamsStream) error {
	ctx := ss.Context()
	if principal := callerOf(ctx); principal.role != RoleCluster {
		return denied("%s may not read several streams at once, which requires the role cluster", principal.name)
	}
	if len(q.GetStreams()) > logread.MaxStreams {
		return invalid("a read may name at most %d streams", logread.MaxStreams)
	}
	var page []byte
	for r, err := range logread.Streams(ctx, s.log, q.GetStreams()) {
		if err != nil {
			return err
		}
		page = linkwire.AppendRecord(page, &r)
		if len(page) < maxPageBytes {
			continue
		}
		if err := ss.SendMsg(encoded(page)); err != nil {
			return err
		}
		page = nil
	}
	return ss.SendMsg(encoded(page))
}

// readsHorizon reports whether a read asks only for the description of the latest drop. No ACL applies to it, because
// every reader needs it to interpret what it finds.
func readsHorizon(o *esdbv1.ReadOptions) bool {
	from := o.GetStream()
	return nameOf(from.GetStreamIdentifier()) == events.BaseStream && from.GetEnd() == nil && from.GetRevision() == 0 &&
		o.GetDirection() != esdbv1.Direction_DIRECTION_BACKWARDS && o.GetCount() == 1
}
