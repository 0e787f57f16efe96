// Package kurrent implements [events.Log] on EventStoreDB, KurrentDB or any other server that
// speaks their gRPC protocol, such as package esdbserver. Every call respects its context, the
// client reconnects after an outage, and no event is lost, skipped or repeated across a reconnect.
//
// The package uses the connection string parser and the protocol stubs of EventStore-Client-Go v4,
// but manages connections itself. That library's Client fails permanently after an outage of one
// second, blocks callers regardless of their context, panics if it is closed during a read, and
// terminates the process on a malformed date.
//
// One Log uses one cluster. It sends all calls to the leader regardless of nodePreference, so that a
// read sees every earlier append, and it follows the leader through elections (leader.go).
//
// Atomic appends to several streams and staged blobs work only on Shardy's own log server. They use
// the "log link" (loglink.go), an additional gRPC service that is also cheaper for both sides. If
// EventStoreDB scavenges events before a tail has reached them, the tail never sees them. If a drop has
// deleted them, every reader gets a gap in their place, whether they are scavenged or not (journal.go).
//
// This is one of the four packages that other programs should use: gateway/client calls the API, gateway/agent embeds
// a worker, and events and events/kurrent read the log. Their messages are below proto.
package kurrent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/EventStore/EventStore-Client-Go/v4/esdb"

	"github.com/shardy-network/orchestrator/events"
)

// Log is an [events.Log] on a remote server.
//
// Appends and reads use separate connections, because a server allows only 100 concurrent streams
// per connection and neither should wait for the other. All tails of a Log share one subscription.
type Log struct {
	opts          Options
	log           *slog.Logger
	leader        *leaderTracker
	writes        *nodeConn
	reads         *nodeConn
	readSlots     chan struct{} // a semaphore that limits concurrent page reads
	feed          *feed
	batches       batchStreams
	noBatchAppend atomic.Bool // whether the server lacks BatchAppend
	baseHidden    atomic.Bool // whether the server is an EventStoreDB that has denied a read of events.BaseStream
	linked        bool        // whether the server offered the log link; set once by Open
	links         logLinks
	fetches       fetchQueue
	journal       *journal // stays empty if the server offers the log link

	lifetime context.Context // cancelled when Close begins
	cancel   context.CancelFunc

	mu     sync.Mutex // guards closed
	closed bool
	calls  sync.WaitGroup // calls in flight; Add is called only with mu held and before closed is set
}

var (
	_ events.Log      = (*Log)(nil)
	_ events.Backward = (*Log)(nil)
	_ events.Dropper  = (*Log)(nil)
)

// Open connects to the server in a connection string with the scheme esdb, esdb+discover, kurrentdb
// or kurrentdb+discover. It waits for the server until ctx is done, so client and server may start
// in any order. It returns at once if the string is malformed (ErrURI) or the user lacks a permission
// (ErrDenied). Credentials that EventStoreDB rejects end in ErrDenied only after 30 s, or after half
// of the time until the deadline of ctx, because a new cluster rejects all of them at first. Errors
// never contain the password.
//
// On Shardy's own log server, the returned log also implements [events.Atomic], [events.Stager],
// [events.Eraser], [events.Purger], [events.Forgetter] and [events.Chainer], and its drops lack the limits of [Log.Drop].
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
	dialer, err := newDialer(cfg, o.Network)
	if err != nil {
		return nil, err
	}
	l := &Log{opts: o, log: o.Logger, readSlots: make(chan struct{}, o.Reads), journal: newJournal()}
	l.lifetime, l.cancel = context.WithCancel(context.Background())
	l.leader = newLeaderTracker(l.lifetime, dialer, l.log, func() {
		l.writes.dropStale()
		l.reads.dropStale()
	})
	l.writes = newNodeConn(l.leader, o, true)
	l.reads = newNodeConn(l.leader, o, false)
	l.batches.opening = make(chan struct{}, 1)
	l.feed = newFeed(l)
	if cfg.DisableTLS && cfg.Username != "" {
		l.log.Warn("the connection string has a password but disables TLS, so the password is not sent")
	}
	if cfg.NodePreference != esdb.NodePreferenceLeader {
		l.log.Info("nodePreference has no effect: reads go to the leader, because other nodes may lack the newest events")
	}
	l.leader.start()
	if err := l.awaitServer(ctx); err != nil {
		_ = l.Close()
		return nil, err
	}
	if l.linked {
		return linkedLog{l}, nil
	}
	return l, nil
}

// LeaderChangedAt returns when the log last learnt of a new leader, or the zero time if it never has.
func (l *Log) LeaderChangedAt() time.Time {
	l.leader.mu.Lock()
	defer l.leader.mu.Unlock()
	return l.leader.electedAt
}

// beginCall registers a call in flight. It fails if ctx is done or the log is closed.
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

// callContext returns a child of ctx that is also cancelled when the log is closed or CallTimeout
// has passed.
func (l *Log) callContext(ctx context.Context) (context.Context, func()) {
	return l.cancelOnClose(context.WithTimeout(ctx, l.opts.CallTimeout))
}

// untilClosed is like callContext, but has no timeout.
func (l *Log) untilClosed(ctx context.Context) (context.Context, func()) {
	return l.cancelOnClose(context.WithCancel(ctx))
}

// cancelOnClose calls cancel when the log is closed. It returns ctx, and a function that replaces cancel.
func (l *Log) cancelOnClose(ctx context.Context, cancel context.CancelFunc) (context.Context, func()) {
	stop := context.AfterFunc(l.lifetime, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// doneErr returns ErrClosed if the log is closed, and otherwise the error of ctx.
func (l *Log) doneErr(ctx context.Context) error {
	if l.lifetime.Err() != nil {
		return events.ErrClosed
	}
	return ctx.Err()
}

// callerError returns the error to report to a caller whose operation failed with err. The context
// must be the caller's own, not the one from callContext.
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

// Close makes all calls in flight fail with ErrClosed, and waits for them to return. It must not be
// called from the body of a read loop.
func (l *Log) Close() error {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.cancel()
	l.calls.Wait()
	l.feed.wait()
	l.batches.work.Wait()
	l.leader.work.Wait()
	l.writes.close()
	l.reads.close()
	return nil
}
