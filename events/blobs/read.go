package blobs

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/shardy-network/orchestrator/events"
)

// find returns the verified content of a small blob from the log or a pack. Otherwise it returns the result of
// inBucket, which looks for an object of the blob's own.
func (s *Store) find(
	ctx context.Context, sum [32]byte, inBucket func(key string) ([]byte, error),
) (_ []byte, err error) {
	defer func() { s.backend.failures.read(err) }()
	data, logErr := s.staged(ctx, sum)
	if !mayBeInBucket(logErr) {
		return data, logErr
	}
	// A large blob must stay readable while the log, which the index may need, is unavailable.
	if data, err = s.packs.get(ctx, sum); err == nil {
		return data, nil
	}
	data, objectErr := inBucket(Key(sum))
	damaged := errors.Is(objectErr, ErrCorrupt)
	if !damaged && !errors.Is(objectErr, ErrNotFound) {
		return data, objectErr
	}
	if s.packs.index != nil { // Another process may have written the pack.
		if err = s.packs.index.catchUp(ctx); err == nil {
			data, err = s.packs.get(ctx, sum)
		}
	}
	switch {
	case !errors.Is(err, ErrNotFound):
		return data, err
	case damaged:
		return nil, objectErr
	}
	found, err := s.loose.objectsOf(ctx, sum)
	if err != nil {
		return nil, err
	}
	if found.spare != nil {
		return inBucket(found.spare.Key)
	}
	return nil, logErr // A denied request does not show that the blob is missing.
}

// Get returns the verified content of a blob, or ErrTooLarge if it exceeds limit bytes.
func (s *Store) Get(ctx context.Context, sum [32]byte, limit int64) ([]byte, error) {
	tooLarge := func(size int64) error { return fmt.Errorf("%w: %d bytes, limit %d", ErrTooLarge, size, limit) }
	data, err := s.find(ctx, sum, func(key string) ([]byte, error) {
		r, err := s.loose.openObject(ctx, sum, key)
		if err != nil {
			return nil, err
		}
		if r.left > limit {
			r.Close()
			return nil, tooLarge(r.left)
		}
		return r.readAll()
	})
	if size := int64(len(data)); err == nil && size > limit {
		return nil, tooLarge(size)
	}
	return data, err
}

// staged returns a verified blob from the log.
func (s *Store) staged(ctx context.Context, sum [32]byte) ([]byte, error) {
	if s.stager == nil {
		return nil, ErrNotFound
	}
	data, err := s.stager.Staged(ctx, sum)
	switch {
	case errors.Is(err, events.ErrNotFound):
		return nil, fmt.Errorf("%w: %x", ErrNotFound, sum)
	case errors.Is(err, events.ErrCorrupt):
		return nil, fmt.Errorf("%w: %x: %w", ErrCorrupt, sum, err)
	case err != nil:
		return nil, fmt.Errorf("get blob %x: %w", sum, err)
	case sha256.Sum256(data) != sum:
		return nil, fmt.Errorf("%w: %x", ErrCorrupt, sum)
	}
	return data, nil
}

// mayBeInBucket reports whether the bucket should be tried after the log returned err. A remote log
// may deny access to its blobs to a client that can read the bucket.
func mayBeInBucket(err error) bool {
	return errors.Is(err, ErrNotFound) || errors.Is(err, events.ErrDenied)
}

// Open returns a reader for a blob's content, and its size. If the content does not match the hash,
// either Open returns ErrCorrupt, or Read does so instead of returning the last bytes. The data is
// therefore unverified until all of it has been read.
func (s *Store) Open(ctx context.Context, sum [32]byte) (io.ReadCloser, int64, error) {
	var large *objectReader
	data, err := s.find(ctx, sum, func(key string) ([]byte, error) {
		r, err := s.loose.openObject(ctx, sum, key)
		if err != nil {
			return nil, err
		}
		if s.Packs() && r.left <= events.MaxStagedBytes { // If it is damaged, a pack may have an intact copy.
			return r.readAll()
		}
		large = r
		return nil, nil
	})
	switch {
	case err != nil:
		return nil, 0, err
	case large == nil:
		return io.NopCloser(bytes.NewReader(data)), int64(len(data)), nil
	}
	return countedReader{ReadCloser: large, failures: &s.backend.failures}, large.left, nil
}

// Size returns a blob's length in bytes, usually without reading a large blob. For a blob that any process has
// found to be damaged, the error matches both ErrNotFound and ErrCorrupt.
func (s *Store) Size(ctx context.Context, sum [32]byte) (int64, error) {
	var objectSize int64
	data, err := s.find(ctx, sum, func(key string) ([]byte, error) {
		a, err := s.backend.bucket.Attributes(ctx, key)
		if err != nil {
			return nil, s.loose.readFailure(ctx, sum, err)
		}
		if err := s.loose.verifyIfMarked(ctx, sum); err != nil {
			return nil, err
		}
		objectSize = a.Size
		return nil, nil
	})
	return max(objectSize, int64(len(data))), absentIfDamaged(err)
}

// Has reports whether a blob exists and is not known to be damaged. It reads as little as Size.
func (s *Store) Has(ctx context.Context, sum [32]byte) (bool, error) {
	_, err := s.Size(ctx, sum)
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}
