package logread

import (
	"context"
	"errors"
)

// This file ties the removal of content to a state of the event log, so that a process which was paused and
// replaced removes nothing when it resumes. A fence travels in the context of an erasure, because it passes through
// the blob store and the log's client to the log server.
//
// A check alone is not enough, because a process can be paused right after it. Each user explains why a removal that
// follows its check late is harmless.

// ErrFencePassed means that the log has moved past a fence.
var ErrFencePassed = errors.New("another process has taken over the erasure")

// A Fence holds as long as a stream ends at a revision. The zero Fence always holds.
type Fence struct {
	Log    StreamReader
	Stream string
	Rev    uint64
}

type contextKey struct{}

// WithFence returns a context that carries f.
func WithFence(ctx context.Context, f Fence) context.Context {
	return context.WithValue(ctx, contextKey{}, f)
}

// FenceOf returns the fence of a context, or the zero Fence.
func FenceOf(ctx context.Context) Fence {
	f, _ := ctx.Value(contextKey{}).(Fence)
	return f
}

// IsZero reports whether f is the zero Fence.
func (f Fence) IsZero() bool { return f.Stream == "" }

// Check returns nil if the fence has held at some time during the call.
func (f Fence) Check(ctx context.Context) error {
	if f.IsZero() {
		return nil
	}
	last, _, err := Required(f.Log, f.Stream).Last(ctx)
	if err == nil && last.Rev != f.Rev {
		return ErrFencePassed
	}
	return err
}
