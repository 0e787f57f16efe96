package mesh

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/multiformats/go-multiaddr"
	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

const (
	parallelDials   = 16
	storedPeerDials = 16   // stored peers that one redial pass may try
	maxLearned      = 1024 // peers whose addresses are kept from their presence messages (heartbeats)
	pingTimeout     = 10 * time.Second
)

// dialState holds the known addresses and the dial backoff of the peers to redial.
type dialState struct {
	bootstrap map[peer.ID][]multiaddr.Multiaddr // immutable

	mu       sync.Mutex
	learned  map[peer.ID][]multiaddr.Multiaddr // from presence messages, signed by the peer itself
	backoffs map[peer.ID]dialRetry
}

type dialRetry struct {
	failures int
	until    time.Time
}

func newDialState(boot []peer.AddrInfo) *dialState {
	c := &dialState{
		bootstrap: map[peer.ID][]multiaddr.Multiaddr{},
		learned:   map[peer.ID][]multiaddr.Multiaddr{},
		backoffs:  map[peer.ID]dialRetry{},
	}
	for _, b := range boot {
		c.bootstrap[b.ID] = b.Addrs
	}
	return c
}

// learn records the addresses that an orchestrator advertises.
func (c *dialState) learn(id peer.ID, addresses []string) {
	list, err := multiaddrs(addresses)
	if err != nil || len(list) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.learned[id]; !ok && len(c.learned) >= maxLearned {
		for other := range c.learned { // Evict any peer; its next presence message adds it again.
			delete(c.learned, other)
			break
		}
	}
	c.learned[id] = list
}

func (c *dialState) addresses(id peer.ID) []multiaddr.Multiaddr {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append(append([]multiaddr.Multiaddr(nil), c.bootstrap[id]...), c.learned[id]...)
}

func (c *dialState) due(id peer.ID, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !now.Before(c.backoffs[id].until)
}

// recordResult records the result of a dial. The backoff starts at step and doubles with each
// consecutive failure, up to limit, with a jitter of ±10%.
func (c *dialState) recordResult(id peer.ID, err error, step, limit time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		delete(c.backoffs, id)
		return
	}
	if len(c.backoffs) >= 4*maxLearned {
		clear(c.backoffs)
	}
	w := c.backoffs[id]
	d := ctxtime.Backoff(step, limit, w.failures)
	w.failures++
	w.until = time.Now().Add(d - d/10 + rand.N(d/5+1))
	c.backoffs[id] = w
}

// redialLoop maintains the connections to peers until ctx is done.
func (m *Mesh) redialLoop(ctx context.Context) {
	tick := time.NewTicker(m.cfg.RedialEvery)
	defer tick.Stop()
	protected := map[peer.ID]bool{}
	for {
		m.protectValidators(protected)
		m.disconnectDisallowed()
		m.redialOnce(ctx)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// protectValidators keeps the connection manager from closing connections to current validators. It
// updates protected, the set of peers protected so far.
func (m *Mesh) protectValidators(protected map[peer.ID]bool) {
	current := map[peer.ID]bool{}
	for _, id := range m.validators.all() {
		current[id] = true
		if !protected[id] {
			m.host.ConnManager().Protect(id, "validator")
			protected[id] = true
		}
	}
	for id := range protected {
		if !current[id] {
			m.host.ConnManager().Unprotect(id, "validator")
			delete(protected, id)
		}
	}
}

// disconnectDisallowed closes connections to peers that the gater would now refuse, such as former
// validators in a private mesh.
func (m *Mesh) disconnectDisallowed() {
	for _, id := range m.host.Network().Peers() {
		if m.gater.allows(id) {
			continue
		}
		if err := m.host.Network().ClosePeer(id); err != nil {
			m.cfg.Logger.Debug("failed to close connection", "peer", id, "error", err)
		}
	}
}

// redialOnce dials the disconnected peers whose backoff has expired: bootstrap peers, validators
// and, while fewer than LowPeers peers are connected, peers from the peer store. Each peer is dialled
// once, at all addresses that are known for it.
func (m *Mesh) redialOnce(ctx context.Context) {
	var g errgroup.Group
	g.SetLimit(parallelDials)
	dialed := map[peer.ID]bool{m.self: true}
	dial := func(id peer.ID) {
		if dialed[id] || m.connected(id) || !m.dials.due(id, time.Now()) || !m.gater.allows(id) {
			return
		}
		dialed[id] = true
		g.Go(func() error {
			err := m.dial(ctx, id, append(m.dials.addresses(id), m.store.addresses(id)...))
			m.dials.recordResult(id, err, m.cfg.RedialEvery, m.cfg.RedialCap)
			return nil
		})
	}
	for id := range m.dials.bootstrap {
		dial(id)
	}
	for _, id := range m.validators.all() {
		dial(id)
	}
	if len(m.host.Network().Peers()) < m.cfg.LowPeers {
		for _, p := range m.store.best(storedPeerDials) {
			if id, err := peer.Decode(p.Peer); err == nil {
				dial(id)
			}
		}
	}
	_ = g.Wait() // The goroutines always return nil.
}

func (m *Mesh) dial(ctx context.Context, id peer.ID, addresses []multiaddr.Multiaddr) error {
	direct, cancel := context.WithTimeout(ctx, m.cfg.DialTimeout)
	defer cancel()
	err := m.connect(direct, id, addresses)
	if err == nil || m.routes == nil {
		return err
	}
	// The known addresses may be outdated, and other peers may have the current ones. An address that
	// drops packets has used up the first timeout.
	ctx, cancel = context.WithTimeout(ctx, m.cfg.DialTimeout)
	defer cancel()
	info, lookupErr := m.routes.FindPeer(ctx, id)
	if lookupErr != nil {
		return err
	}
	return m.connect(ctx, id, info.Addrs)
}

func (m *Mesh) connect(ctx context.Context, id peer.ID, addresses []multiaddr.Multiaddr) error {
	if s, ok := m.host.Network().(*swarm.Swarm); ok {
		s.Backoff().Clear(id) // dialState applies its own backoff.
	}
	return m.host.Connect(ctx, peer.AddrInfo{ID: id, Addrs: addresses})
}

func (m *Mesh) connected(id peer.ID) bool {
	return m.host.Network().Connectedness(id) == network.Connected
}

// Connect dials a multiaddr with /p2p once.
func (m *Mesh) Connect(ctx context.Context, address string) error {
	infos, err := AddrInfos([]string{address})
	if err != nil {
		return err
	}
	return m.dial(ctx, infos[0].ID, infos[0].Addrs)
}

// Block disconnects a peer and refuses its connections for d, or until Unblock is called if d is
// zero.
func (m *Mesh) Block(id peer.ID, d time.Duration) error {
	m.gater.block(id, d)
	return m.host.Network().ClosePeer(id)
}

// Unblock allows a blocked peer to connect again.
func (m *Mesh) Unblock(id peer.ID) { m.gater.unblock(id) }

// dialLocalPeers dials the peers that mDNS finds, until ctx is done.
func (m *Mesh) dialLocalPeers(ctx context.Context) {
	for {
		select {
		case info := <-m.found:
			if info.ID == m.self || m.connected(info.ID) || !m.gater.allows(info.ID) {
				continue
			}
			if err := m.dial(ctx, info.ID, info.Addrs); err != nil {
				m.cfg.Logger.Debug("failed to dial a peer on the local network", "peer", info.ID, "error", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

// HandlePeerFound implements mdns.Notifee. It drops the notification instead of blocking, because
// mDNS repeats it.
func (m *Mesh) HandlePeerFound(info peer.AddrInfo) {
	select {
	case m.found <- info:
	default:
	}
}

// peerStoreLoop periodically records the connected peers and saves the peer store, until ctx is
// done.
func (m *Mesh) peerStoreLoop(ctx context.Context) {
	tick := time.NewTicker(m.cfg.BookEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			m.recordConnectedPeers()
			if err := m.store.save(); err != nil {
				m.cfg.Logger.Warn("failed to save the peer store", "error", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

func (m *Mesh) recordConnectedPeers() {
	for _, id := range m.host.Network().Peers() {
		if list := dialable(m.host.Peerstore().Addrs(id)); len(list) > 0 {
			m.store.put(Met{Peer: id.String(), Addresses: list, Seen: time.Now().UTC(), Score: m.gossip.score(id)})
		}
	}
}

// pingLoop periodically measures the latency to each peer in turn, until ctx is done.
func (m *Mesh) pingLoop(ctx context.Context) {
	tick := time.NewTicker(m.cfg.PingEvery)
	defer tick.Stop()
	for {
		for _, id := range m.host.Network().Peers() {
			m.pingOnce(ctx, id)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// pingOnce pings a peer. The ping protocol records the latency in libp2p's peerstore.
func (m *Mesh) pingOnce(ctx context.Context, id peer.ID) {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	select {
	case <-ping.Ping(ctx, m.host, id):
	case <-ctx.Done():
	}
}
