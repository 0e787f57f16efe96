package orchestrator

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// blobStore adapts the blob store to the interfaces that the actor host and the worker gateway
// expect.
type blobStore struct{ Store contentStore }

// contentStore is the part of [blobs.Store] that a blobStore uses.
type contentStore interface {
	Get(ctx context.Context, sum [32]byte, limit int64) ([]byte, error)
	PutBlob(ctx context.Context, content events.Blob) (blobs.Ref, error)
	PutBatched(ctx context.Context, content events.Blob) (blobs.Ref, error)
	Size(ctx context.Context, sum [32]byte) (int64, error)
	Open(ctx context.Context, sum [32]byte) (io.ReadCloser, int64, error)
	Packs() bool
}

func (s blobStore) Open(ctx context.Context, sum [32]byte) (io.ReadCloser, int64, error) {
	content, size, err := s.Store.Open(ctx, sum)
	if err != nil {
		return nil, size, asLogError(err)
	}
	return blobReader{content}, size, nil
}

// blobReader applies asLogError, so that an outage in the middle of a blob counts as one.
type blobReader struct{ io.ReadCloser }

func (r blobReader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	return n, asLogError(err)
}

func (s blobStore) Size(ctx context.Context, sum [32]byte) (int64, error) {
	return s.Store.Size(ctx, sum)
}

func (s blobStore) Packs() bool { return s.Store.Packs() }

func (s blobStore) Get(ctx context.Context, sum [32]byte) ([]byte, error) {
	data, err := s.Store.Get(ctx, sum, blobs.DefaultMaxBytes)
	return data, asLogError(err)
}

func (s blobStore) Put(ctx context.Context, data []byte) (*eventv1.BlobRef, error) {
	return s.PutBlob(ctx, events.NewBlob(data))
}

func (s blobStore) PutBlob(ctx context.Context, content events.Blob) (*eventv1.BlobRef, error) {
	return blobRef(s.Store.PutBlob(ctx, content))
}

func (s blobStore) PutBatched(ctx context.Context, content events.Blob) (*eventv1.BlobRef, error) {
	return blobRef(s.Store.PutBatched(ctx, content))
}

func blobRef(ref blobs.Ref, err error) (*eventv1.BlobRef, error) {
	if err != nil {
		return nil, asLogError(err)
	}
	return &eventv1.BlobRef{Sha256: ref.Sum[:], Size: ref.Size}, nil
}

// asLogError wraps a blob store error so that it also matches the equivalent error of package
// events, for callers that do not import the store.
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

// courier forwards the actor host's tasks to the worker gateway. The indirection lets the host be
// built before the gateway. The host sends no task until it is started, and the gateway exists by
// then.
type courier struct{ o *Orchestrator }

func (c courier) Deliver(t actors.Task, restored bool) { c.o.gateway.Deliver(t, restored) }

func (c courier) Recall(worker []byte, token uint64, reason string) {
	c.o.gateway.Recall(worker, token, reason)
}
