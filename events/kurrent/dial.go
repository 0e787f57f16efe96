package kurrent

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/EventStore/EventStore-Client-Go/v4/esdb"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/gossip"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
)

// maxMessage is the maximum size in bytes of a message to or from a server.
const maxMessage = 17 << 20

// dialer discovers nodes and creates connections to them.
type dialer struct {
	cfg      *esdb.Configuration
	seeds    []string
	cluster  bool   // whether to discover the node by asking the seeds
	scheme   string // selects how gRPC resolves an address; empty for DNS
	opts     []grpc.DialOption
	security credentials.TransportCredentials
	breaks   atomic.Uint64 // the counter that checkedConn.breaks points to
}

func newDialer(cfg *esdb.Configuration, dial func(context.Context, string) (net.Conn, error)) (*dialer, error) {
	d := &dialer{cfg: cfg, seeds: []string{cfg.Address}, cluster: cfg.DnsDiscover || len(cfg.GossipSeeds) > 0}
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
	if dial != nil {
		d.scheme, d.opts = "passthrough:///", append(d.opts, grpc.WithContextDialer(dial))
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
		cert, err := tls.LoadX509KeyPair(cfg.UserCertFile, cfg.UserKeyFile)
		if err != nil {
			return nil, fmt.Errorf("%w: user certificate: %w", ErrURI, err)
		}
		t.Certificates = []tls.Certificate{cert}
	}
	d.security = credentials.NewTLS(t)
	if cfg.Username != "" {
		d.opts = append(d.opts, grpc.WithPerRPCCredentials(basicAuth(base64.StdEncoding.EncodeToString([]byte(cfg.Username+":"+cfg.Password)))))
	}
	return d, nil
}

// dial creates a connection. If checked is not nil, it controls the calls on that connection.
func (d *dialer) dial(addr string, checked *checkedConn) (*grpc.ClientConn, error) {
	opts := []grpc.DialOption{grpc.WithTransportCredentials(d.security)}
	if checked != nil {
		opts = checked.dialOptions(d.security)
	}
	cc, err := grpc.NewClient(d.scheme+addr, append(opts, d.opts...)...)
	if err != nil {
		return nil, unavailable("dial: %v", err)
	}
	return cc, nil
}

// basicAuth is a base64-encoded user name and password. It is sent only over TLS.
type basicAuth string

func (l basicAuth) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Basic " + string(l)}, nil
}

func (basicAuth) RequireTransportSecurity() bool { return true }

func (basicAuth) String() string   { return "login" }
func (basicAuth) GoString() string { return "login" }

// find returns the address of the node to use: the leader for writes, and the kind of node that the
// connection string prefers for reads.
func (d *dialer) find(ctx context.Context, writes bool) (string, error) {
	if !d.cluster {
		return d.seeds[0], nil
	}
	seeds := slices.Clone(d.seeds)
	rand.Shuffle(len(seeds), func(i, j int) { seeds[i], seeds[j] = seeds[j], seeds[i] })
	var last error
	for _, seed := range seeds {
		addr, err := d.discover(ctx, seed, writes)
		if err == nil {
			return addr, nil
		}
		last = err
	}
	return "", last
}

// discover asks one seed for the members of its cluster, and returns the address of the best one.
func (d *dialer) discover(ctx context.Context, seed string, writes bool) (string, error) {
	cc, err := d.dial(seed, nil)
	if err != nil {
		return "", err
	}
	defer cc.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Duration(d.cfg.GossipTimeout)*time.Second)
	defer cancel()
	info, err := gossip.NewGossipClient(cc).Read(ctx, &shared.Empty{})
	if err != nil {
		return "", translateError(err, nil, "")
	}
	prefer := d.cfg.NodePreference
	if writes {
		prefer = esdb.NodePreferenceLeader
	}
	m := pickMember(info.GetMembers(), prefer)
	if m == nil {
		return "", unavailable("the cluster has no live member in a usable state")
	}
	e := m.GetHttpEndPoint()
	if e.GetAddress() == "" || e.GetPort() == 0 || e.GetPort() > 65535 {
		return "", unavailable("the chosen cluster member has no valid address")
	}
	return net.JoinHostPort(e.GetAddress(), strconv.Itoa(int(e.GetPort()))), nil
}

// preferredStates lists the usable member states for each node preference, best first.
var preferredStates = map[esdb.NodePreference][]gossip.MemberInfo_VNodeState{
	esdb.NodePreferenceLeader:   {gossip.MemberInfo_Leader, gossip.MemberInfo_Follower, gossip.MemberInfo_ReadOnlyReplica},
	esdb.NodePreferenceFollower: {gossip.MemberInfo_Follower, gossip.MemberInfo_Leader, gossip.MemberInfo_ReadOnlyReplica},
	esdb.NodePreferenceReadOnlyReplica: {
		gossip.MemberInfo_ReadOnlyReplica, gossip.MemberInfo_PreReadOnlyReplica,
		gossip.MemberInfo_ReadOnlyLeaderless, gossip.MemberInfo_Follower, gossip.MemberInfo_Leader,
	},
}

func pickMember(members []*gossip.MemberInfo, prefer esdb.NodePreference) *gossip.MemberInfo {
	members = slices.Clone(members)
	rand.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	states, ok := preferredStates[prefer]
	if !ok { // The preference is "random".
		states = preferredStates[esdb.NodePreferenceReadOnlyReplica]
	}
	for _, want := range states {
		for _, m := range members {
			if !m.GetIsAlive() {
				continue
			}
			if m.GetState() == want || !ok && slices.Contains(states, m.GetState()) {
				return m
			}
		}
	}
	return nil
}
