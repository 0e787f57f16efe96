// Package ctxtime has the pauses between attempts: a sleep that a context can interrupt, exponential backoff and
// jitter. It lives in the lowest layer because packages in every layer use it.
package ctxtime

import (
	"context"
	"time"
)

// Sleep waits for d and returns nil, or returns the context's cause as soon as ctx is done.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return context.Cause(ctx)
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
