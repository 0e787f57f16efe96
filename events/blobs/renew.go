package blobs

import (
	"context"
	"time"
)

// A sweep, possibly in another process, determines a blob's age from its modification time. Every
// call that acknowledges a blob in the bucket therefore updates that time first.

// objectStoreSlack is how far the modification time in an object store may lag behind the last acknowledgement. There the
// time changes only by writing the whole blob again. A sweep adds the slack to its minimum age.
const objectStoreSlack = 10 * time.Minute

// Renew resets a blob's age as Put does, so that a sweep keeps it until an event refers to it. It
// returns the blob's size, or ErrNotFound. It does not renew a blob that is staged in the log,
// because the log is swept only while it accepts no appends.
func (s *Store) Renew(ctx context.Context, sum [32]byte) (int64, error) {
	data, err := s.staged(ctx, sum)
	if !mayBeInBucket(err) {
		return int64(len(data)), err
	}
	if size, ok := s.touch(ctx, sum); ok {
		return size, nil
	}
	if data, err = s.Get(ctx, sum, s.max); err != nil {
		return 0, err
	}
	return int64(len(data)), s.upload(ctx, sum, data)
}

// touch renews a blob in the bucket without writing it. If it reports false, the blob must be written.
func (s *Store) touch(ctx context.Context, sum [32]byte) (size int64, ok bool) {
	if s.dir != nil {
		return s.dir.touch(Key(sum))
	}
	a, err := s.bucket.Attributes(ctx, Key(sum))
	if err != nil {
		return 0, false
	}
	return a.Size, time.Since(a.ModTime) < s.slack
}
