package blobs

import (
	"context"
	"slices"
	"time"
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
	if data, err = s.packed(ctx, sum); err != nil {
		if size, ok := s.touch(ctx, sum); ok {
			return size, nil
		}
		if data, err = s.Get(ctx, sum, s.max); err != nil {
			return 0, err
		}
	}
	if !s.Packs() {
		return int64(len(data)), s.upload(ctx, sum, data)
	}
	_, err = s.Put(ctx, data)
	return int64(len(data)), err
}

// touch resets the age of a blob in the bucket without writing its content. In an object store it
// only checks that the blob is younger than objectStoreSlack. If it reports false, the caller must
// write the blob.
func (s *Store) touch(ctx context.Context, sum [32]byte) (size int64, ok bool) {
	if s.dir != nil {
		size, ok = s.dir.touch(Key(sum))
		return size, ok && s.verifyIfMarked(ctx, sum) == nil
	}
	a, err := s.bucket.Attributes(ctx, Key(sum))
	if err != nil {
		return 0, false
	}
	return a.Size, s.isYoung(a.ModTime) && s.verifyIfMarked(ctx, sum) == nil
}

// touchPacked resets the age of a pack, and thus of all its blobs. It reports false unless the pack has the blob and
// will keep it.
func (s *Store) touchPacked(ctx context.Context, id packID, sum [32]byte) bool {
	p, _, err := s.fromPack(ctx, id, sum)
	switch {
	case err != nil:
		return false
	case s.dir != nil:
		return s.dir.touchPack(id, p.size)
	case s.isYoung(p.written):
		return true
	case s.slack == 0 || s.rewritePack(ctx, id) != nil: // Without slack, every blob would rewrite its pack.
		return false
	}
	p, _, err = s.fromPack(ctx, id, sum)
	return err == nil && s.isYoung(p.written)
}

// isYoung reports whether an object that was written at the given time needs no renewal.
func (s *Store) isYoung(written time.Time) bool { return time.Since(written) < s.slack }

// rewritePack renews a pack in an object store by writing it again under its key, unless it is young. Concurrent calls
// share one write.
//
// An ETag is usually a hash of the content, so a concurrent sweep would not notice a write of the same bytes. The
// renewal therefore changes the order of the blobs. A pack with a single blob cannot be renewed, and stays old.
func (s *Store) rewritePack(ctx context.Context, id packID) error {
	_, err, _ := s.renewals.Do(string(id[:]), func() (any, error) {
		defer s.packs.Remove(id)
		return s.editPack(ctx, id, func(f packFile) ([]packedBlob, bool) {
			if len(f.blobs) < 2 || s.isYoung(f.written) {
				return nil, false
			}
			return slices.Concat(f.blobs[1:], f.blobs[:1]), true
		})
	})
	return err
}
