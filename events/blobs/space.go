package blobs

import "context"

// Space limits the content that a store writes to local disks.
type Space interface {
	// Take admits a write of some bytes, or returns the reason why they do not fit. The store calls done when an
	// admitted write has ended. Take MUST be safe for concurrent use.
	Take(bytes int64) (done func(), err error)
}

// maxUncounted is the size of the largest blob that is written even to a full disk. It is comparable to the events that
// come with it, and a process needs such blobs to start and to admit workers.
const maxUncounted = 4 << 10

// A spaceError is a refusal by Space. It matches ErrUnavailable, because the write can succeed later.
type spaceError struct{ error }

func (e spaceError) Unwrap() []error { return []error{e.error, ErrUnavailable} }

// withSpace calls write unless the given number of bytes do not fit.
func (b *backend) withSpace(bytes int64, write func() error) error {
	if b.space == nil || bytes <= maxUncounted {
		return write()
	}
	done, err := b.space.Take(bytes)
	if err != nil {
		return spaceError{err}
	}
	defer done()
	return write()
}

// writeContent writes a blob or a new pack to the bucket.
func (b *backend) writeContent(ctx context.Context, key string, from source) error {
	if b.dir == nil {
		return b.writeFrom(ctx, key, from)
	}
	return b.withSpace(from.size, func() error { return b.writeFrom(ctx, key, from) })
}
