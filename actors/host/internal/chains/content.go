package chains

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file reads and writes the content of chains, which may be too large to be in memory.

// streamedBlobs is an optional extension of stored.Blobs, with the methods of the same names in package blobs.
type streamedBlobs interface {
	Open(ctx context.Context, sum [32]byte) (io.ReadCloser, int64, error)
	PutStream(ctx context.Context, ref *eventv1.BlobRef, open func() (io.ReadCloser, error)) error
}

// isLost reports whether an error means that content is missing or damaged.
func isLost(err error) bool {
	return errors.Is(err, events.ErrNotFound) || errors.Is(err, events.ErrCorruptBlob)
}

// open returns a reader that fails before the last byte if the content is damaged.
func (r *Runner) open(ctx context.Context, ref *eventv1.BlobRef) (io.ReadCloser, error) {
	store, streams := r.cfg.Blobs.(streamedBlobs)
	switch {
	case r.cfg.Blobs == nil:
		return nil, events.ErrNotFound
	case ref.GetSize() == 0:
		return io.NopCloser(new(bytes.Reader)), nil
	case !streams:
		content, err := r.cfg.Blobs.Get(ctx, [32]byte(ref.Sha256))
		return io.NopCloser(bytes.NewReader(content)), err
	}
	content, size, err := store.Open(ctx, [32]byte(ref.Sha256))
	if err != nil || uint64(size) == ref.Size {
		return content, err
	}
	defer content.Close()
	if _, err := io.Copy(io.Discard, content); err != nil { // This lets the store mark its copy as damaged.
		return nil, err
	}
	return nil, fmt.Errorf("%w: it has %d bytes instead of %d", events.ErrCorruptBlob, size, ref.Size)
}

// read calls use with a blob's content, and reports whether that is stored and intact.
func (r *Runner) read(ctx context.Context, ref *eventv1.BlobRef, use func(io.Reader) error) (stored bool, _ error) {
	content, err := r.open(ctx, ref)
	if err == nil {
		defer content.Close()
		err = use(content)
	}
	if err == nil {
		_, err = io.Copy(io.Discard, content)
	}
	if isLost(err) {
		return false, nil
	}
	return err == nil, err
}

// isStored reports whether a blob is stored and intact.
func (r *Runner) isStored(ctx context.Context, ref *eventv1.BlobRef) (bool, error) {
	return r.read(ctx, ref, func(io.Reader) error { return nil })
}

// hasState reports whether a segment has ended in a state that is stored.
func (r *Runner) hasState(ctx context.Context, s *eventv1.Segment) (bool, error) {
	if s.GetEnd() != segment.State {
		return false, nil
	}
	return r.isStored(ctx, s.Output)
}

// scan reads the output of a chain's next segment.
func (r *Runner) scan(ctx context.Context, c segment.Chain, ref *eventv1.BlobRef) (o segment.Output, stored bool, err error) {
	stored, err = r.read(ctx, ref, func(content io.Reader) (err error) {
		o, err = c.Scan(content, ref.GetSize(), job.ScanMisfit)
		return err
	})
	return o, stored, err
}

// storeInput returns the input of a chain's next segment, which it stores if necessary. It returns nil if the chain's
// source is not stored.
func (r *Runner) storeInput(ctx context.Context, c segment.Chain) (*eventv1.BlobRef, error) {
	input := c.Source()
	stored, err := r.read(ctx, input, func(source io.Reader) error {
		if c.SourceIsInput() {
			return nil
		}
		hash := sha256.New()
		size, err := io.Copy(hash, c.InputFrom(source))
		input = &eventv1.BlobRef{Sha256: hash.Sum(nil), Size: uint64(size)}
		return err
	})
	switch {
	case !stored:
		return nil, err
	case c.SourceIsInput():
		return input, nil
	}
	return input, r.derive(ctx, input, c.Source(), c.InputFrom)
}

// storeResult stores the chunk's output, which is the body of its last segment's output.
func (r *Runner) storeResult(ctx context.Context, s *eventv1.Segment) error {
	return r.derive(ctx, s.Result, s.Output, func(output io.Reader) io.Reader { return io.LimitReader(output, int64(s.Result.Size)) })
}

// derive stores the blob ref, which change makes from another.
func (r *Runner) derive(ctx context.Context, ref, from *eventv1.BlobRef, change func(io.Reader) io.Reader) error {
	open := func() (io.ReadCloser, error) {
		content, err := r.open(ctx, from)
		if err != nil {
			return nil, err
		}
		return struct {
			io.Reader
			io.Closer
		}{change(content), content}, nil
	}
	if store, streams := r.cfg.Blobs.(streamedBlobs); streams {
		return store.PutStream(ctx, ref, open)
	}
	content, err := open()
	if err != nil {
		return err
	}
	defer content.Close()
	data, err := io.ReadAll(io.LimitReader(content, int64(ref.Size)))
	if err == nil {
		_, err = r.cfg.Blobs.Put(ctx, data)
	}
	return err
}
