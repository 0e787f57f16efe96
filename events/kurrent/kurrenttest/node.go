package kurrenttest

import (
	"context"
	"encoding/base64"
	"log/slog"
	"net"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/gossip"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/serverfeatures"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/esdbserver"
)

// maxMessage is the size in bytes of the largest message that a node accepts.
const maxMessage = 16 << 20

// node is one member of the cluster. It decides whether to serve a call, and leaves the serving to
// package esdbserver.
type node struct {
	c       *Cluster
	id      int
	addr    string
	replica *grpc.ClientConn // serves the events that have reached this node

	// The cluster's mutex guards the following fields.
	process *process // nil while the node is dead
	nodeState
}

// process is one run of a node.
type process struct {
	listener *bufconn.Listener
	ctx      context.Context // cancelled when the node is killed
	cancel   context.CancelFunc
}

// start starts the node unless it is running. c.mu must be held.
func (n *node) start() {
	if n.process != nil {
		return
	}
	c := n.c
	s := grpc.NewServer(
		grpc.Creds(credentials.NewServerTLSFromCert(&c.cert)),
		grpc.MaxRecvMsgSize(maxMessage),
		grpc.MaxConcurrentStreams(100),
		grpc.WaitForHandlers(true),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Nanosecond, PermitWithoutStream: true}),
		grpc.UnaryInterceptor(func(ctx context.Context, q any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			if err := c.authenticate(ctx); err != nil {
				return nil, err
			}
			return handle(ctx, q)
		}),
		grpc.StreamInterceptor(func(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
			if err := c.authenticate(ss.Context()); err != nil {
				return err
			}
			return handle(srv, ss)
		}),
	)
	gossip.RegisterGossipServer(s, gossipService{n: n})
	streams.RegisterStreamsServer(s, streamsService{n: n})
	serverfeatures.RegisterServerFeaturesServer(s, featuresService{backend: c.backend})
	p := &process{listener: bufconn.Listen(socketBuffer)}
	p.ctx, p.cancel = context.WithCancel(c.ctx)
	n.process = p
	c.work.Go(func() { _ = s.Serve(p.listener) })
	c.work.Go(func() {
		<-p.ctx.Done()
		s.Stop()
	})
}

// stop kills the node if it is running. c.mu must be held.
func (n *node) stop() {
	if n.process != nil {
		n.process.cancel()
		n.process = nil
	}
}

// A Listener is a server in memory. It implements kurrent.Network, and ignores the address.
type Listener struct{ listener *bufconn.Listener }

// Dial connects to the server.
func (l Listener) Dial(ctx context.Context, _ string) (net.Conn, error) {
	return l.listener.DialContext(ctx)
}

// Direct returns a way to the cluster's log that no fault affects. It has neither TLS nor a password.
func (c *Cluster) Direct() Listener { return c.direct }

// serveLog serves a log in memory until the end of the test, and returns a connection to it.
func (c *Cluster) serveLog(t testing.TB, log events.Log) (*grpc.ClientConn, Listener) {
	// The server's keepalive would only cost time in a synctest bubble.
	s, err := esdbserver.New(log, esdbserver.Config{
		MaxStreamsPerConn: 1 << 20, MaxMessageBytes: maxMessage, KeepaliveAfter: 24 * time.Hour, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	ln := bufconn.Listen(socketBuffer)
	cc, err := grpc.NewClient("passthrough:///log",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return ln.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	c.work.Go(func() { _ = s.Serve(ln) })
	c.work.Go(func() {
		<-c.ctx.Done()
		_, _ = cc.Close(), s.Close()
	})
	return cc, Listener{ln}
}

func (c *Cluster) authenticate(ctx context.Context) error {
	want := "Basic " + base64.StdEncoding.EncodeToString([]byte(User+":"+Password))
	if time.Now().Before(c.usersAt) || !slices.Contains(metadata.ValueFromIncomingContext(ctx, "authorization"), want) {
		return status.Error(codes.Unauthenticated, "Unauthenticated")
	}
	return nil
}

// throw returns an error for one in twenty calls on a follower. c.mu must be held.
func (n *node) throw() error {
	if state, _ := n.role(); state == gossip.MemberInfo_Follower && n.c.random.IntN(20) == 0 {
		return status.Error(codes.Unknown, "Exception was thrown by handler.")
	}
	return nil
}

var errNotReady = status.Error(codes.Unavailable, "Server Is Not Ready")

// admit returns errNotReady if the node knows no leader, and a redirect if the call requires the
// leader and the node is a follower. Otherwise it returns the node's supposed leader, and whether
// that one can really commit appends.
func (n *node) admit(ctx context.Context) (leader int, commits bool, err error) {
	c := n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	_, leader = n.role()
	switch {
	case leader == none:
		return none, false, errNotReady
	case leader != n.id && slices.Contains(metadata.ValueFromIncomingContext(ctx, "requires-leader"), "true"):
		host, port, _ := net.SplitHostPort(c.nodes[leader].addr)
		_ = grpc.SetTrailer(ctx, metadata.Pairs("exception", "not-leader", "leader-endpoint-host", host, "leader-endpoint-port", port))
		return none, false, status.Error(codes.NotFound, "Leader info available")
	}
	return leader, leader == c.leader && n.inContact(), nil
}

// replicated returns a function that reports whether an event has reached the node by now.
func (n *node) replicated() func(*events.Record) bool {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	if !n.inContact() {
		horizon := n.horizon
		return func(r *events.Record) bool { return r.Pos <= horizon }
	}
	newest := time.Now().Add(-n.c.indexDelay)
	if _, leader := n.role(); leader != n.id {
		newest = newest.Add(-n.c.lag)
	}
	return func(r *events.Record) bool { return !r.Time.After(newest) }
}

type featuresService struct {
	serverfeatures.UnimplementedServerFeaturesServer
	backend *grpc.ClientConn
}

func (f featuresService) GetSupportedMethods(ctx context.Context, q *shared.Empty) (*serverfeatures.SupportedMethods, error) {
	return serverfeatures.NewServerFeaturesClient(f.backend).GetSupportedMethods(ctx, q)
}
