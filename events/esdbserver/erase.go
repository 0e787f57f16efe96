package esdbserver

import (
	"context"
	"errors"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
	"github.com/shardy-network/orchestrator/events/logread"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// erase removes staged blobs from all files of the log. It may rewrite many segments, so only the
// client limits its duration.
func (s *Server) erase(ss *grpc.GenericServerStream[esdbv1.EraseRequest, esdbv1.EraseResponse]) error {
	ctx, cancel := s.withShutdown(ss.Context())
	defer cancel()
	st, err := s.stager(ctx)
	if err != nil {
		return err
	}
	if s.cfg.ReadOnly {
		return denied("the server is read-only")
	}
	log, ok := st.(events.Eraser)
	if !ok {
		return events.ErrUnsupported
	}
	f := logread.Fence{Log: s.log}
	var last *esdbv1.EraseRequest
	sums, err := receiveSums(func() (*esdbv1.EraseRequest, error) {
		q, err := ss.Recv()
		if err == nil {
			f.Stream = q.FenceStream
			f.Rev = q.FenceRevision
			last = q
		}
		return q, err
	})
	if err != nil {
		return err
	}
	// The caller's successor makes its own call before the blobs can be staged again. The lock keeps that call from
	// coming between this check and the erasure.
	s.erasing.Lock()
	defer s.erasing.Unlock()
	if err := f.Check(ctx); err != nil {
		return refuse(codes.FailedPrecondition, err.Error())
	}
	switch err := eraseStep(ctx, log, last, sums); {
	case err == nil:
		return ss.SendAndClose(new(esdbv1.EraseResponse))
	case ctx.Err() != nil, errors.Is(err, events.ErrUnsupported):
		return err
	default: // The text names the file that the operator must repair.
		return refuse(codes.FailedPrecondition, err.Error())
	}
}

// eraseStep performs the step of an erasure that q names. A log without steps erases at once, and so has nothing to purge.
func eraseStep(ctx context.Context, log events.Eraser, q *esdbv1.EraseRequest, sums [][32]byte) error {
	purger, hasSteps := log.(events.Purger)
	switch {
	case hasSteps && q.GetStep() == esdbv1.EraseStep_ERASE_STEP_REMOVE:
		return purger.RemoveStaged(ctx, q.Series, sums)
	case hasSteps && q.GetStep() == esdbv1.EraseStep_ERASE_STEP_PURGE:
		return purger.PurgeStaged(ctx, q.Series)
	}
	return log.EraseStaged(ctx, sums)
}

func receiveSums(receive func() (*esdbv1.EraseRequest, error)) (sums [][32]byte, err error) {
	for {
		q, err := receive()
		switch {
		case err == io.EOF:
			return sums, nil
		case err != nil:
			return nil, err
		case len(q.GetHashes())%32 != 0:
			return nil, invalid("the blob hashes have %d bytes, want a multiple of 32", len(q.GetHashes()))
		case len(sums)+len(q.GetHashes())/32 > linkwire.MaxErased:
			return nil, invalid("a call may erase at most %d blobs", linkwire.MaxErased)
		}
		for sum := range slices.Chunk(q.GetHashes(), 32) {
			sums = append(sums, [32]byte(sum))
		}
	}
}
