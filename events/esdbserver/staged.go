package esdbserver

import (
	"context"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// maxStagedReads limits the blobs of one Staged call, and so its response to 4 MiB.
const maxStagedReads = 64

// stager returns the log as an events.Stager. Only RoleCluster may use staged blobs, because a user
// who may read the log must not see the outputs of workers before the verdict.
func (s *Server) stager(ctx context.Context) (events.Stager, error) {
	if principal := callerOf(ctx); principal.role != RoleCluster {
		return nil, denied("%s may not use staged blobs, which require the role cluster", principal.name)
	}
	st, ok := s.log.(events.Stager)
	if !ok {
		return nil, events.ErrUnsupported
	}
	return st, nil
}

// stage stages a blob, so that it is durable no later than any append that begins afterwards.
func (s *Server) stage(ctx context.Context, b linkwire.Blob) error {
	st, err := s.stager(ctx)
	if err != nil {
		return err
	}
	if s.cfg.ReadOnly {
		return denied("the server is read-only")
	}
	if len(b.Sum) != 32 {
		return invalid("the blob hash has %d bytes, want 32", len(b.Sum))
	}
	blob := events.NewBlob(b.Data)
	if blob.Sum() != [32]byte(b.Sum) {
		return fmt.Errorf("%w: the content of the blob does not match its hash", events.ErrInvalid)
	}
	return st.Stage(ctx, blob)
}

func (s *Server) staged(ctx context.Context, q *esdbv1.StagedRequest) (*esdbv1.StagedResponse, error) {
	st, err := s.stager(ctx)
	if err != nil {
		return nil, err
	}
	if n := 1 + len(q.GetMore()); n > maxStagedReads {
		return nil, invalid("a call may read at most %d blobs, not %d", maxStagedReads, n)
	}
	a, err := readStaged(ctx, st, q.GetSha256())
	if err != nil {
		return nil, err
	}
	for _, sum := range q.GetMore() {
		more, err := readStaged(ctx, st, sum)
		if err != nil {
			return nil, err
		}
		a.More = append(a.More, more)
	}
	return a, nil
}

func readStaged(ctx context.Context, st events.Stager, sum []byte) (*esdbv1.StagedResponse, error) {
	if len(sum) != 32 {
		return nil, invalid("the blob hash has %d bytes, want 32", len(sum))
	}
	data, err := st.Staged(ctx, [32]byte(sum))
	if errors.Is(err, events.ErrNotFound) {
		return &esdbv1.StagedResponse{}, nil
	}
	if err != nil {
		return nil, err
	}
	return &esdbv1.StagedResponse{Blob: &esdbv1.LinkBlob{Sha256: sum, Data: data}}, nil
}
