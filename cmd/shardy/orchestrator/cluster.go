package orchestrator

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiformats/go-multiaddr"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/host/membership"
	"github.com/shardy-network/orchestrator/cmd/internal/server"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/mesh/transport"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Errors returned when a process is configured inconsistently with the rest of its cluster.
var (
	ErrBlobsApart = errors.New("this process does not use the cluster's blob store")
	ErrTwoLedgers = errors.New("another process of the cluster already runs the ledger node")
)

// clusterNode is the additional state of an orchestrator that is a member of a cluster.
type clusterNode struct {
	cfg     *Config
	storage *stores
	member  *membership.Membership
	host    *host.Host // nil until it is built, which precedes joining

	transport    *transport.Transport
	apiTransport *http.Transport       // for forwarding requests to other members' APIs
	joined       *eventv1.MemberJoined // this process's entry in the member list; join adds the API's URL
	retiring     chan struct{}         // signalled when an operator drains this process
	lost         chan struct{}         // signalled when a member is gone, possibly leaving worker sessions open
	joining      atomic.Bool           // set when all parts of the orchestrator are built

	mu        sync.Mutex
	state     cluster.State // latest member list; guarded by mu
	moves     []move        // newest last; guarded by mu
	takeovers uint64        // shards taken from an unresponsive owner; guarded by mu
	handovers uint64        // shards handed over by their owner; guarded by mu
}

// openCluster starts listening for other members. They do not learn of this process until join is
// called.
func (o *Orchestrator) openCluster(ctx context.Context) error {
	c := o.cfg.Cluster.withDefaults()
	listen, err := listenMultiaddr(ctx, c.Listen)
	if err != nil {
		return fmt.Errorf("%w: cluster listen address: %w", ErrConfig, err)
	}
	var announce []string
	if c.Announce != "" {
		announce = []string{toMultiaddr(c.Announce)}
	}
	p := &clusterNode{
		cfg:          &o.cfg,
		storage:      &o.storage,
		apiTransport: newAPITransport(),
		retiring:     make(chan struct{}, 1),
		lost:         make(chan struct{}, 1),
	}
	p.transport, err = transport.Open(transport.Config{
		System:   host.NewSystem(o.cfg.Logger),
		Network:  c.Secrets.Network,
		Listen:   []string{listen},
		Announce: announce,
		Logger:   o.cfg.Logger,
	})
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	o.closers.add(p.transport.Close)
	o.closers.add(func() error { p.apiTransport.CloseIdleConnections(); return nil })
	p.joined = &eventv1.MemberJoined{
		PeerId:    p.transport.ID(),
		Addresses: p.transport.Addresses(),
		Ledger:    o.cfg.Mesh != nil,
		Lean:      c.Lean,
	}
	o.cluster = p
	o.member = membership.New(membership.Config{
		Log: o.storage.log, Node: o.cfg.Node, Logger: o.cfg.Logger, Cluster: &membership.Cluster{
			Seat:    p.joined,
			Say:     o.cluster.sendHeartbeat,
			Workers: func() uint32 { return uint32(o.gateway.Stats().Sessions) },
			Changed: o.cluster.onMembershipChange,
		},
	})
	p.member = o.member
	state, err := o.member.Read(ctx)
	if err != nil {
		return fmt.Errorf("read cluster members: %w", err)
	}
	// Check this before opening the ledger. If two processes voted with the same key, the other
	// validators would see a faulty validator.
	if o.cfg.Mesh != nil {
		if err := checkSingleLedgerNode(state, o.cfg.Node); err != nil {
			return err
		}
	}
	return o.cluster.checkProbe(ctx, state)
}

// listenMultiaddr resolves host:port to a multiaddr that can be listened on.
func listenMultiaddr(ctx context.Context, address string) (string, error) {
	name, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", err
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", cmp.Or(name, "0.0.0.0"))
	if err != nil {
		return "", err
	}
	return toMultiaddr(net.JoinHostPort(ips[0].Unmap().String(), port)), nil
}

// toMultiaddr converts a validated host:port to a multiaddr.
func toMultiaddr(address string) string {
	name, port, _ := net.SplitHostPort(address)
	kind := "dns"
	if ip := net.ParseIP(name); ip != nil {
		kind = "ip6"
		if ip.To4() != nil {
			kind = "ip4"
		}
	}
	return multiaddr.Join(multiaddr.StringCast("/"+kind+"/"+name), multiaddr.StringCast("/tcp/"+port)).String()
}

// checkSingleLedgerNode returns an error if a member with a different name already represents the
// operator on the ledger. A process that moves to another machine keeps its name and so passes the
// check.
func checkSingleLedgerNode(s cluster.State, node string) error {
	for _, m := range s.Members {
		if m.Seat.GetLedger() && m.Node != node {
			return fmt.Errorf("%w: node %q has --mesh; start this process without --mesh, or replace that node by using its name and data directory", ErrTwoLedgers, m.Node)
		}
	}
	return nil
}

// probe returns a marker blob that is derived from the cluster's network key. Older releases, which
// record no deployment identity, store this blob in the bucket that their cluster uses.
func (p *clusterNode) probe() []byte {
	sum := sha256.Sum256(append([]byte("shardy cluster probe\x00"), p.cfg.Cluster.Secrets.Network[:]...))
	data := make([]byte, events.MaxStagedBytes+1)
	for i := range data {
		data[i] = sum[i%len(sum)]
	}
	return data
}

// checkProbe verifies that this process uses the same bucket as the other members while a cluster
// is being upgraded from a release without deployment identities. The first upgraded member writes
// the new identity to its bucket, so that bucket must be the right one. Until the log has an
// identity, the marker blob from probe is the only way to recognise it.
func (p *clusterNode) checkProbe(ctx context.Context, s cluster.State) error {
	other := slices.IndexFunc(s.Members, func(m cluster.Member) bool {
		return m.Seat.GetPeerId() != "" && m.Node != p.cfg.Node
	})
	if other < 0 {
		return nil
	}
	if identified, err := storage.Identified(ctx, p.storage.log); identified || err != nil {
		return err
	}
	found, err := p.storage.blobs.Has(ctx, sha256.Sum256(p.probe()))
	if err == nil && !found {
		err = fmt.Errorf("%w: use the same --blob-url as node %q; if it already is the same, run `shardy log adopt`",
			ErrBlobsApart, s.Members[other].Node)
	}
	return err
}

// join adds the process to the cluster, after which it is assigned a share of the shards.
func (o *Orchestrator) join(ctx context.Context) error {
	if o.cluster == nil {
		return nil
	}
	o.cluster.joining.Store(true)
	o.cluster.joined.ApiUrl = o.cfg.Cluster.PublicURL(o.Addr(), o.cfg.TLSCert != "")
	if err := o.member.Join(ctx); err != nil {
		return err
	}
	o.closers.add(o.member.Close)
	refuseMoved := func(ctx context.Context) error { return storage.RefuseMoved(ctx, o.storage.log) }
	if err := retryStart(ctx, o.cfg.Logger, refuseMoved); err != nil { // See followMove.
		return err
	}
	// Check again, because two processes may have joined at the same time.
	if s, _ := o.member.List(); o.cfg.Mesh != nil {
		return checkSingleLedgerNode(s, o.cfg.Node)
	}
	return nil
}

func (p *clusterNode) sendHeartbeat(address string, multiaddrs []string, b *clusterv1.Beat) {
	if err := p.transport.Know(address, multiaddrs); err != nil {
		p.cfg.Logger.Warn("cannot reach a cluster member", "address", address, "error", err)
		return
	}
	p.host.Say(address, b)
}

// onMembershipChange records a new member list and makes the actor host acquire and hand over
// shards accordingly.
func (p *clusterNode) onMembershipChange(s cluster.State, me cluster.Run) {
	p.mu.Lock()
	before := p.state
	p.state = s
	p.mu.Unlock()
	if p.host == nil {
		return
	}
	if slices.ContainsFunc(before.Members, func(m cluster.Member) bool { return !s.Has(m.Run) }) {
		select {
		case p.lost <- struct{}{}:
		default:
		}
	}
	for _, m := range s.Members {
		if m.Run == me {
			continue
		}
		if err := p.transport.Know(m.Seat.GetPeerId(), m.Seat.GetAddresses()); err != nil {
			p.cfg.Logger.Warn("cannot reach a cluster member", "node", m.Node, "error", err)
		}
	}
	change := server.MembershipChange{Before: before, Now: s, Me: me, Peers: p.member.Peers()}
	now := time.Now()
	p.mu.Lock()
	for i := range host.DefaultShards {
		owner, _ := s.Place(i)
		if old, had := before.Place(i); owner.Run != old.Run {
			p.recordMove(move{
				shard: i,
				from:  old.Node,
				to:    owner.Node,
				at:    now,
				why:   moveReason(had, s.Has(old.Run), change.Left(old)),
			})
		}
	}
	p.mu.Unlock()
	p.host.Place(change.View(host.DefaultShards))
}

// peerGatewayURLs lists the URLs at which the other members accept workers.
func (p *clusterNode) peerGatewayURLs() []string { return server.GatewayURLs(p.member.List()) }

// openWorkAt lists the open jobs and pipelines as of the given log position or a later one.
func (v *views) openWorkAt(ctx context.Context, at events.Position) (host.Open, error) {
	if v.cfg.lean() {
		// The projection may be resting. And unless Head has named a position, a tail learns late that the event there was
		// filtered out (see kurrent.Options.Selective). A failure therefore only lengthens the wait.
		if head, err := v.storage.log.Head(ctx); err == nil {
			at = max(at, head)
		}
	}
	if err := v.runner.WaitFor(ctx, v.open.Name(), at); err != nil {
		return host.Open{}, err
	}
	return host.Open{
		Jobs:      v.open.OpenJobs(),
		Pipelines: v.open.PipelinesToReopen(),
		Corrected: v.open.CorrectedJobs(),
	}, nil
}

// handOver leaves the cluster and waits until the other members can take over this process's
// shards. It does nothing if p is nil or there are no other members.
func (p *clusterNode) handOver(ctx context.Context) {
	if p == nil {
		return
	}
	if s, me := p.member.List(); len(s.Members) == 0 || len(s.Members) == 1 && s.Has(me) {
		return
	}
	p.member.Leave()
	if err := p.host.HandedOver(ctx); err != nil {
		p.cfg.Logger.Warn("shards were not handed over in time; other members will take them over", "error", err)
	}
}

// clusterGateway adapts the worker gateway to the interface that the actor host needs in a cluster.
// The indirection lets the host be built before the gateway.
type clusterGateway struct{ o *Orchestrator }

func (d clusterGateway) Restore(t actors.Task) bool { return d.o.gateway.Restore(t) }

func (d clusterGateway) Yield(worker, session []byte, held []uint64) []actors.Task {
	return d.o.gateway.Yield(worker, session, held)
}

func (d clusterGateway) held(worker []byte) uint32 {
	_, held, _ := d.o.gateway.Live(worker)
	return held
}

// blobVisibilityTimeout is how long to wait for a blob that another process has just written. A
// bucket may take time to make it visible.
const blobVisibilityTimeout = 5 * time.Second

// retryingStore is a blob store whose reads retry a missing blob for up to blobVisibilityTimeout.
// It is used in a cluster by components that must not fail because a blob is not visible yet.
type retryingStore struct{ streamingStore }

func (s retryingStore) Get(ctx context.Context, sum [32]byte) (data []byte, err error) {
	err = untilVisible(ctx, func() error {
		data, err = s.blobStore.Get(ctx, sum)
		return err
	})
	return data, err
}

func (s retryingStore) Open(ctx context.Context, sum [32]byte) (content io.ReadCloser, size int64, err error) {
	err = untilVisible(ctx, func() error {
		content, size, err = s.blobStore.Open(ctx, sum)
		return err
	})
	return content, size, err
}

func untilVisible(ctx context.Context, read func() error) error {
	deadline, cancel := context.WithTimeout(ctx, blobVisibilityTimeout)
	defer cancel()
	for wait := 50 * time.Millisecond; ; wait *= 2 {
		if err := read(); !errors.Is(err, blobs.ErrNotFound) || ctxtime.Sleep(deadline, wait) != nil {
			return err
		}
	}
}

// retired returns a channel that is signalled when an operator drains this process. It returns nil
// outside a cluster.
func (p *clusterNode) retired() <-chan struct{} {
	if p == nil {
		return nil
	}
	return p.retiring
}
