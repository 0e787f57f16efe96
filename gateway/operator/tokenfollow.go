package operator

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors/token"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/logread"
)

const (
	// tokenReadPause is the minimum time between two reads of the token stream in the background.
	tokenReadPause = 100 * time.Millisecond
	// tokenPoll is the interval at which a cluster member reads that stream without being notified. It
	// bounds the delay of a revocation while the member's tail of the log is stalled.
	tokenPoll = 5 * time.Second
	// tokenReadTimeout limits a read in the background.
	tokenReadTimeout = 5 * time.Second
	// maxTokenWaits limits the requests with an unknown token that wait for a read, so that they cannot
	// use up Config.MaxRequests.
	maxTokenWaits = 64
)

// A tokenFollower keeps an authenticator up to date with the token stream.
type tokenFollower struct {
	log     Log
	auth    *authenticator
	closed  context.Context // ends run
	wake    chan struct{}
	next    atomic.Pointer[tokenRead] // a read that has not begun
	waiting *counter
}

// A tokenRead is a read of the token stream that requests share.
type tokenRead struct {
	done chan struct{}
	err  error // set before done is closed
}

func newTokenFollower(closed context.Context, log Log, auth *authenticator) *tokenFollower {
	f := &tokenFollower{
		log: log, auth: auth, closed: closed, wake: make(chan struct{}, 1),
		waiting: newCounter(min(maxTokenWaits, max(1, auth.cfg.MaxRequests/4))),
	}
	f.next.Store(&tokenRead{done: make(chan struct{})})
	return f
}

// read applies the facts that were appended since the last read.
func (f *tokenFollower) read(ctx context.Context) error {
	var records []events.Record
	unread := events.Span{From: f.auth.table.Load().revision}
	for r, err := range logread.Optional(f.log, token.Address.Stream()).Records(ctx, unread) {
		if err != nil {
			return fmt.Errorf("read the tokens: %w", err)
		}
		records = append(records, r)
	}
	return f.auth.apply(records)
}

// notify makes run read the stream. It does not block.
func (f *tokenFollower) notify() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// run reads the stream when it is notified, and until a read succeeds.
func (f *tokenFollower) run(clustered bool) {
	var poll <-chan time.Time
	if clustered {
		poll = time.Tick(tokenPoll)
	}
	for {
		select {
		case <-f.wake:
		case <-poll:
		case <-f.closed.Done():
			return
		}
		r := f.next.Swap(&tokenRead{done: make(chan struct{})})
		ctx, cancel := context.WithTimeout(f.closed, tokenReadTimeout)
		r.err = f.read(ctx)
		if r.err != nil {
			f.notify()
		}
		cancel()
		close(r.done)
		_ = ctxtime.Sleep(f.closed, tokenReadPause) // The select checks f.closed.
	}
}

// catchUp waits until the table has every token that was created before the call.
func (f *tokenFollower) catchUp(ctx context.Context) error {
	if !f.waiting.acquire() {
		return errBusy
	}
	defer f.waiting.release()
	r := f.next.Load()
	f.notify()
	select {
	case <-r.done:
		if f.closed.Err() != nil {
			return errClosing
		}
		return r.err
	case <-f.closed.Done():
		return errClosing
	case <-ctx.Done():
		return ctx.Err()
	}
}
