package esdbserver

import (
	"context"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// stager is the log as a keeper of blobs. They are the cluster's alone: who may read the log may not read what workers
// have computed before it is decided.
func (s *Server) stager(ctx context.Context) (events.Stager, error) {
	if who := callerOf(ctx); who.role != RoleCluster {
		return nil, denied("%s may not use the blobs beside the log, which are for the role cluster", who.name)
	}
	st, ok := s.log.(events.Stager)
	if !ok {
		return nil, events.ErrUnsupported
	}
	return st, nil
}

// stage keeps a blob beside the log before any append that is begun later.
func (s *Server) stage(ctx context.Context, b *esdbv1.LinkBlob) error {
	st, err := s.stager(ctx)
	if err != nil {
		return err
	}
	if s.cfg.ReadOnly {
		return denied("the server is read-only")
	}
	if len(b.GetSha256()) != 32 {
		return invalid("a blob's name of %d bytes", len(b.GetSha256()))
	}
	blob := events.NewBlob(b.GetData())
	if blob.Sum() != [32]byte(b.GetSha256()) {
		return fmt.Errorf("%w: blob is not what its sum says", events.ErrInvalid)
	}
	return st.Stage(ctx, blob)
}

func (s *Server) staged(ctx context.Context, q *esdbv1.StagedRequest) (*esdbv1.StagedResponse, error) {
	st, err := s.stager(ctx)
	if err != nil {
		return nil, err
	}
	if len(q.GetSha256()) != 32 {
		return nil, invalid("a blob's name of %d bytes", len(q.GetSha256()))
	}
	data, err := st.Staged(ctx, [32]byte(q.GetSha256()))
	if errors.Is(err, events.ErrNotFound) {
		return &esdbv1.StagedResponse{}, nil
	}
	if err != nil {
		return nil, err
	}
	return &esdbv1.StagedResponse{Blob: &esdbv1.LinkBlob{Sha256: q.GetSha256(), Data: data}}, nil
}
