package blobs

import (
	"context"
	"crypto/sha256"
	"fmt"
	"hash"
	"io"

	"gocloud.dev/blob"
)

// An objectReader reads a blob that is an object of its own. It verifies the hash before it returns the last bytes,
// so that no consumer ever has all of a damaged blob.
type objectReader struct {
	store  *looseStore
	ctx    context.Context // of the call that opened the object
	object *blob.Reader
	sum    [32]byte
	// hash covers the bytes so far. After skipTo, whole takes its place.
	hash  hash.Hash
	whole *verification
	left  int64 // bytes that have not been read
	err   error // the result of all further reads, once it is set
}

func (s *looseStore) openObject(ctx context.Context, sum [32]byte, key string) (*objectReader, error) {
	object, err := s.backend.bucket.NewReader(ctx, key, nil)
	if err != nil {
		return nil, s.readFailure(ctx, sum, err)
	}
	size := object.Size()
	if size < 0 || size > s.max {
		object.Close()
		return nil, fmt.Errorf("%w has the invalid size of %d bytes", s.markDamaged(ctx, sum), size)
	}
	return &objectReader{store: s, ctx: ctx, object: object, sum: sum, hash: sha256.New(), left: size}, nil
}

// skipTo moves a new reader to an offset.
func (r *objectReader) skipTo(offset int64, whole *verification) error {
	r.whole = whole
	r.left -= offset
	_, err := r.object.Seek(offset, io.SeekStart)
	return unavailable(r.ctx, err)
}

func (r *objectReader) Read(p []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	n, err := io.ReadFull(r.object, p[:min(int64(len(p)), r.left)])
	if r.whole == nil {
		r.hash.Write(p[:n])
	}
	r.left -= int64(n)
	switch {
	case err != nil:
		r.err = fmt.Errorf("get blob %x: %w", r.sum, unavailable(r.ctx, err))
	case r.left > 0:
		return n, nil
	default:
		r.err = r.verify()
	}
	if r.err == nil {
		r.err = io.EOF
		return n, nil
	}
	return 0, r.err
}

func (r *objectReader) verify() error {
	switch {
	case r.whole != nil:
		return r.whole.wait(r.ctx)
	case [32]byte(r.hash.Sum(nil)) != r.sum:
		return r.store.markDamaged(r.ctx, r.sum)
	}
	return nil
}

// readAll returns the verified content, and closes the reader.
func (r *objectReader) readAll() ([]byte, error) {
	defer r.Close()
	data := make([]byte, r.left)
	if _, err := r.Read(data); err != nil { // Read fills its buffer.
		return nil, err
	}
	return data, nil
}

func (r *objectReader) Close() error { return r.object.Close() }
