package blobs

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/events/blocks"
)

// A sweep, which removes unused blobs and may run in another process, determines a blob's age from
// its modification time. Put and Renew therefore update that time before they report that a blob is
// in the bucket.

// objectStoreSlack is how far a blob's modification time in an object store may lag behind its last
// Put or Renew. An object store can update that time only by writing the whole blob again, so a
// recently written blob is left as it is. Sweep adds this slack to the minimum age of the blobs
// that it removes.
const objectStoreSlack = 10 * time.Minute

// Renew resets a blob's age as Put does, so that a sweep keeps it until an event refers to it. It
// returns the blob's size, or fails as Size does. It does not renew a blob that is staged in the log,
// because the log is swept only while it accepts no appends.
func (s *Store) Renew(ctx context.Context, sum [32]byte) (int64, error) {
	size, err := s.renew(ctx, sum)
	return size, absentIfDamaged(err)
}

func (s *Store) renew(ctx context.Context, sum [32]byte) (int64, error) {
	data, err := s.staged(ctx, sum)
	if !mayBeInBucket(err) {
		return int64(len(data)), err
	}
	if data, err = s.packs.get(ctx, sum); err != nil {
		if size, ok := s.loose.touch(ctx, sum); ok {
			return size, nil
		}
		data, err = s.Get(ctx, sum, blocks.Threshold)
		if errors.Is(err, ErrTooLarge) {
			return s.rewrite(ctx, sum)
		}
		if err != nil {
			return 0, err
		}
	}
	if !s.Packs() {
		return int64(len(data)), s.loose.upload(ctx, sum, data)
	}
	_, err = s.Put(ctx, data)
	return int64(len(data)), err
}

// rewrite renews a large blob by copying it onto itself.
func (s *Store) rewrite(ctx context.Context, sum [32]byte) (int64, error) {
	size, err := s.Size(ctx, sum)
	if err != nil {
		return 0, err
	}
	return size, s.PutStream(ctx, Ref{Sum: sum, Size: uint64(size)}, func() (io.ReadCloser, error) {
		r, _, err := s.Open(ctx, sum)
		return r, err
	})
}

// touch resets the age of a blob in the bucket without writing its content. In an object store it
// only checks that the blob is younger than objectStoreSlack. If it reports false, the caller must
// write the blob.
func (s *looseStore) touch(ctx context.Context, sum [32]byte) (size int64, ok bool) {
	found, err := s.objectsOf(ctx, sum)
	if err != nil || found.safe == nil || found.safeKey != Key(sum) {
		return 0, false
	}
	size = found.safe.Size
	ok = s.backend.isYoung(found.safe.ModTime)
	if s.backend.dir != nil {
		size, ok = s.backend.dir.touch(Key(sum))
	}
	return size, ok && (!found.damaged || s.verifyIfMarked(ctx, sum) == nil)
}

// touchPacked resets the age of a pack, and thus of all its blobs. It reports false unless the pack has the blob and
// will keep it.
func (s *packStore) touchPacked(ctx context.Context, id packID, sum [32]byte) bool {
	p, _, err := s.fromPack(ctx, id, sum)
	switch {
	case err != nil:
		return false
	case s.backend.dir != nil:
		return s.backend.dir.touchPack(id, p.size)
	case s.backend.isYoung(p.written):
		return true
	case s.backend.slack == 0 || s.rewritePack(ctx, id) != nil: // Without slack, every blob would rewrite its pack.
		return false
	}
	p, _, err = s.fromPack(ctx, id, sum)
	return err == nil && s.backend.isYoung(p.written)
}

// rewritePack renews a pack in an object store by writing it again under its key, unless it is young. Concurrent calls
// share one write.
//
// An ETag is usually a hash of the content, so a concurrent sweep would not notice a write of the same bytes. The
// renewal therefore changes the order of the blobs. A pack with a single blob cannot be renewed, and stays old.
func (s *packStore) rewritePack(ctx context.Context, id packID) error {
	_, err, _ := s.renewals.Do(string(id[:]), func() (any, error) {
		defer s.cache.Remove(id)
		return s.editPack(ctx, id, func(f packFile) ([]packedBlob, bool) {
			if len(f.blobs) < 2 || s.backend.isYoung(f.written) {
				return nil, false
			}
			return slices.Concat(f.blobs[1:], f.blobs[:1]), true
		})
	})
	return err
}

// touchKnown resets the age of a pack that has the blob, and reports whether it found one. Unless search is set, it
// considers only recently used blobs. The store must have an index.
func (s *packStore) touchKnown(ctx context.Context, sum [32]byte, search bool) bool {
	if id, ok := s.inPacks.Get(sum); ok {
		return s.touchPacked(ctx, id, sum)
	}
	if !search || s.logFailed.Load() { // The first search needs the log.
		return false
	}
	ids, err := s.index.packsOf(ctx, sum, 1)
	return err == nil && len(ids) > 0 && s.touchPacked(ctx, ids[0], sum)
}
