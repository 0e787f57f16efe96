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

// link is a connection to the node that appends, or reads, go to. It outlives the node.
type nodeConn struct {
	dialer  *dialer
	log     *slog.Logger
	writes  bool
	timeout time.Duration
	guard   *Guard // may be nil

	mu         sync.Mutex       // guards what follows
	cc         *grpc.ClientConn // nil: a node must be found first
	checked    *checkedConn     // of cc; nil without a guard
	discovered bool             // the node was not named by the user: it may be wrong later
	finding    chan struct{}    // not nil while somebody looks for a node; closed at the end
	inOutage   bool             // an outage was logged whose end was not
	closed     bool
}

func newNodeConn(d *dialer, o Options, writes bool) *nodeConn {
	return &nodeConn{dialer: d, log: o.Logger.With("writes", writes), writes: writes, timeout: o.Patience, guard: o.Guard}
}

// conn returns a connection that is up and has passed the guard's check. It waits for one until the link's timeout or ctx ends.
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

// node returns the connection to the node that the link has, and finds one when it has none.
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
				return nil, unavailable("no node was found in time")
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

// use makes the link talk to another node.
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

// follow goes where the node says that the leader is, unless the link has left that node already.
func (n *nodeConn) followLeader(from *grpc.ClientConn, leader string) error {
	n.mu.Lock()
	current := n.cc
	n.mu.Unlock()
	if current != from {
		return nil
	}
	n.log.Info("log has another leader", "address", leader)
	return n.switchTo(leader, true)
}

// ready waits until the connection is up.
func (n *nodeConn) waitReady(ctx context.Context, cc *grpc.ClientConn) error {
	for {
		s := cc.GetState()
		switch s {
		case connectivity.Ready:
			return nil
		case connectivity.Shutdown: // somebody went to another node
			return unavailable("the node was left")
		case connectivity.Idle:
			cc.Connect()
		}
		if !cc.WaitForStateChange(ctx, s) {
			return n.connectError(cc)
		}
	}
}

// reason asks a connection that is not up why.
func (n *nodeConn) connectError(cc *grpc.ClientConn) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	if cc.GetState() == connectivity.TransientFailure { // then it answers at once
		if _, err := serverfeatures.NewServerFeaturesClient(cc).GetSupportedMethods(unchecked(ctx), &shared.Empty{}); err != nil {
			return translateError(err, nil, "")
		}
	}
	return unavailable("the server does not answer")
}

// forget drops a node that was found by asking, so that the next call asks again.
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

// told logs the beginning and the end of an outage.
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
