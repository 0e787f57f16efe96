package pebblelog

import (
	"context"
	"fmt"
	"sync"

	"github.com/shardy-network/orchestrator/events"
)

// A lifecycle records whether the log is open, has failed or is closed, and counts the calls that
// use its files. Failing and closing are both permanent. A failure stops only writes; closing also
// stops reads. All parts of a Log share one lifecycle.
type lifecycle struct {
	disk *guardedFS    // intercepts Pebble's writes and holds the failed state
	done chan struct{} // closed by beginClose

	mu     sync.RWMutex // guards closed
	closed bool
	// calls counts the calls and background goroutines that may use the log's files. Pebble panics if
	// it is used after it was closed, so Log.Close waits for them. To keep Add from racing with that
	// wait, any caller but Open must be counted already, or must hold mu and see that closed is false.
	calls sync.WaitGroup
}

// beginCall registers a call in progress, unless ctx is done or the log is closed. On success the
// caller must call endCall.
func (lc *lifecycle) beginCall(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	lc.mu.RLock()
	defer lc.mu.RUnlock()
	if lc.closed {
		return events.ErrClosed
	}
	lc.calls.Add(1)
	return nil
}

func (lc *lifecycle) endCall() { lc.calls.Done() }

// beginClose refuses further calls and interrupts those in progress. It reports false if the log was
// already closed.
func (lc *lifecycle) beginClose() bool {
	lc.mu.Lock()
	defer lc.mu.Unlock()
	if lc.closed {
		return false
	}
	lc.closed = true
	close(lc.done)
	return true
}

func (lc *lifecycle) isClosed() bool {
	select {
	case <-lc.done:
		return true
	default:
		return false
	}
}

// stopError returns a non-nil error if a long-running call must stop because the log is closed or
// ctx is done.
func (lc *lifecycle) stopError(ctx context.Context) error {
	if lc.isClosed() {
		return events.ErrClosed
	}
	return ctx.Err()
}

// writeError returns the reason why the log accepts no more writes, or nil if it accepts them.
func (lc *lifecycle) writeError() error {
	if lc.isClosed() {
		return events.ErrClosed
	}
	if lc.disk.HasFailed() {
		return lc.unavailable()
	}
	return nil
}

// unavailable returns the error that appends receive after the log has failed.
func (lc *lifecycle) unavailable() error {
	return fmt.Errorf("%w: %w", events.ErrUnavailable, lc.disk.Cause())
}

// await waits for the result of a group. If it returns early, because ctx has ended or the log has
// failed, the group may still be stored.
func (lc *lifecycle) await(ctx context.Context, o *outcome) (err error) {
	select {
	case <-o.done:
	case <-ctx.Done():
		err = ctx.Err()
	case <-lc.disk.Failed(): // The committer may be stuck in a write.
		err = lc.unavailable()
	}
	// A select chooses at random among its ready cases. If the group has a result, that takes
	// precedence, so that a durable write is not reported as interrupted.
	select {
	case <-o.done:
		return o.err
	default:
		return err
	}
}
