package esdbserver

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/tap"

	"github.com/shardy-network/orchestrator/events"
)

var (
	// ErrOpen is returned by Serve if other machines could reach the listener and no authentication
	// is configured.
	ErrOpen = errors.New("a log server without users must listen on a loopback address")
	// ErrClosed is returned by Serve after the server has been closed.
	ErrClosed = errors.New("log server is closed")
)

// Server serves one log until Close is called.
type Server struct {
	log  events.Log
	cfg  Config
	auth atomic.Pointer[authenticator] // has the current users and TLS configuration, unlike cfg
	grpc *grpc.Server
	hub  *hub

	calls    openCalls
	dropping chan struct{} // holds a token while a drop is received and made
	erasing  sync.Mutex    // held during an erasure

	streams *streamStore
	groups  *groups
	id      events.ID // the instance ID of this node; random for each Server
	subs    atomic.Int64

	shutdown      context.Context // cancelled when Close begins; ends all long-lived calls
	beginShutdown context.CancelFunc
	work          sync.WaitGroup // the server's own goroutines, in addition to gRPC's handlers

	closeTimeout time.Duration // how long Close waits for calls to finish

	mu     sync.Mutex // guards closed, addr
	closed bool
	addr   net.Addr // the address of the first listener
}

// New returns a server for log. The caller still owns the log, and must keep it open until the
// server is closed.
func New(log events.Log, cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	s := &Server{log: log, cfg: cfg, id: newUUID(), closeTimeout: defaultCloseTimeout}
	s.shutdown, s.beginShutdown = context.WithCancel(context.Background())
	s.streams = newStreamStore(log, cfg.CallTimeout, cfg.Logger)
	s.auth.Store(newAuthenticator(cfg))
	s.calls.open = map[*openCall]struct{}{}
	s.hub = newHub(s.shutdown, log, &s.work)
	s.groups = &groups{s: s}
	s.dropping = make(chan struct{}, 1)
	opts := []grpc.ServerOption{
		grpc.MaxRecvMsgSize(cfg.MaxMessageBytes),
		grpc.MaxConcurrentStreams(uint32(min(cfg.MaxStreamsPerConn, 1<<30))),
		grpc.MaxHeaderListSize(16 << 10),
		grpc.ConnectionTimeout(cfg.CallTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: cfg.KeepaliveAfter, Timeout: cfg.KeepaliveAfter}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: cfg.KeepaliveMin, PermitWithoutStream: true}),
		grpc.InTapHandle(s.deadline),
		grpc.UnaryInterceptor(s.interceptUnary),
		grpc.StreamInterceptor(s.interceptStream),
		grpc.WaitForHandlers(true),
		grpc.ForceServerCodecV2(newCodec()),
		grpc.UnknownServiceHandler(handleUnknown),
	}
	if cfg.TLS != nil {
		opts = append(opts, grpc.Creds(credentials.NewTLS(&tls.Config{GetConfigForClient: s.currentTLS})))
	}
	s.grpc = grpc.NewServer(opts...)
	for _, d := range services {
		s.grpc.RegisterService(d, s)
	}
	return s, nil
}

// Serve accepts calls on l until the listener fails or Close is called; in the latter case it
// returns ErrClosed. It always closes the listener.
func (s *Server) Serve(l net.Listener) error {
	if s.cfg.unauthenticated() && !isLocal(l.Addr()) {
		return errors.Join(fmt.Errorf("%w, not on %s", ErrOpen, l.Addr()), l.Close())
	}
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return errors.Join(ErrClosed, l.Close())
	}
	if s.addr == nil {
		s.addr = l.Addr()
	}
	s.mu.Unlock()
	if err := s.grpc.Serve(&limitListener{Listener: l, limit: int64(s.cfg.MaxConns)}); err != nil &&
		!errors.Is(err, grpc.ErrServerStopped) {
		return fmt.Errorf("log server: %w", err)
	}
	return ErrClosed
}

// defaultCloseTimeout is how long Close waits for the calls that are not long-lived.
const defaultCloseTimeout = 3 * time.Second

// Close stops accepting calls and cancels the long-lived ones. It waits up to three seconds for the
// others, and then disconnects the remaining clients. An append that is interrupted may still have
// been written.
func (s *Server) Close() error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.beginShutdown()
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.grpc.GracefulStop()
	}()
	timer := time.NewTimer(s.closeTimeout)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
		s.streams.abortWrites()
		s.grpc.Stop()
		<-done
	}
	s.streams.abortWrites()
	s.work.Wait()
	return nil
}

// longLived lists the methods to which CallTimeout does not apply.
var longLived = map[string]bool{
	"/" + streamsService + "/Read":        true,
	"/" + streamsService + "/BatchAppend": true,
	"/" + groupsService + "/Read":         true,
	"/" + linkService + "/Append":         true,
	"/" + linkService + "/Follow":         true,
	"/" + linkService + "/Drop":           true,
	"/" + linkService + "/Erase":          true,
}

// deadline applies CallTimeout to a call before any of its messages is read.
func (s *Server) deadline(ctx context.Context, info *tap.Info) (context.Context, error) {
	if longLived[info.FullMethodName] {
		return withCancel(ctx), nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.CallTimeout)
	context.AfterFunc(ctx, cancel) // Release the timer when the call ends.
	return ctx, nil
}

// limitListener closes new connections while the limit on open connections is reached.
type limitListener struct {
	net.Listener
	limit int64
	n     atomic.Int64
}

func (c *limitListener) Accept() (net.Conn, error) {
	for {
		conn, err := c.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if c.n.Add(1) <= c.limit {
			return &countedConn{Conn: &sniffingConn{Conn: conn}, n: &c.n}, nil
		}
		c.n.Add(-1)
		conn.Close()
	}
}

type countedConn struct {
	net.Conn
	once sync.Once
	n    *atomic.Int64
}

func (c *countedConn) Close() error {
	c.once.Do(func() { c.n.Add(-1) })
	return c.Conn.Close()
}

// endpoint returns the address that is advertised to clients.
func (s *Server) endpoint() (host string, port uint16) {
	if s.cfg.Advertise != "" {
		host, port, _ = splitHostPort(s.cfg.Advertise) // Validate has checked the address.
		return host, port
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if t, ok := s.addr.(*net.TCPAddr); ok {
		return t.IP.String(), uint16(t.Port)
	}
	return "", 0
}

func splitHostPort(s string) (string, uint16, error) {
	host, p, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, err
	}
	port, err := strconv.ParseUint(p, 10, 16)
	if err != nil || host == "" {
		return "", 0, fmt.Errorf("%q is not host:port", s)
	}
	return host, uint16(port), nil
}
