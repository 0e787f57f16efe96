package orchestrator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// store is the blob store in the shape that the rooms above it want.
type store struct{ *blobs.Store }

func (s store) Get(ctx context.Context, sum [32]byte) ([]byte, error) {
	data, err := s.Store.Get(ctx, sum, blobs.DefaultMaxBytes)
	return data, notFound(err)
}

func (s store) Put(ctx context.Context, data []byte) (*eventv1.BlobRef, error) {
	ref, err := s.Store.Put(ctx, data)
	if err != nil {
		return nil, err
	}
	return &eventv1.BlobRef{Sha256: ref.Sum[:], Size: ref.Size}, nil
}

// notFound says in the log's words that a blob is not there, for rooms that do not know the store.
func notFound(err error) error {
	if errors.Is(err, blobs.ErrNotFound) && !errors.Is(err, events.ErrNotFound) {
		return fmt.Errorf("%w: %w", events.ErrNotFound, err)
	}
	return err
}

// retried is the blob store of the host, which fails a pipeline on any error. It waits out an outage instead.
type retried struct{ host.Blobs }

func (r retried) Get(ctx context.Context, sum [32]byte) ([]byte, error) {
	return whenAvailable(ctx, func() ([]byte, error) { return r.Blobs.Get(ctx, sum) })
}

func (r retried) Put(ctx context.Context, data []byte) (*eventv1.BlobRef, error) {
	return whenAvailable(ctx, func() (*eventv1.BlobRef, error) { return r.Blobs.Put(ctx, data) })
}

// whenAvailable repeats a call while the bucket or the log is unavailable, until ctx ends.
func whenAvailable[T any](ctx context.Context, call func() (T, error)) (T, error) {
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		v, err := call()
		if !errors.Is(err, blobs.ErrUnavailable) && !errors.Is(err, events.ErrUnavailable) {
			return v, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return v, err
		}
	}
}

// courier lets the host be built before the door. Nothing is delivered until the host is started, which is after.
type courier struct{ o *Orchestrator }

func (c courier) Deliver(t actors.Task, restored bool) { c.o.door.Deliver(t, restored) }

func (c courier) Recall(worker []byte, token uint64, reason string) {
	c.o.door.Recall(worker, token, reason)
}
