// Package stored gives the host and its referee access to inputs, states and outputs, which may be too large to be in
// memory.
//
// This package is not offered to other programs, and may change in any release.
package stored

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// SmallBytes is the size of the largest content that is held in memory.
const SmallBytes = 4 << 20

// Blobs is the content store.
type Blobs interface {
	Get(ctx context.Context, sum [32]byte) ([]byte, error)
	Put(ctx context.Context, data []byte) (*eventv1.BlobRef, error)
}

// streamedBlobs is an optional extension of Blobs, with the methods of the same names in package blobs. Without it, large
// content passes through memory on its way to and from the store.
type streamedBlobs interface {
	Open(ctx context.Context, sum [32]byte) (io.ReadCloser, int64, error)
	PutStream(ctx context.Context, ref *eventv1.BlobRef, open func() (io.ReadCloser, error)) error
}

// IsLost reports whether an error means that content is missing or damaged.
func IsLost(err error) bool {
	return errors.Is(err, events.ErrNotFound) || errors.Is(err, events.ErrCorruptBlob)
}

// Blob returns content that is in the store, and can be read until ctx ends. blobs may be nil.
func Blob(ctx context.Context, blobs Blobs, ref *eventv1.BlobRef) Content {
	return &content{ref: ref, open: func() (io.ReadCloser, error) { return openBlob(ctx, blobs, ref) }}
}

func openBlob(ctx context.Context, blobs Blobs, ref *eventv1.BlobRef) (io.ReadCloser, error) {
	store, streams := blobs.(streamedBlobs)
	switch {
	case blobs != nil && ref.GetSize() == 0:
		return io.NopCloser(new(bytes.Reader)), nil
	case blobs == nil || len(ref.Sha256) != 32:
		return nil, fmt.Errorf("blob %x: %w", ref.GetSha256(), events.ErrNotFound)
	case !streams || ref.Size <= SmallBytes:
		data, err := blobs.Get(ctx, [32]byte(ref.Sha256))
		return io.NopCloser(bytes.NewReader(data)), err
	}
	r, size, err := store.Open(ctx, [32]byte(ref.Sha256))
	if err != nil || uint64(size) == ref.Size {
		return r, err
	}
	defer r.Close()
	if _, err := io.Copy(io.Discard, r); err != nil { // This lets the store mark its copy as damaged.
		return nil, err
	}
	return nil, fmt.Errorf("%w: it has %d bytes instead of %d", events.ErrCorruptBlob, size, ref.Size)
}

// Put stores content.
func Put(ctx context.Context, blobs Blobs, c Content) error {
	if store, streams := blobs.(streamedBlobs); streams {
		return store.PutStream(ctx, c.Ref(), c.Open)
	}
	data, err := ReadAll(c)
	if err == nil {
		_, err = blobs.Put(ctx, data)
	}
	return err
}

// Answer answers a request with a function that reads its input from the store, and writes its output there, as a trusted
// worker does. The answer has no ruling if the function returns none, or the store fails.
func Answer(ctx context.Context, blobs Blobs, q sample.Request, run func() *eventv1.RecordReferee) sample.Answer {
	if q.Input == nil {
		return sample.Answer{Ruling: run(), Store: sample.Stored}
	}
	if err := Put(ctx, blobs, q.Input); err != nil {
		return sample.Answer{}
	}
	a := sample.Answer{Ruling: run(), Store: sample.Stored}
	if a.Ruling.GetOutcome() != eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED {
		return a
	}
	output, err := Copy(ctx, blobs, a.Ruling.Output)
	if err != nil {
		return sample.Answer{}
	}
	a.Output = output
	return a
}
