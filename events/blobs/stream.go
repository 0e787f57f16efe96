package blobs

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blocks"
)

// This file writes and reads blobs that are too large to be in memory.

// ErrMismatch means that content does not have the size and the SHA-256 under which it was to be stored.
var ErrMismatch = blocks.ErrMismatch

// A source is content that can be read from its start more than once.
type source struct {
	size int64
	open func() (io.ReadCloser, error)
}

func sourceOf(data []byte) source {
	return source{size: int64(len(data)), open: func() (io.ReadCloser, error) { return inMemory{bytes.NewReader(data)}, nil }}
}

type inMemory struct{ *bytes.Reader }

func (inMemory) Close() error { return nil }

// A sourceError is the failure of a source, as opposed to that of the bucket to which it is copied.
type sourceError struct{ error }

func (e sourceError) Unwrap() error { return e.error }

// PutStream is like Put for content that is not in memory. It may call open several times. It stores nothing and
// returns ErrMismatch if the content is not that of ref. An error of open or of its reader is returned as it is.
func (s *Store) PutStream(ctx context.Context, ref Ref, open func() (io.ReadCloser, error)) error {
	if ref.Size > uint64(s.max) {
		return fmt.Errorf("%w: %d bytes, limit %d", ErrTooLarge, ref.Size, s.max)
	}
	from := source{size: int64(ref.Size), open: func() (io.ReadCloser, error) {
		r, err := open()
		return &verifier{ReadCloser: r, want: ref, hash: sha256.New()}, err
	}}
	var err error
	if ref.Size <= events.MaxStagedBytes {
		err = s.putSmall(ctx, from)
	} else {
		// The blob's stripe stays unlocked, because other blobs would wait for too long. The marks of removal.go suffice.
		err = s.loose.write(ctx, ref.Sum, from)
	}
	if e, ok := errors.AsType[sourceError](err); ok {
		return e.error
	}
	return err
}

func (s *Store) putSmall(ctx context.Context, from source) error {
	r, err := from.open()
	if err != nil {
		return err
	}
	defer r.Close()
	data, err := io.ReadAll(io.LimitReader(r, from.size+1)) // A source is verified at its end.
	if err != nil {
		return err
	}
	_, err = s.Put(ctx, data)
	return err
}

// A verifier fails in place of io.EOF if its content is not the wanted one.
type verifier struct {
	io.ReadCloser
	want Ref
	hash hash.Hash
	size uint64 // the bytes so far
}

func (v *verifier) Read(p []byte) (int, error) {
	n, err := v.ReadCloser.Read(p)
	v.hash.Write(p[:n])
	v.size += uint64(n)
	switch {
	case v.size > v.want.Size, err == io.EOF && (Ref{Sum: [32]byte(v.hash.Sum(nil)), Size: v.size}) != v.want:
		return 0, sourceError{ErrMismatch}
	case err != nil && err != io.EOF:
		return 0, sourceError{err}
	}
	return n, err
}

// OpenAt is like Open, but the reader begins at an offset, which must not exceed the blob's size.
//
// The store can verify only a whole blob, so it reads that in the background, and the reader waits for the outcome
// before it returns the last bytes. Calls for the same blob share that work for some minutes. A transfer that is
// resumed often thus costs little more than one that is not.
func (s *Store) OpenAt(ctx context.Context, sum [32]byte, offset int64) (io.ReadCloser, int64, error) {
	r, size, err := s.Open(ctx, sum)
	if err != nil || offset == 0 {
		return r, size, err
	}
	if offset < 0 || offset > size {
		r.Close()
		return nil, size, fmt.Errorf("%w: the offset is %d, but the blob has %d bytes", events.ErrInvalid, offset, size)
	}
	counted, _ := r.(countedReader)
	if object, ok := counted.ReadCloser.(*objectReader); ok && offset >= minSkipped {
		err = object.skipTo(offset, s.verifications.of(sum))
	} else {
		_, err = io.CopyN(io.Discard, r, offset)
	}
	if err != nil {
		r.Close()
		return nil, size, err
	}
	return r, size, nil
}

// minSkipped is the offset below which reading the start of a blob is cheaper than a separate verification.
const minSkipped = 4 << 20
