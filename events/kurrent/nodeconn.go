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
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// nodeConn is the connection to the node that serves either appends or reads. It switches to
// another node when necessary.
type nodeConn struct {
	dialer  *dialer
	log     *slog.Logger
	writes  bool
	timeout time.Duration
	guard   *Guard // may be nil

	mu         sync.Mutex       // guards the following fields
	cc         *grpc.ClientConn // nil until a node has been found
	checked    *checkedConn     // the check state of cc; nil without a guard
	discovered bool             // whether the node came from discovery or a redirect, and so may become stale
	finding    chan struct{}    // not nil while a goroutine is discovering a node; closed when it finishes
	inOutage   bool             // whether the start of an outage has been logged, but not its end
	closed     bool
}

func newNodeConn(d *dialer, o Options, writes bool) *nodeConn {
	return &nodeConn{dialer: d, log: o.Logger.With("writes", writes), writes: writes, timeout: o.Patience, guard: o.Guard}
}

// conn returns a connection that is ready and has passed the guard's check. It waits for one until
// n.timeout has passed or ctx is done.
func (n *nodeConn) conn(ctx context.Context) (*grpc.ClientConn, error) {
	n.mu.Lock()
	cc, checked := n.cc, n.checked
	n.mu.Unlock()
	if cc != nil && cc.GetState() == connectivity.Ready && checked.current() {
		return cc, nil
	}
	waitCtx, cancel := context.WithTimeout(ctx, n.timeout)
	defer cancel()
	for {
		cc, err := n.node(waitCtx)
		if err == nil {
			err = n.waitReady(waitCtx, cc)
		}
		if err == nil {
			err = n.check(waitCtx, cc)
		}
		if err == nil {
			n.logAvailability(nil)
			return cc, nil
		}
		if errors.Is(err, events.ErrDenied) {
			return nil, err
		}
		if cc != nil {
			n.forget(cc)
		}
		if waitCtx.Err() != nil || ctxtime.Sleep(waitCtx, retryPause) != nil {
			err = cmp.Or(n.guard.Err(), err)
			n.logAvailability(err)
			return nil, &unreachableError{err}
		}
	}
}

// node returns the connection to the current node, and discovers a node first if there is none.
func (n *nodeConn) node(ctx context.Context) (*grpc.ClientConn, error) {
	for {
		n.mu.Lock()
		if n.closed {
			n.mu.Unlock()
			return nil, events.ErrClosed
		}
		if n.cc != nil {
			defer n.mu.Unlock()
			return n.cc, nil
		}
		if finding := n.finding; finding != nil {
			n.mu.Unlock()
			select {
			case <-finding:
				continue
			case <-ctx.Done():
				return nil, unavailable("timed out discovering a cluster node")
			}
		}
		done := make(chan struct{})
		n.finding = done
		n.mu.Unlock()
		addr, err := n.dialer.find(ctx, n.writes)
		if err == nil {
			err = n.switchTo(addr, n.dialer.cluster)
		}
		n.mu.Lock()
		n.finding = nil
		n.mu.Unlock()
		close(done)
		if err != nil {
			return nil, err
		}
	}
}

// switchTo replaces the current connection with one to addr. The argument found indicates that addr
// came from discovery or a redirect.
func (n *nodeConn) switchTo(addr string, found bool) error {
	var checked *checkedConn
	if n.guard != nil {
		checked = &checkedConn{breaks: &n.dialer.breaks, checking: make(chan struct{}, 1)}
	}
	cc, err := n.dialer.dial(addr, checked)
	if err != nil {
		return err
	}
	n.mu.Lock()
	old := n.cc
	if n.closed {
		old = cc
	} else {
		n.cc, n.checked, n.discovered = cc, checked, found
	}
	n.mu.Unlock()
	if old != nil {
		_ = old.Close()
	}
	return nil
}

// followLeader switches to the leader that a redirect named. The argument from is the connection
// that received the redirect; if it has already been replaced, followLeader does nothing.
func (n *nodeConn) followLeader(from *grpc.ClientConn, leader string) error {
	n.mu.Lock()
	current := n.cc
	n.mu.Unlock()
	if current != from {
		return nil
	}
	n.log.Info("log server redirected to a new leader", "address", leader)
	return n.switchTo(leader, true)
}

// waitReady waits until the connection is ready.
func (n *nodeConn) waitReady(ctx context.Context, cc *grpc.ClientConn) error {
	for {
		s := cc.GetState()
		switch s {
		case connectivity.Ready:
			return nil
		case connectivity.Shutdown: // Another goroutine has switched to a different node.
			return unavailable("the client has switched to another node")
		case connectivity.Idle:
			cc.Connect()
		}
		if !cc.WaitForStateChange(ctx, s) {
			return n.connectError(cc)
		}
	}
}

// connectError returns the reason why a connection is not ready.
func (n *nodeConn) connectError(cc *grpc.ClientConn) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	if cc.GetState() == connectivity.TransientFailure { // In this state a call fails at once with the cause.
		if _, err := serverfeatures.NewServerFeaturesClient(cc).GetSupportedMethods(unchecked(ctx), &shared.Empty{}); err != nil {
			return translateError(err, nil, "")
		}
	}
	return unavailable("the server is not responding")
}

// forget drops the connection to a discovered node, so that the next call runs discovery again.
func (n *nodeConn) forget(cc *grpc.ClientConn) {
	n.mu.Lock()
	if n.cc != cc || !n.discovered {
		n.mu.Unlock()
		return
	}
	n.cc = nil
	n.mu.Unlock()
	_ = cc.Close()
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
	cc := n.cc
	n.cc, n.closed = nil, true
	n.mu.Unlock()
	if cc != nil {
		_ = cc.Close()
	}
}
