// Package kurrent keeps an [events.Log] in EventStoreDB or KurrentDB, or in any server that speaks their gRPC protocol
// (package esdbserver does): every call ends by its context, a server that goes away and comes back is found again,
// and no event is lost, skipped or repeated on the way.
//
// It takes the connection string and the protocol's stubs from EventStore-Client-Go v4, and keeps the connection
// itself: that library's Client is dead for good after an outage of a second, lets callers hang whatever their context
// says, panics when it is closed during a read, and ends the process over one malformed date. Limits: one log is one
// cluster; only a log server of this product takes atomic appends to several streams and small blobs, over a service of its
// own that also costs both ends less (loglink.go); a real server's scavenged events are gone for a tail that has not come to them.
package kurrent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// Log is an [events.Log] on a server.
//
// Appends and reads have a connection each, so that neither waits for the other's streams: a server takes only 100 at
// a time on one. All tails of the process share one subscription.
type Log struct {
	opts          Options
	log           *slog.Logger
	writes        *nodeConn
	reads         *nodeConn
	readSlots     chan struct{} // a token for each page that may be read at the same time
	feed          *feed
	batches       batchStreams
	noBatchAppend atomic.Bool // the server does not know BatchAppend
	linked        bool        // the server offered the log link; fixed by Open
	links         logLinks

	lifetime context.Context // ends when Close begins
	cancel   context.CancelFunc

	mu     sync.Mutex // guards closed
	closed bool
	calls  sync.WaitGroup // calls in flight; Add only under mu and while not closed
}

var (
	_ events.Log      = (*Log)(nil)
	_ events.Backward = (*Log)(nil)
)

// Open connects to the server that a connection string names: esdb://, esdb+discover://, or the same with kurrentdb.
// It waits for the server until ctx ends, so that the order in which both are started does not matter, and returns at
// once when the server refuses it (ErrDenied) or the string is malformed (ErrURI). Errors never hold the password.
//
// On a log server of this product the log is also an [events.Atomic] and an [events.Stager].
func Open(ctx context.Context, uri string, o Options) (events.Log, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	cfg, err := parseURI(uri)
	if err != nil {
		return nil, err
	}
	o = o.withDefaults()
	if cfg.DefaultDeadline != nil {
		o.CallTimeout = *cfg.DefaultDeadline
	}
	dialer, err := newDialer(cfg)
	if err != nil {
		return nil, err
	}
	l := &Log{opts: o, log: o.Logger, readSlots: make(chan struct{}, o.Reads)}
	l.lifetime, l.cancel = context.WithCancel(context.Background())
	l.writes = newNodeConn(dialer, o, true)
	l.reads = newNodeConn(dialer, o, false)
	l.feed = newFeed(l)
	if cfg.DisableTLS && cfg.Username != "" {
		l.log.Warn("the connection string has a password but no TLS: the password is not sent")
	}
	if err := l.awaitServer(ctx); err != nil {
		_ = l.Close()
		if errors.Is(err, events.ErrDenied) {
			err = fmt.Errorf("%w (to read the whole log of EventStoreDB a user must be in the group $admins)", err)
		}
		return nil, err
	}
	if l.linked {
		return linkedLog{l}, nil
	}
	return l, nil
}

// await asks for the head, and what the server offers, until there is an answer.
func (l *Log) awaitServer(ctx context.Context) error {
	var last error
	for {
		_, err := l.Head(ctx)
		if err == nil && !l.opts.Plain {
			l.linked, err = l.offersLink(ctx)
		}
		if ctx.Err() != nil && last != nil {
			return last // says more than that the time is over
		}
		if err == nil || !errors.Is(err, events.ErrUnavailable) {
			return err
		}
		last = err
		_ = ctxtime.Sleep(ctx, retryPause)
	}
}

// begin counts a call in, unless ctx has ended or the log is closed.
func (l *Log) beginCall(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return events.ErrClosed
	}
	l.calls.Add(1)
	return nil
}

// bound returns a context that ends with ctx, with the log, and when a call has taken too long.
func (l *Log) callContext(ctx context.Context) (context.Context, func()) {
	c, cancel := context.WithTimeout(ctx, l.opts.CallTimeout)
	stop := context.AfterFunc(l.lifetime, cancel)
	return c, func() {
		stop()
		cancel()
	}
}

// ended tells a caller that it must stop, and why.
func (l *Log) doneErr(ctx context.Context) error {
	if l.lifetime.Err() != nil {
		return events.ErrClosed
	}
	return ctx.Err()
}

// fault is what a caller hears of an error. ctx is the caller's own.
func (l *Log) callerError(ctx context.Context, err error) error {
	switch end := l.doneErr(ctx); {
	case err == nil:
		return nil
	case errors.Is(end, context.DeadlineExceeded):
		return fmt.Errorf("%w: %w", events.ErrUnavailable, end)
	case end != nil:
		return end
	}
	return err
}

// Close ends every call in flight with ErrClosed and waits for them; it must not be called from within a read.
func (l *Log) Close() error {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.cancel()
	l.calls.Wait()
	l.feed.wait()
	l.batches.work.Wait()
	l.writes.close()
	l.reads.close()
	return nil
}
