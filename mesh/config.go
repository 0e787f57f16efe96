package mesh

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
)

const mebibyte = 1 << 20

// ErrConfig is wrapped by the errors that New and Validate return for an invalid Config.
var ErrConfig = errors.New("mesh: invalid configuration")

// Config configures a Mesh. A field's zero value selects its documented default. Key and Chain are
// required.
type Config struct {
	// Key is the orchestrator's ed25519 key. The same key defines its peer ID, signs its votes as a
	// validator and signs its receipts. Required.
	Key ed25519.PrivateKey
	// Chain is the chain ID: 1 to 32 characters from [a-z0-9-]. Required.
	Chain string
	// Node and Version are the name and software version shown to peers, each at most 64 printable
	// characters. Default: empty.
	Node, Version string

	// Listen lists the multiaddrs to listen on. The default is /ip4/127.0.0.1/tcp/0, so serving
	// other hosts requires an explicit address.
	Listen []string
	// Announce lists the multiaddrs, without /p2p, to advertise to peers. Default: the listen
	// addresses.
	Announce []string
	// Bootstrap lists the multiaddrs, with /p2p, of peers that are redialled whenever they are
	// disconnected.
	Bootstrap []string
	// BootstrapURLs lists the bootstrap endpoints (see BootstrapPath) of other orchestrators. Each is asked until a
	// connection to one of its addresses succeeds.
	BootstrapURLs []string
	// Book is the path of the peer store, a file that remembers peers across restarts. Default: no
	// file is kept.
	Book string
	// MDNS enables discovery of orchestrators on the local network. It is meant for development.
	MDNS bool
	// NoDHT disables the Kademlia DHT. Peers are then found only through Bootstrap, the peer store,
	// presence messages (heartbeats) and mDNS.
	NoDHT bool

	// Private refuses peers that are neither validators nor in Allow.
	Private bool
	// Allow lists the peer IDs that a private mesh accepts besides validators. Block lists peer IDs
	// that are always refused.
	Allow, Block []string
	// PublicOnly refuses to dial private and loopback addresses, so that peers cannot use this
	// orchestrator to probe its internal network.
	PublicOnly bool

	// LowPeers and HighPeers are the connection manager's watermarks: when there are more than
	// HighPeers connections, it closes some, down to LowPeers. It never closes those to validators
	// and bootstrap peers. The defaults are 96 and twice LowPeers.
	LowPeers, HighPeers int
	// MaxMemory bounds the memory that libp2p reserves, in bytes. Default 256 MiB.
	MaxMemory int64
	// MaxFiles bounds the file descriptors that libp2p uses. Default 4,096.
	MaxFiles int
	// DialsPerIP and DialBurstPerIP are the rate per second and the burst of inbound connections
	// from one address (a /32 for IPv4, a /64 for IPv6). Loopback is exempt. Default 4 and 8.
	DialsPerIP, DialBurstPerIP int
	// PeersPerIP is the number of peers expected at one address. If there are more, they lose
	// score, and connections beyond twice this number are refused. Loopback is exempt. Default 5.
	PeersPerIP int
	// DialTimeout bounds one dial. Default 10 s.
	DialTimeout time.Duration
	// RedialEvery is how often disconnected peers are considered for redialling. Default 5 s.
	RedialEvery time.Duration
	// RedialCap is the longest backoff between two dials of one peer. Default 1 min.
	RedialCap time.Duration
	// BookEvery is how often the peer store is saved. Default 1 min.
	BookEvery time.Duration
	// PingEvery is how often latencies are measured. Default 30 s.
	PingEvery time.Duration

	// PresenceEvery is how often this orchestrator publishes its presence, a heartbeat that
	// announces it to the mesh. Default 5 s.
	PresenceEvery time.Duration
	// PresenceExpiry is how long an orchestrator counts as alive after its last presence message.
	// Default four times PresenceEvery.
	PresenceExpiry time.Duration
	// PresenceSkew is the largest accepted difference between a peer's clock and the local one.
	// Default 1 min.
	PresenceSkew time.Duration
	// MaxOrchestrators bounds the table of live orchestrators. Validators are added even when it is
	// full. Default 1,024.
	MaxOrchestrators int

	// Linger is how long a transaction waits for others to fill its batch. Default 20 ms.
	Linger time.Duration
	// QueueTransactions bounds the transactions that wait to be sent. Default 8,192.
	QueueTransactions int
	// MaxMessage is the largest gossip message in bytes. Default 1 MiB.
	MaxMessage int
	// MessagesPerSecond and BytesPerSecond limit the gossip from one peer, with a burst of two
	// seconds' worth. Default 1,000 and 16 MiB.
	MessagesPerSecond, BytesPerSecond int
	// CheckTimeout bounds the validation of a gossip message, including the time that the message
	// waits for its turn. Default 5 s.
	CheckTimeout time.Duration
	// Checks is how many messages are validated concurrently. Default GOMAXPROCS.
	Checks int
	// MaxWaiting bounds the total number of messages that wait for validation. One peer may use a
	// quarter of it. Default 1,024.
	MaxWaiting int
	// Remember is how long gossiped transactions and blocks are remembered to detect duplicates.
	// Default 10 min.
	Remember time.Duration

	// Logger receives one record per failure. Default: slog.Default.
	Logger *slog.Logger

	Ports Ports
}

// Validate reports the first value that is out of range.
func (c Config) Validate() error {
	_, err := c.withDefaults()
	return err
}

func (c Config) withDefaults() (Config, error) {
	if len(c.Key) != ed25519.PrivateKeySize {
		return c, fmt.Errorf("%w: key has %d bytes, want an ed25519 private key", ErrConfig, len(c.Key))
	}
	if !validChainID(c.Chain) {
		return c, fmt.Errorf("%w: chain %q, want 1 to 32 characters from [a-z0-9-]", ErrConfig, c.Chain)
	}
	if !printable(c.Node, maxName) || !printable(c.Version, maxName) {
		return c, fmt.Errorf("%w: node %q and version %q must each be at most %d printable characters", ErrConfig, c.Node, c.Version, maxName)
	}
	if len(c.Listen) == 0 {
		c.Listen = []string{"/ip4/127.0.0.1/tcp/0"}
	}
	setDefault(&c.LowPeers, 96)
	setDefault(&c.HighPeers, 2*c.LowPeers)
	setDefault(&c.MaxMemory, 256*mebibyte)
	setDefault(&c.MaxFiles, 4_096)
	setDefault(&c.DialsPerIP, 4)
	setDefault(&c.DialBurstPerIP, 2*c.DialsPerIP)
	setDefault(&c.PeersPerIP, 5)
	setDefault(&c.DialTimeout, 10*time.Second)
	setDefault(&c.RedialEvery, 5*time.Second)
	setDefault(&c.RedialCap, time.Minute)
	setDefault(&c.BookEvery, time.Minute)
	setDefault(&c.PingEvery, 30*time.Second)
	setDefault(&c.PresenceEvery, 5*time.Second)
	setDefault(&c.PresenceExpiry, 4*c.PresenceEvery)
	setDefault(&c.PresenceSkew, time.Minute)
	setDefault(&c.MaxOrchestrators, 1_024)
	setDefault(&c.Linger, 20*time.Millisecond)
	setDefault(&c.QueueTransactions, 8_192)
	setDefault(&c.MaxMessage, mebibyte)
	setDefault(&c.MessagesPerSecond, 1_000)
	setDefault(&c.BytesPerSecond, 16*mebibyte)
	setDefault(&c.CheckTimeout, 5*time.Second)
	setDefault(&c.Checks, runtime.GOMAXPROCS(0))
	setDefault(&c.MaxWaiting, 1_024)
	setDefault(&c.Remember, 10*time.Minute)
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	return c, c.inRange()
}

func (c Config) inRange() error {
	for _, r := range []struct {
		name            string
		value, from, to int64
	}{
		{"low peers", int64(c.LowPeers), 1, 10_000},
		{"high peers", int64(c.HighPeers), int64(c.LowPeers), 20_000},
		{"max memory", c.MaxMemory, 64 * mebibyte, 1 << 40},
		{"max files", int64(c.MaxFiles), 64, 1 << 20},
		{"dials per ip", int64(c.DialsPerIP), 1, 10_000},
		{"dial burst per ip", int64(c.DialBurstPerIP), 1, 10_000},
		{"peers per ip", int64(c.PeersPerIP), 1, 10_000},
		{"max orchestrators", int64(c.MaxOrchestrators), 1, 1 << 16},
		{"transaction queue size", int64(c.QueueTransactions), MaxBatch, 1 << 20},
		{"max message size", int64(c.MaxMessage), 2 * maxTransaction, 16 * mebibyte},
		{"messages per second", int64(c.MessagesPerSecond), 1, 1 << 20},
		{"bytes per second", int64(c.BytesPerSecond), int64(c.MaxMessage), 1 << 34},
		{"checks", int64(c.Checks), 1, 1_024},
		{"max waiting messages", int64(c.MaxWaiting), 8, 1 << 16},
		{"dial timeout", int64(c.DialTimeout), int64(10 * time.Millisecond), int64(10 * time.Minute)},
		{"redial interval", int64(c.RedialEvery), int64(10 * time.Millisecond), int64(time.Hour)},
		{"redial cap", int64(c.RedialCap), int64(c.RedialEvery), int64(24 * time.Hour)},
		{"peer store save interval", int64(c.BookEvery), int64(10 * time.Millisecond), int64(24 * time.Hour)},
		{"ping interval", int64(c.PingEvery), int64(100 * time.Millisecond), int64(time.Hour)},
		{"presence interval", int64(c.PresenceEvery), int64(50 * time.Millisecond), int64(time.Hour)},
		{"presence expiry", int64(c.PresenceExpiry), int64(c.PresenceEvery), int64(24 * time.Hour)},
		{"presence skew", int64(c.PresenceSkew), int64(time.Second), int64(time.Hour)},
		{"linger", int64(c.Linger), int64(time.Millisecond), int64(10 * time.Second)},
		{"check timeout", int64(c.CheckTimeout), int64(10 * time.Millisecond), int64(time.Minute)},
		{"remember", int64(c.Remember), int64(time.Second), int64(24 * time.Hour)},
	} {
		if r.value < r.from || r.value > r.to {
			return fmt.Errorf("%w: %s %d, want %d to %d", ErrConfig, r.name, r.value, r.from, r.to)
		}
	}
	for _, a := range [][]string{c.Listen, c.Announce} {
		if _, err := multiaddrs(a); err != nil {
			return fmt.Errorf("%w: %w", ErrConfig, err)
		}
	}
	if _, err := AddrInfos(c.Bootstrap); err != nil {
		return fmt.Errorf("%w: bootstrap: %w", ErrConfig, err)
	}
	for _, ids := range [][]string{c.Allow, c.Block} {
		if _, err := peerIDs(ids); err != nil {
			return fmt.Errorf("%w: %w", ErrConfig, err)
		}
	}
	return nil
}

func setDefault[T comparable](v *T, d T) {
	var zero T
	if *v == zero {
		*v = d
	}
}

func validChainID(s string) bool {
	if len(s) < 1 || len(s) > 32 {
		return false
	}
	for i := range len(s) {
		if c := s[i]; c != '-' && (c < '0' || c > '9') && (c < 'a' || c > 'z') {
			return false
		}
	}
	return true
}

func multiaddrs(list []string) ([]multiaddr.Multiaddr, error) {
	out := make([]multiaddr.Multiaddr, 0, len(list))
	for _, s := range list {
		a, err := multiaddr.NewMultiaddr(s)
		if err != nil {
			return nil, fmt.Errorf("address %q: %w", s, err)
		}
		out = append(out, a)
	}
	return out, nil
}

// AddrInfos parses multiaddrs with /p2p and returns one entry per peer.
func AddrInfos(list []string) ([]peer.AddrInfo, error) {
	var all []multiaddr.Multiaddr
	for _, s := range list {
		a, err := multiaddr.NewMultiaddr(s)
		if err != nil {
			return nil, fmt.Errorf("address %q: %w", s, err)
		}
		if _, id := peer.SplitAddr(a); id == "" {
			return nil, fmt.Errorf("address %q does not end in /p2p/<peer id>", s)
		}
		all = append(all, a)
	}
	return peer.AddrInfosFromP2pAddrs(all...)
}

func peerIDs(list []string) ([]peer.ID, error) {
	out := make([]peer.ID, 0, len(list))
	for _, s := range list {
		id, err := peer.Decode(s)
		if err != nil {
			return nil, fmt.Errorf("peer id %q: %w", s, err)
		}
		out = append(out, id)
	}
	return out, nil
}
