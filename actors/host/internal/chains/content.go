package chains

import (
	"context"
	"io"

	"github.com/shardy-network/orchestrator/actors/host/stored"
	"github.com/shardy-network/orchestrator/actors/segment"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file reads and writes the content of chains, which may be too large to be in memory.

// unlessLost reports whether a read has succeeded, and returns its error unless the content is missing or damaged.
func unlessLost(err error) (isStored bool, _ error) {
	if stored.IsLost(err) {
		return false, nil
	}
	return err == nil, err
}

// isStored reports whether a blob is stored and intact.
func (r *Runner) isStored(ctx context.Context, ref *eventv1.BlobRef) (bool, error) {
	return unlessLost(stored.Read(stored.Blob(ctx, r.cfg.Blobs, ref), func(io.Reader) error { return nil }))
}

// hasState reports whether a segment has ended in a state that is stored.
func (r *Runner) hasState(ctx context.Context, s *eventv1.Segment) (bool, error) {
	if s.GetEnd() != segment.State {
		return false, nil
	}
	return r.isStored(ctx, s.Output)
}

// scan reads the output of a chain's next segment.
func (r *Runner) scan(ctx context.Context, c segment.Chain, ref *eventv1.BlobRef) (o segment.Output, isStored bool, err error) {
	o, err = stored.Scan(c, stored.Blob(ctx, r.cfg.Blobs, ref))
	isStored, err = unlessLost(err)
	return o, isStored, err
}

// storeInput returns the input of a chain's next segment, which it stores if necessary. It returns nil if the chain's
// source is not stored.
func (r *Runner) storeInput(ctx context.Context, c segment.Chain) (*eventv1.BlobRef, error) {
	if c.SourceIsInput() {
		if isStored, err := r.isStored(ctx, c.Source()); !isStored {
			return nil, err
		}
		return c.Source(), nil
	}
	input, err := stored.NextInput(c, stored.Blob(ctx, r.cfg.Blobs, c.Source()))
	if isStored, err := unlessLost(err); !isStored {
		return nil, err
	}
	return input.Ref(), stored.Put(ctx, r.cfg.Blobs, input)
}

// storeResult stores the chunk's output, which is the body of its last segment's output.
func (r *Runner) storeResult(ctx context.Context, s *eventv1.Segment) error {
	return stored.Put(ctx, r.cfg.Blobs, stored.Prefix(s.Result, stored.Blob(ctx, r.cfg.Blobs, s.Output)))
}
