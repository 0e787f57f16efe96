package blobs

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/errgroup"
)

// A looseStore holds the blobs that are objects of their own, named by [Key]. It is safe for concurrent use.
type looseStore struct {
	backend *backend
	max     int64  // in bytes; a larger object counts as damaged
	id      string // distinguishes the removal marks of this store from those of others

	// stripes are locks, indexed by the first byte of a blob's hash. One is held while a blob in
	// the bucket is written, or checked and removed, so that a sweep cannot remove a blob that is
	// being put.
	stripes [256]sync.Mutex
	// written holds the blobs that this process recently wrote to the bucket. If such a blob still
	// exists, it is complete and durable.
	written *lru.Cache[[32]byte, struct{}]
}

func newLooseStore(b *backend, maxBytes int64) *looseStore {
	return &looseStore{backend: b, max: maxBytes, id: rand.Text(), written: newCache[[32]byte, struct{}](maxRecentWrites)}
}

// forget makes the next upload of each blob write it again.
func (s *looseStore) forget(sums [][32]byte) {
	for _, sum := range sums {
		s.written.Remove(sum)
	}
}

// upload writes a blob to the bucket. If this process wrote the blob recently and it still exists,
// upload only renews it.
func (s *looseStore) upload(ctx context.Context, sum [32]byte, data []byte) error {
	stripe := &s.stripes[sum[0]]
	stripe.Lock()
	defer stripe.Unlock()
	if s.touchWritten(ctx, sum, data) {
		return nil
	}
	return s.write(ctx, sum, sourceOf(data))
}

// write writes a blob to the bucket, whether or not it is there.
func (s *looseStore) write(ctx context.Context, sum [32]byte, from source) error {
	if err := s.writeSafely(ctx, sum, from); err != nil {
		return fmt.Errorf("put blob: %w", err)
	}
	s.written.Add(sum, struct{}{})
	s.backend.keepReserve(ctx)
	return nil
}

// touchWritten is like touch, for a blob that this process has recently written under its own key. A file
// is probably still in the page cache then, so it is compared with the content.
func (s *looseStore) touchWritten(ctx context.Context, sum [32]byte, data []byte) bool {
	if !s.written.Contains(sum) {
		return false
	}
	size, ok := s.touch(ctx, sum)
	return ok && size == int64(len(data)) && (s.backend.dir == nil || s.backend.dir.beginsWith(Key(sum), data))
}

// uploadEach stores each blob under its own key.
func (s *looseStore) uploadEach(ctx context.Context, blobs []packedBlob) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelPuts)
	for _, b := range blobs {
		group.Go(func() error { return s.upload(ctx, b.sum, b.data) })
	}
	return group.Wait()
}

// readFailure classifies a failed read of the bucket. It returns ErrNotFound only if the blob is
// missing and the file set by RequireMarker, if any, shows that the right bucket is mounted.
func (s *looseStore) readFailure(ctx context.Context, sum [32]byte, err error) error {
	if !isNotFound(err) {
		return fmt.Errorf("blob %x: %w", sum, unavailable(ctx, err))
	}
	if err := s.backend.checkMarker(ctx); err != nil {
		return fmt.Errorf("blob %x: %w", sum, err)
	}
	return fmt.Errorf("%w: %x", ErrNotFound, sum)
}
