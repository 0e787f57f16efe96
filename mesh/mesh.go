package mesh

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	dht "github.com/libp2p/go-libp2p-kad-dht"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/metrics"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/discovery/mdns"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Mesh is an orchestrator's connection to the peer-to-peer network. All methods are safe for
// concurrent use.
type Mesh struct {
	cfg        Config
	self       peer.ID
	key        ed25519.PublicKey
	started    time.Time
	gater      *connGater
	validators *validatorPeers
	bandwidth  *metrics.BandwidthCounter
	host       host.Host
	presences  *presenceTable
	checks     *gossipChecks
	gossip     *gossip
	store      *peerStore
	dials      *dialState
	routes     *dht.IpfsDHT // nil if disabled
	mdns       mdns.Service // nil if disabled

	outgoing     chan []byte   // transactions from Submit to batchLoop
	joined       chan struct{} // wakes presenceLoop when a peer joins
	found        chan peer.AddrInfo
	closing      chan struct{}
	lastSequence atomic.Uint64

	once       sync.Once
	stop       context.CancelFunc // stops the goroutines in wg
	stopPubsub context.CancelFunc // stops pubsub; called after the goroutines in wg have exited
	wg         sync.WaitGroup
	closeErr   error // result of Close
}

// New starts a Mesh. It returns once the host is listening, without waiting for connections to
// peers.
func New(c Config) (*Mesh, error) {
	c, err := c.withDefaults()
	if err != nil {
		return nil, err
	}
	m, err := prepare(c)
	if err != nil {
		return nil, err
	}
	if m.host, err = newHost(m.cfg, m.gater, m.bandwidth); err != nil {
		return nil, err
	}
	if err := m.start(); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

// prepare creates a Mesh with all the parts that do not need a host.
func prepare(c Config) (*Mesh, error) {
	if c.Ports.Height == nil {
		c.Ports.Height = func() uint64 { return 0 }
	}
	if c.Ports.Capacity == nil {
		c.Ports.Capacity = func() Capacity { return Capacity{} }
	}
	m := &Mesh{
		cfg: c, key: c.Key.Public().(ed25519.PublicKey), started: time.Now(), bandwidth: metrics.NewBandwidthCounter(),
		outgoing: make(chan []byte, c.QueueTransactions), joined: make(chan struct{}, 1), found: make(chan peer.AddrInfo, 64),
		closing: make(chan struct{}), stop: func() {}, stopPubsub: func() {},
	}
	var err error
	if m.self, err = PeerOf(m.key); err != nil {
		return nil, err
	}
	allow, err := peerIDs(c.Allow)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	block, err := peerIDs(c.Block)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	m.validators = &validatorPeers{current: c.Ports.Validators}
	m.gater = newConnGater(c, allow, block, m.validators.has)
	m.presences = newPresenceTable(c, m.validators.has)
	m.checks = newGossipChecks(c, m.self, m.presences)
	if m.store, err = openPeerStore(c.Book); err != nil {
		c.Logger.Warn("cannot read the peer store; starting with an empty one", "file", c.Book, "error", err)
	}
	return m, nil
}

// start starts gossip, discovery and the background goroutines on m.host.
func (m *Mesh) start() error {
	boot, err := AddrInfos(m.cfg.Bootstrap)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	m.dials = newDialState(boot)
	for _, b := range boot {
		m.host.ConnManager().Protect(b.ID, "bootstrap")
	}
	pubsubCtx, stopPubsub := context.WithCancel(context.Background())
	m.stopPubsub = stopPubsub
	if m.gossip, err = newGossip(pubsubCtx, m.host, m.cfg, m.checks, m.validators.has); err != nil {
		return err
	}
	events, err := m.gossip.topics[PresenceTopic].EventHandler()
	if err != nil {
		return fmt.Errorf("mesh: topic %s: %w", PresenceTopic, err)
	}
	if err := m.startDiscovery(); err != nil {
		events.Cancel()
		return err
	}
	identified, err := m.host.EventBus().Subscribe(new(event.EvtPeerIdentificationCompleted))
	if err != nil {
		events.Cancel()
		return fmt.Errorf("mesh: %w", err)
	}
	ctx, stop := context.WithCancel(pubsubCtx)
	m.stop = stop
	for _, f := range []func(context.Context){
		m.presenceLoop, m.batchLoop, m.redialLoop, m.peerStoreLoop, m.pingLoop, m.dialLocalPeers,
		func(ctx context.Context) { m.recordObserved(ctx, identified) },
		func(ctx context.Context) { m.gossip.watchJoins(ctx, events, m.joined) },
		func(ctx context.Context) { m.gossip.read(ctx, m.self, PresenceTopic, m.handlePresence) },
		func(ctx context.Context) { m.gossip.read(ctx, m.self, TransactionsTopic, m.handleTransactions) },
		func(ctx context.Context) { m.gossip.read(ctx, m.self, AnnounceTopic, m.handleAnnouncement) },
	} {
		m.wg.Go(func() { f(ctx) })
	}
	for _, url := range m.cfg.BootstrapURLs {
		m.wg.Go(func() { m.bootstrapLoop(ctx, url) })
	}
	return nil
}

// Close stops all goroutines, saves the peer store and closes all connections. It is idempotent.
func (m *Mesh) Close() error {
	m.once.Do(func() {
		close(m.closing)
		m.stop()
		m.wg.Wait()
		var errs []error
		if m.store != nil && m.gossip != nil {
			m.recordConnectedPeers()
			errs = append(errs, m.store.save())
		}
		m.stopPubsub()
		if m.mdns != nil {
			errs = append(errs, m.mdns.Close())
		}
		if m.routes != nil {
			errs = append(errs, m.routes.Close())
		}
		errs = append(errs, m.host.Close())
		m.closeErr = errors.Join(errs...)
	})
	return m.closeErr
}

// Host returns the libp2p host, for packages that open or serve streams.
func (m *Mesh) Host() host.Host { return m.host }

// PeerID returns this orchestrator's peer ID.
func (m *Mesh) PeerID() string { return m.self.String() }

// Orchestrators returns the other live orchestrators, as they describe themselves in their presence
// messages.
func (m *Mesh) Orchestrators() []Orchestrator {
	out := m.presences.list()
	for i := range out {
		if out[i].Peer == m.PeerID() {
			return append(out[:i], out[i+1:]...)
		}
	}
	return out
}

func (m *Mesh) handlePresence(msg *pubsub.Message) {
	if p, ok := msg.ValidatorData.(*ledgerv1.Presence); ok {
		m.dials.learn(msg.GetFrom(), p.Addresses)
	}
}

func (m *Mesh) handleTransactions(msg *pubsub.Message) {
	if b, ok := msg.ValidatorData.(batch); ok && m.cfg.Ports.Transactions != nil {
		m.cfg.Ports.Transactions(b.txs)
	}
}

func (m *Mesh) handleAnnouncement(msg *pubsub.Message) {
	if a, ok := msg.ValidatorData.(Announcement); ok && m.cfg.Ports.Announced != nil {
		m.cfg.Ports.Announced(a)
	}
}
