package operator

import (
	"context"
	"time"
)

// maxTurn is how long somebody waits for a turn.
const semaphoreTimeout = 2 * time.Second

// turns bounds how many are at work at once; the others wait a while.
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
