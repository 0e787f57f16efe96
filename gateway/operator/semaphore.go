package operator

import (
	"context"
	"time"
)

// semaphoreTimeout is the longest time that a call waits for a semaphore.
const semaphoreTimeout = 2 * time.Second

// semaphore limits concurrency. acquire fails with errBusy after semaphoreTimeout.
type semaphore chan struct{}

func (q semaphore) acquire(ctx context.Context) error {
	select {
	case q <- struct{}{}:
		return nil
	default:
	}
	timer := time.NewTimer(semaphoreTimeout)
	defer timer.Stop()
	select {
	case q <- struct{}{}:
		return nil
	case <-timer.C:
		return errBusy
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (q semaphore) release() { <-q }
