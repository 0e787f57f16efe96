package kurrent

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/EventStore/EventStore-Client-Go/v4/esdb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/shardy-network/orchestrator/gateway/written"
)

// maxMessage is the maximum size in bytes of a message to or from a server.
const maxMessage = 17 << 20

// dialer creates connections to nodes.
type dialer struct {
	seeds []string
	// discover is set if the seeds serve only to find the leader. Otherwise there is one seed, and
	// calls go to it until it redirects them or another node replaces it as the leader.
	discover      bool
	gossipTimeout time.Duration
	logsIn        bool   // whether a password or a client certificate is sent
	loginRemedy   string // what to do if the server does not accept the client
	scheme        string // selects how gRPC resolves an address; empty for DNS
	opts          []grpc.DialOption
	security      credentials.TransportCredentials
	breaks        atomic.Uint64 // the counter that checkedConn.breaks points to
}

func newDialer(cfg *esdb.Configuration, network Network) (*dialer, error) {
	d := &dialer{
		seeds: []string{cfg.Address}, discover: cfg.DnsDiscover || len(cfg.GossipSeeds) > 0,
		gossipTimeout: time.Duration(cfg.GossipTimeout) * time.Second,
		loginRemedy:   "put a user name and password into the connection string, and use TLS",
	}
	if len(cfg.GossipSeeds) > 0 {
		d.seeds = nil
		for _, s := range cfg.GossipSeeds {
			d.seeds = append(d.seeds, net.JoinHostPort(s.Host, strconv.Itoa(int(s.Port))))
		}
	}
	d.opts = []grpc.DialOption{
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 500 * time.Millisecond},
			MinConnectTimeout: 3 * time.Second,
		}),
		grpc.WithDisableServiceConfig(),
		grpc.WithIdleTimeout(0),
	}
	if network != nil {
		d.scheme, d.opts = "passthrough:///", append(d.opts, grpc.WithContextDialer(network.Dial))
	}
	if cfg.KeepAliveInterval >= 0 {
		k := keepalive.ClientParameters{Time: cfg.KeepAliveInterval, PermitWithoutStream: true}
		if cfg.KeepAliveTimeout >= 0 {
			k.Timeout = cfg.KeepAliveTimeout
		}
		d.opts = append(d.opts, grpc.WithKeepaliveParams(k))
	}
	if cfg.DisableTLS {
		d.security = insecure.NewCredentials()
		return d, nil
	}
	t := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: cfg.RootCAs, InsecureSkipVerify: cfg.SkipCertificateVerification}
	if cfg.UserCertFile != "" {
		cert, err := written.KeyPair(cfg.UserCertFile, cfg.UserKeyFile)
		if err != nil {
			return nil, fmt.Errorf("%w: user certificate: %w", ErrURI, err)
		}
		t.Certificates = []tls.Certificate{cert}
		d.logsIn, d.loginRemedy = true, "check userCertFile in the connection string, or use a user name and password"
	}
	d.security = credentials.NewTLS(t)
	if cfg.Username != "" {
		d.logsIn, d.loginRemedy = true, "check the user name and password in the connection string"
		d.opts = append(d.opts, grpc.WithPerRPCCredentials(basicAuth(base64.StdEncoding.EncodeToString([]byte(cfg.Username+":"+cfg.Password)))))
	}
	return d, nil
}

// connection is a gRPC connection to one address.
type connection struct {
	*grpc.ClientConn
	addr    string
	checked *checkedConn             // nil without a guard
	socket  atomic.Pointer[net.Conn] // the socket of the last successful handshake
}

// dial creates a connection. If checked is not nil, it controls the calls on that connection.
func (d *dialer) dial(addr string, checked *checkedConn) (*connection, error) {
	cc := &connection{addr: addr, checked: checked}
	security := recordedSocket{d.security, &cc.socket}
	opts := []grpc.DialOption{grpc.WithTransportCredentials(security)}
	if checked != nil {
		opts = checked.dialOptions(security)
	}
	var err error
	if cc.ClientConn, err = grpc.NewClient(d.scheme+addr, append(opts, d.opts...)...); err != nil {
		return nil, unavailable("dial: %v", err)
	}
	return cc, nil
}

// close ends the calls on the connection at once. It closes the socket itself, because gRPC first
// spends up to 5 s on saying goodbye to a node that no longer reads.
func (cc *connection) close() {
	if socket := cc.socket.Load(); socket != nil {
		_ = (*socket).Close()
	}
	_ = cc.Close()
}

type recordedSocket struct {
	credentials.TransportCredentials
	socket *atomic.Pointer[net.Conn]
}

func (r recordedSocket) ClientHandshake(ctx context.Context, authority string, socket net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := r.TransportCredentials.ClientHandshake(ctx, authority, socket)
	if err == nil {
		r.socket.Store(&socket)
	}
	return conn, info, err
}

// basicAuth is a base64-encoded user name and password. It is sent only over TLS.
type basicAuth string

func (l basicAuth) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Basic " + string(l)}, nil
}

func (basicAuth) RequireTransportSecurity() bool { return true }

func (basicAuth) String() string   { return "login" }
func (basicAuth) GoString() string { return "login" }
