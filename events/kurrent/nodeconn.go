package kurrent

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/serverfeatures"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"

	"github.com/shardy-network/orchestrator/events"
)

// nodeConn is the connection that carries either the appends or the reads of a Log. It goes to the
// node that the leaderTracker has chosen.
type nodeConn struct {
	leader  *leaderTracker
	log     *slog.Logger
	timeout time.Duration
	guard   *Guard // may be nil

	mu       sync.Mutex  // guards the following fields; taken before the tracker's mutex
	current  *connection // nil before the first call and after a move
	inOutage bool        // whether the start of an outage has been logged, but not its end
	closed   bool
}

func newNodeConn(leader *leaderTracker, o Options, writes bool) *nodeConn {
	return &nodeConn{leader: leader, log: o.Logger.With("writes", writes), timeout: o.Patience, guard: o.Guard}
}

// maxRedirects limits the redirects that one call follows without a pause.
const maxRedirects = 2

// callLeader makes a call on the leader, and follows redirects. If the call fails with
// ErrUnavailable and is repeatable, callLeader makes it again, which also reveals the outcome of the
// first attempt: once on a single server, and in a cluster until n.timeout has passed, so that the
// call reaches a new leader as soon as there is one.
func callLeader[T any](ctx context.Context, n *nodeConn, repeatable bool, call func(*grpc.ClientConn) (T, error)) (got T, err error) {
	var failed time.Time // of the first failure
	for redirects := 0; ; {
		cc, err := n.conn(ctx)
		if err != nil {
			return got, err
		}
		if got, err = call(cc.ClientConn); !errors.Is(err, events.ErrUnavailable) {
			return got, err
		}
		if r := n.follow(cc, err); r != nil && redirects < maxRedirects && (repeatable || !r.maybeWritten) {
			redirects++
			continue
		}
		first, cluster := failed.IsZero(), n.leader.inCluster()
		if first {
			failed = time.Now()
		}
		moved := n.leader.address() != cc.addr
		if !repeatable || !first && !(cluster && (moved || time.Since(failed) < n.timeout)) {
			return got, err
		}
		if cluster {
			n.leader.awaitMove(ctx, cc.addr, gossipInterval)
			if redirects == maxRedirects { // Nodes that redirect to each other must not cause a busy loop.
				n.leader.awaitMove(ctx, n.leader.address(), retryPause)
			}
		}
		if ctx.Err() != nil {
			return got, err
		}
	}
}

// follow tells the tracker if err is a redirect that arrived on cc, and returns that redirect.
func (n *nodeConn) follow(cc *connection, err error) *notLeaderError {
	redirect, ok := errors.AsType[*notLeaderError](err)
	if ok {
		n.leader.redirected(cc.addr, redirect.addr)
	}
	return redirect
}

// conn returns a connection that is ready and has passed the guard's check. It waits for one until
// n.timeout has passed or ctx is done.
func (n *nodeConn) conn(ctx context.Context) (*connection, error) {
	n.mu.Lock()
	cc := n.current
	n.mu.Unlock()
	if cc != nil && cc.GetState() == connectivity.Ready && cc.checked.current() {
		return cc, nil
	}
	ctx, cancel := context.WithTimeout(ctx, n.timeout)
	defer cancel()
	for {
		cc, err := n.node(ctx)
		if err == nil {
			if err = cc.waitReady(ctx); err != nil {
				n.leader.unreachable(cc.addr)
			}
		}
		if err == nil {
			err = n.check(ctx, cc)
		}
		if err == nil {
			n.logAvailability(nil)
			return cc, nil
		}
		if errors.Is(err, events.ErrDenied) {
			return nil, err
		}
		if n.follow(cc, err) != nil || cc == nil {
			n.leader.awaitMove(ctx, n.leader.address(), retryPause)
		} else {
			n.leader.awaitMove(ctx, cc.addr, retryPause)
		}
		if ctx.Err() != nil {
			err = cmp.Or(n.guard.Err(), err)
			n.logAvailability(err)
			return nil, &unreachableError{err}
		}
	}
}

// node returns the connection to the chosen node. It waits for the first node to be discovered.
func (n *nodeConn) node(ctx context.Context) (*connection, error) {
	if err := n.leader.awaitFirst(ctx); err != nil {
		return nil, err
	}
	n.dropStale()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil, events.ErrClosed
	}
	var err error
	if n.current == nil {
		var checked *checkedConn
		if n.guard != nil {
			checked = &checkedConn{breaks: &n.leader.dialer.breaks, checking: make(chan struct{}, 1)}
		}
		n.current, err = n.leader.dialer.dial(n.leader.address(), checked)
	}
	return n.current, err
}

// dropStale closes a connection to a node that the tracker has left, which ends the calls on it.
func (n *nodeConn) dropStale() {
	n.mu.Lock()
	cc := n.current
	stale := cc != nil && cc.addr != n.leader.address()
	if stale {
		n.current = nil
	}
	n.mu.Unlock()
	if stale {
		cc.close()
	}
}

// waitReady waits until the connection is ready.
func (cc *connection) waitReady(ctx context.Context) error {
	for {
		s := cc.GetState()
		switch s {
		case connectivity.Ready:
			return nil
		case connectivity.Shutdown:
			return unavailable("the client has switched to another node")
		case connectivity.Idle:
			cc.Connect()
		}
		if !cc.WaitForStateChange(ctx, s) {
			return cc.connectError()
		}
	}
}

// connectError returns the reason why a connection is not ready.
func (cc *connection) connectError() error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	if cc.GetState() == connectivity.TransientFailure { // In this state a call fails at once with the cause.
		if _, err := serverfeatures.NewServerFeaturesClient(cc).GetSupportedMethods(unchecked(ctx), &shared.Empty{}); err != nil {
			return translateError(err, nil, "")
		}
	}
	return unavailable("the server is not responding")
}

// logAvailability logs the start and the end of an outage.
func (n *nodeConn) logAvailability(err error) {
	n.mu.Lock()
	was := n.inOutage
	n.inOutage = err != nil
	closed := n.closed
	n.mu.Unlock()
	switch {
	case closed || was == (err != nil):
	case err != nil:
		n.log.Warn("log is unavailable", "error", err)
	default:
		n.log.Info("log is available again")
	}
}

// close closes the connection. No call may be in flight.
func (n *nodeConn) close() {
	n.mu.Lock()
	cc := n.current
	n.current, n.closed = nil, true
	n.mu.Unlock()
	if cc != nil {
		cc.close()
	}
}
