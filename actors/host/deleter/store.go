package deleter

import (
	"context"
	"io"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
)

// A Store is a blob store whose writes wait while a round of erasure lists their content.
type Store struct {
	*blobs.Store
	gate *Gate
}

// Store returns the store through which the process MUST write all content that facts can use.
func (g *Gate) Store() Store { return Store{Store: g.store, gate: g} }

// Put is like [blobs.Store.Put].
func (s Store) Put(ctx context.Context, data []byte) (blobs.Ref, error) {
	return s.PutBlob(ctx, events.NewBlob(data))
}

// PutBlob is like [blobs.Store.PutBlob].
func (s Store) PutBlob(ctx context.Context, content events.Blob) (blobs.Ref, error) {
	leave, err := s.gate.await(ctx, content.Sum())
	if err != nil {
		return blobs.Ref{}, err
	}
	defer leave()
	return s.Store.PutBlob(ctx, content)
}

// PutBatched is like [blobs.Store.PutBatched].
func (s Store) PutBatched(ctx context.Context, content events.Blob) (blobs.Ref, error) {
	leave, err := s.gate.await(ctx, content.Sum())
	if err != nil {
		return blobs.Ref{}, err
	}
	defer leave()
	return s.Store.PutBatched(ctx, content)
}

// PutAll is like [blobs.Store.PutAll].
func (s Store) PutAll(ctx context.Context, content []events.Blob) error {
	sums := make([][32]byte, len(content))
	for i := range content {
		sums[i] = content[i].Sum()
	}
	leave, err := s.gate.await(ctx, sums...)
	if err != nil {
		return err
	}
	defer leave()
	return s.Store.PutAll(ctx, content)
}

// PutStream is like [blobs.Store.PutStream].
func (s Store) PutStream(ctx context.Context, ref blobs.Ref, open func() (io.ReadCloser, error)) error {
	leave, err := s.gate.await(ctx, ref.Sum)
	if err != nil {
		return err
	}
	defer leave()
	return s.Store.PutStream(ctx, ref, open)
}

// JoinBlocks is like [blobs.Store.JoinBlocks].
func (s Store) JoinBlocks(ctx context.Context, u blobs.Upload) error {
	leave, err := s.gate.await(ctx, u.Content.Sum)
	if err != nil {
		return err
	}
	defer leave()
	return s.Store.JoinBlocks(ctx, u)
}

// Renew is like [blobs.Store.Renew].
func (s Store) Renew(ctx context.Context, sum [32]byte) (int64, error) {
	leave, err := s.gate.await(ctx, sum)
	if err != nil {
		return 0, err
	}
	defer leave()
	return s.Store.Renew(ctx, sum)
}
