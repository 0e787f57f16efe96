package orchestrator

import (
	"context"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// store is the blob store in the shape that the rooms above it want.
type blobStore struct{ *blobs.Store }

func (s blobStore) Get(ctx context.Context, sum [32]byte) ([]byte, error) {
	data, err := s.Store.Get(ctx, sum, blobs.DefaultMaxBytes)
	return data, asLogError(err)
}

func (s blobStore) Put(ctx context.Context, data []byte) (*eventv1.BlobRef, error) {
	ref, err := s.Store.Put(ctx, data)
	if err != nil {
		return nil, asLogError(err)
	}
	return &eventv1.BlobRef{Sha256: ref.Sum[:], Size: ref.Size}, nil
}

// asLogError makes an error of the blob store match the log's error of the same meaning, for callers that do not know the
// store.
func asLogError(err error) error {
	switch {
	case errors.Is(err, blobs.ErrNotFound) && !errors.Is(err, events.ErrNotFound):
		return fmt.Errorf("%w: %w", events.ErrNotFound, err)
	case errors.Is(err, blobs.ErrUnavailable):
		return unavailableStore{err}
	}
	return err
}

// unavailableStore matches events.ErrUnavailable, and keeps a message that names the blob store.
type unavailableStore struct{ error }

func (e unavailableStore) Unwrap() []error { return []error{e.error, events.ErrUnavailable} }

// courier lets the host be built before the door. Nothing is delivered until the host is started, which is after.
type courier struct{ o *Orchestrator }

func (c courier) Deliver(t actors.Task, restored bool) { c.o.gateway.Deliver(t, restored) }

func (c courier) Recall(worker []byte, token uint64, reason string) {
	c.o.gateway.Recall(worker, token, reason)
}
