package blobs

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"gocloud.dev/blob"

	"github.com/shardy-network/orchestrator/events"
)

// find returns the verified content of a small blob from the log or a pack. Otherwise it calls inBucket, which
// returns nil if the blob is an object of its own, and then reports false.
func (s *Store) find(ctx context.Context, sum [32]byte, inBucket func() error) (data []byte, small bool, err error) {
	defer func() { s.failures.read(err) }()
	data, logErr := s.staged(ctx, sum)
	if !mayBeInBucket(logErr) {
		return data, logErr == nil, logErr
	}
	// A large blob must stay readable while the log, which the index may need, is unavailable.
	if data, err = s.packed(ctx, sum); err == nil {
		return data, true, nil
	}
	if err := inBucket(); !errors.Is(err, ErrNotFound) {
		return nil, false, err
	}
	if s.index != nil { // Another process may have written the pack.
		if err = s.index.catchUp(ctx); err == nil {
			data, err = s.packed(ctx, sum)
		}
	}
	if errors.Is(err, ErrNotFound) {
		err = logErr // A denied request does not show that the blob is missing.
	}
	return data, err == nil, err
}

// Get returns the verified content of a blob, or ErrTooLarge if it exceeds limit bytes.
func (s *Store) Get(ctx context.Context, sum [32]byte, limit int64) ([]byte, error) {
	var r *blob.Reader
	data, small, err := s.find(ctx, sum, func() (err error) {
		r, err = s.fromBucket(ctx, sum)
		return err
	})
	if err != nil {
		return nil, err
	}
	size := int64(len(data))
	if !small {
		defer r.Close()
		size = r.Size()
	}
	if size > limit {
		return nil, fmt.Errorf("%w: %d bytes, limit %d", ErrTooLarge, size, limit)
	}
	if small {
		return data, nil
	}
	data = make([]byte, size)
	if _, err := io.ReadFull(r, data); err != nil {
		return nil, s.failures.read(fmt.Errorf("get blob %x: %w", sum, unavailable(ctx, err)))
	}
	if sha256.Sum256(data) != sum {
		return nil, s.failures.read(fmt.Errorf("%w: %x", ErrCorrupt, sum))
	}
	return data, nil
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

func (s *Store) fromBucket(ctx context.Context, sum [32]byte) (*blob.Reader, error) {
	r, err := s.bucket.NewReader(ctx, Key(sum), nil)
	if err != nil {
		return nil, s.readFailure(ctx, sum, err)
	}
	if size := r.Size(); size < 0 || size > s.max {
		r.Close()
		return nil, fmt.Errorf("%w: %x has the invalid size of %d bytes", ErrCorrupt, sum, size)
	}
	return r, nil
}

// readFailure classifies a failed read of the bucket. It returns ErrNotFound only if the blob is
// missing and the file set by RequireMarker, if any, shows that the right bucket is mounted.
func (s *Store) readFailure(ctx context.Context, sum [32]byte, err error) error {
	if !isNotFound(err) {
		return fmt.Errorf("blob %x: %w", sum, unavailable(ctx, err))
	}
	if err := s.checkMarker(ctx); err != nil {
		return fmt.Errorf("blob %x: %w", sum, err)
	}
	return fmt.Errorf("%w: %x", ErrNotFound, sum)
}

// Open returns a reader for a blob's content, and its size. If the content does not match the hash,
// Read returns ErrCorrupt instead of io.EOF. The data is therefore unverified until Read has
// returned io.EOF.
func (s *Store) Open(ctx context.Context, sum [32]byte) (io.ReadCloser, int64, error) {
	var r *blob.Reader
	data, small, err := s.find(ctx, sum, func() (err error) {
		r, err = s.fromBucket(ctx, sum)
		return err
	})
	switch {
	case err != nil:
		return nil, 0, err
	case small:
		return io.NopCloser(bytes.NewReader(data)), int64(len(data)), nil
	}
	return &verifyingReader{r: r, hash: sha256.New(), sum: sum, failures: &s.failures}, r.Size(), nil
}

// Size returns a blob's length in bytes, without reading a large blob.
func (s *Store) Size(ctx context.Context, sum [32]byte) (size int64, err error) {
	data, small, err := s.find(ctx, sum, func() error {
		a, err := s.bucket.Attributes(ctx, Key(sum))
		if err != nil {
			return s.readFailure(ctx, sum, err)
		}
		size = a.Size
		return nil
	})
	if small {
		size = int64(len(data))
	}
	return size, err
}

// Has reports whether a blob exists, without reading a large blob.
func (s *Store) Has(ctx context.Context, sum [32]byte) (bool, error) {
	_, err := s.Size(ctx, sum)
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}
