package kurrent

import (
	"context"
	"errors"
	"io"
	"iter"
	"net"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// checkedConn tracks whether the Guard has checked the server behind one grpc.ClientConn.
//
// gRPC reconnects on its own, possibly between a check and the next call. The transport credentials
// therefore count the connections. The per-call credentials, which gRPC consults after it has
// chosen the connection for a call, reject every call on a connection that is newer than the last
// check.
type checkedConn struct {
	connections atomic.Uint64 // the number of handshakes begun
	checked     atomic.Uint64 // value of connections when the last successful check began

	// A proxy can keep the connection open while the server behind it is replaced. Calls that fail
	// with Unavailable, Internal or Unknown are then the only sign of the change, so they also
	// trigger a new check.
	breaks        *atomic.Uint64 // the number of such failed calls, on all connections of the Log
	checkedBreaks atomic.Uint64  // value of breaks when the last successful check began

	checking chan struct{} // holds a token during a check
}

// dialOptions returns the options that attach c to a connection with the given transport security.
func (c *checkedConn) dialOptions(security credentials.TransportCredentials) []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithTransportCredentials(countedHandshakes{security, &c.connections}),
		grpc.WithPerRPCCredentials(c),
		grpc.WithDefaultCallOptions(grpc.OnFinish(func(err error) {
			if code := status.Code(err); code == codes.Unavailable || code == codes.Internal || code == codes.Unknown {
				c.breaks.Add(1)
			}
		})),
	}
}

type countedHandshakes struct {
	credentials.TransportCredentials
	count *atomic.Uint64
}

func (h countedHandshakes) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	h.count.Add(1)
	return h.TransportCredentials.ClientHandshake(ctx, authority, conn)
}

// uncheckedKey marks the context of a call that may use a connection before its check.
type uncheckedKey struct{}

func unchecked(ctx context.Context) context.Context {
	return context.WithValue(ctx, uncheckedKey{}, true)
}

// GetRequestMetadata rejects a call on a connection that has not been checked.
func (c *checkedConn) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	if c.checked.Load() != c.connections.Load() && ctx.Value(uncheckedKey{}) == nil {
		return nil, status.Error(codes.Unavailable, "the log has not been checked since the reconnect")
	}
	return nil, nil
}

// RequireTransportSecurity returns false because no credentials are sent.
func (*checkedConn) RequireTransportSecurity() bool { return false }

// current reports whether the Guard's last check is still valid, because since then there has been
// no reconnect and no failed call that counts in c.breaks. Without a Guard, c is nil and current
// returns true.
func (c *checkedConn) current() bool {
	return c == nil || c.checked.Load() == c.connections.Load() && c.checkedBreaks.Load() == c.breaks.Load()
}

// check runs the Guard's check against the server, unless the last check is still valid.
func (n *nodeConn) check(ctx context.Context, cc *connection) error {
	c := cc.checked
	if c == nil {
		return nil
	}
	select {
	case c.checking <- struct{}{}:
		defer func() { <-c.checking }()
	case <-ctx.Done():
		return unavailable("timed out waiting for the check that the log was not replaced")
	}
	if c.current() {
		return nil
	}
	connections, breaks := c.connections.Load(), c.breaks.Load()
	first, err := n.guard.check(unchecked(ctx), func(ctx context.Context, w wantedEvent) (bool, error) { return n.has(ctx, cc, w) })
	if first {
		n.log.Error("event log was replaced", "error", err)
	}
	if err == nil {
		c.checked.Store(connections)
		c.checkedBreaks.Store(breaks)
	}
	return err
}

// has reports whether the log has an event, or has dropped it. A follower redirects the read, but a leader
// that has been replaced without noticing answers it from its old log. The event is therefore missing only
// if it still is after the other nodes have confirmed the leader.
func (n *nodeConn) has(ctx context.Context, cc *connection, w wantedEvent) (bool, error) {
	node := nodeReader{cc.ClientConn}
	if found, err := node.has(ctx, w); found || err != nil {
		return found, err
	}
	if err := n.leader.confirm(ctx, cc.addr); err != nil {
		return false, err
	}
	return node.has(ctx, w)
}

// nodeReader reads from one node, provided that it calls itself leader.
type nodeReader struct{ cc *grpc.ClientConn }

// has reports whether the node has an event, or its horizon has passed it. The horizon of an older copy precedes
// every event that the copy lacks.
func (n nodeReader) has(ctx context.Context, w wantedEvent) (bool, error) {
	found, err := w.In(ctx, n.Read)
	if found || err != nil || w.pos == 0 {
		return found, err
	}
	horizon, err := n.horizon(ctx)
	if hidesBase(err) {
		return false, nil
	}
	return horizon >= w.pos, err
}

// horizon returns a position after which no drop has removed anything from the node's log.
func (n nodeReader) horizon(ctx context.Context) (events.Position, error) {
	base, err := logread.Horizon(ctx, n)
	if base != nil || err != nil && !hidesBase(err) {
		return events.Position(base.GetPosition()), err
	}
	last, found, err := logread.Optional(n, DropJournal).Last(ctx)
	if !found {
		return 0, err
	}
	entry, err := parseEntry(last.Data)
	return entry.End, err
}

// Read yields the first event of a span, if there is one.
func (n nodeReader) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var trailer metadata.MD
		q := query{stream: stream, rev: span.From, back: span.Back, fromEnd: span.Back, limit: 1}
		s, err := streams.NewStreamsClient(n.cc).Read(leaderOnly(ctx), q.request(), grpc.Trailer(&trailer))
		for err == nil {
			var resp *streams.ReadResp
			if resp, err = s.Recv(); err != nil {
				break
			}
			if r, ok, err := parseReadResponse(resp, stream); ok || err != nil {
				yield(r, err)
				return
			}
		}
		if !errors.Is(err, io.EOF) {
			yield(events.Record{}, translateError(err, trailer, stream))
		}
	}
}
