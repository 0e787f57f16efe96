package blobs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
)

// A marker is a small named object at the top level of the bucket. It is not a blob, and sweeps
// ignore it.
type marker struct {
	name string
	data []byte
}

// maxMarkerBytes is the maximum number of bytes that ReadMarker reads.
const maxMarkerBytes = 16 << 10

// ReadMarker returns the content of a marker, or ErrNotFound.
func (s *Store) ReadMarker(ctx context.Context, name string) ([]byte, error) {
	return s.backend.readMarker(ctx, name)
}

func (b *backend) readMarker(ctx context.Context, name string) ([]byte, error) {
	r, err := b.bucket.NewReader(ctx, name, nil)
	if isNotFound(err) {
		return nil, fmt.Errorf("%w: %s", ErrNotFound, name)
	}
	if err != nil {
		return nil, unavailable(ctx, err)
	}
	defer r.Close()
	data, err := io.ReadAll(io.LimitReader(r, maxMarkerBytes))
	return data, unavailable(ctx, err)
}

// WriteMarker durably creates or replaces a marker.
func (s *Store) WriteMarker(ctx context.Context, name string, data []byte) error {
	return s.backend.writeChecked(ctx, name, data)
}

// DeleteMarker removes a marker. It is not an error if the marker does not exist.
func (s *Store) DeleteMarker(ctx context.Context, name string) error {
	return unavailable(ctx, ignoreNotFound(s.backend.bucket.Delete(ctx, name)))
}

// RequireMarker makes the store treat the bucket as unavailable whenever it lacks a marker with
// this name and content. This distinguishes a missing directory or an empty mount point from a
// missing blob.
func (s *Store) RequireMarker(name string, data []byte) {
	s.backend.required.Store(&marker{name: name, data: bytes.Clone(data)})
}

// Check returns ErrUnavailable if the bucket cannot be read, lacks its required marker, or still
// rejects writes after a failed write.
func (s *Store) Check(ctx context.Context) error {
	return s.backend.checkHealth(ctx)
}

func (b *backend) checkHealth(ctx context.Context) error {
	if err := b.checkMarker(ctx); err != nil || !b.writeFailed.Load() {
		return err
	}
	return b.writeChecked(ctx, writeTestMarker,
		[]byte("Shardy writes this file to test the store after a failed write.\n"))
}

const writeTestMarker = "write-test"

func (b *backend) checkMarker(ctx context.Context) error {
	want := b.required.Load()
	if want == nil {
		return nil
	}
	got, err := b.readMarker(ctx, want.name)
	switch {
	case errors.Is(err, ErrNotFound):
		return fmt.Errorf("%w: its file %q is missing; check that the right directory or bucket is mounted",
			ErrUnavailable, want.name)
	case err == nil && !bytes.Equal(got, want.data):
		return fmt.Errorf("%w: its file %q has changed; check that the right directory or bucket is mounted",
			ErrUnavailable, want.name)
	}
	return err
}

// writeChecked is like writeFrom for content in memory.
func (b *backend) writeChecked(ctx context.Context, key string, data []byte) error {
	return b.writeFrom(ctx, key, sourceOf(data))
}

// writeFrom writes an object to the bucket. A write to a directory would also succeed on an
// empty mount point, so for a directory it checks before and after the write that the file set by
// RequireMarker exists.
func (b *backend) writeFrom(ctx context.Context, key string, from source) (err error) {
	content, err := from.open()
	if err != nil {
		return sourceError{err}
	}
	defer content.Close()
	defer func() { b.failures.write(err) }()
	mounted := func() error {
		if b.dir == nil {
			return nil
		}
		return b.checkMarker(ctx)
	}
	if err := mounted(); err != nil {
		return err
	}
	err = b.write(ctx, key, content, "")
	if e, ok := errors.AsType[sourceError](err); ok {
		return e
	}
	if ctx.Err() == nil {
		b.writeFailed.Store(err != nil)
	}
	if err != nil {
		return unavailable(ctx, err)
	}
	return mounted()
}

// unavailable wraps a bucket error in ErrUnavailable, unless ctx was cancelled. Clients see the
// message, so it omits the server's paths.
func unavailable(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	return fmt.Errorf("%w: %v", ErrUnavailable, withoutPath(err))
}

// withoutPath reduces the error of a file operation to its cause.
func withoutPath(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}
