// Package transport carries actor messages between the orchestrator processes of one cluster.
//
// It guarantees that:
//
//   - messages from one process to another arrive in the order in which they were sent;
//   - a watcher is notified when the watched actor stops or becomes unreachable;
//   - the sending process is authenticated;
//   - sending never blocks an actor.
//
// It has these limits:
//
//   - Messages are lost when a link breaks or its buffer is full. An actor that needs a reply must
//     watch the recipient and retry.
//   - Messages that are still queued at Close are not sent.
//   - Mailboxes are unbounded, so the receiver must provide its own backpressure.
//   - As within one actor system, a Terminated message overtakes the messages that are waiting in
//     the mailbox.
//   - A paused process whose connections stay open is not detected.
//
// A sent message goes to remote, which checks that its type may be sent, and is encoded into the
// link's buffer. One write sends all buffered messages. The other process reads them from its
// stream and puts each into the mailbox of the named actor.
package transport

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multiaddr"

	"github.com/shardy-network/orchestrator/mesh/endpoint"
)

const clusterProtocol protocol.ID = "/shardy/cluster/1.0.0"

const maxAddresses = 64 // per process

// Errors returned by Open and Know.
var (
	ErrNetwork = errors.New("transport: the network key is all zeros; use a secret key")
	ErrSystem  = errors.New("transport: Config.System is required")
	ErrID      = errors.New("transport: invalid process ID")
	ErrAddress = errors.New("transport: invalid process address")
)

// Config configures a Transport. System, Network and Listen are required.
type Config struct {
	System   *actor.ActorSystem // must have no running actors, because Open sets its address
	Network  [32]byte           // pre-shared key, the same across the cluster; required to connect
	Listen   []string           // TCP multiaddrs
	Announce []string           // addresses to advertise; default: the listen addresses
	Buffer   int                // bytes that may be queued for one process; default 32 MiB
	Dial     time.Duration      // how long messages wait for a connection before they are dropped; default 2 s
	Logger   *slog.Logger
}

// Transport connects an actor system with those of other processes.
type Transport struct {
	system      *actor.ActorSystem
	host        host.Host
	id          string
	buffer      int
	dialTimeout time.Duration
	log         *slog.Logger
	// set of message types and process IDs whose problem has been logged, so that it is logged once
	logged sync.Map

	sent, received, dropped atomic.Uint64

	ctx   context.Context // cancelled by Close
	stop  context.CancelFunc
	close func() error
	wg    sync.WaitGroup // goroutines are added under mu, or by a goroutine that wg already counts

	mu     sync.RWMutex
	closed bool
	links  map[string]*link // by process ID; an ended link stays until its goroutines exit
}

// Stats holds the message counts since Open.
type Stats struct {
	Sent     uint64 // queued for another process
	Received uint64
	Dropped  uint64 // refused, or still queued when their link broke
}

// Open starts listening and sets the actor system's address to a newly generated process ID.
func Open(cfg Config) (*Transport, error) {
	if cfg.System == nil {
		return nil, ErrSystem
	}
	if cfg.Network == [32]byte{} {
		return nil, ErrNetwork
	}
	if cfg.Buffer <= 0 {
		cfg.Buffer = 32 << 20
	}
	if cfg.Dial <= 0 {
		cfg.Dial = 2 * time.Second
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	listen, err := parseAddresses(cfg.Listen)
	if err == nil && len(listen) == 0 {
		err = fmt.Errorf("%w: no listen address was given", ErrAddress)
	}
	if err != nil {
		return nil, err
	}
	announce, err := parseAddresses(cfg.Announce)
	if err != nil {
		return nil, err
	}
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	if err != nil {
		return nil, err
	}
	h, err := endpoint.New(endpoint.Config{
		Key: key, UserAgent: "shardy", Network: &cfg.Network, DialTimeout: cfg.Dial, Announce: announce,
	})
	if err != nil {
		return nil, fmt.Errorf("transport: %w", err)
	}
	if err := endpoint.Listen(h, listen...); err != nil {
		return nil, errors.Join(fmt.Errorf("transport: %w", err), h.Close())
	}
	t := &Transport{
		system: cfg.System, host: h, id: h.ID().String(), buffer: cfg.Buffer, dialTimeout: cfg.Dial, log: cfg.Logger, links: map[string]*link{},
	}
	t.ctx, t.stop = context.WithCancel(context.Background())
	t.close = sync.OnceValue(t.shutdown)
	cfg.System.ProcessRegistry.Address = t.id
	cfg.System.ProcessRegistry.RegisterAddressResolver(func(*actor.PID) (actor.Process, bool) { return remote{t}, true })
	h.SetStreamHandler(clusterProtocol, t.serve)
	return t, nil
}

// ID returns the process ID, which is the address in this process's PIDs.
func (t *Transport) ID() string { return t.id }

// System returns the actor system whose messages the transport carries.
func (t *Transport) System() *actor.ActorSystem { return t.system }

// Addresses returns the multiaddrs at which other processes can reach this one.
func (t *Transport) Addresses() []string {
	var out []string
	for _, a := range t.host.Addrs() {
		out = append(out, a.String())
	}
	return out
}

// Stats returns the numbers of messages sent, received and dropped.
func (t *Transport) Stats() Stats {
	return Stats{Sent: t.sent.Load(), Received: t.received.Load(), Dropped: t.dropped.Load()}
}

// Know sets the addresses of a process, replacing any earlier ones. On invalid input, it returns
// ErrID or ErrAddress and changes nothing.
func (t *Transport) Know(id string, addresses []string) error {
	p, err := peer.Decode(id)
	if err != nil {
		return fmt.Errorf("%w: %q: %w", ErrID, id, err)
	}
	known, err := parseAddresses(addresses)
	if err != nil {
		return err
	}
	store := t.host.Peerstore()
	before := store.Addrs(p)
	store.AddAddrs(p, known, peerstore.PermanentAddrTTL) // Add first, so that the process always has an address.
	for _, a := range before {
		if !slices.ContainsFunc(known, a.Equal) {
			store.SetAddr(p, a, 0)
		}
	}
	return nil
}

func parseAddresses(all []string) ([]multiaddr.Multiaddr, error) {
	if len(all) > maxAddresses {
		return nil, fmt.Errorf("%w: %d addresses, want at most %d", ErrAddress, len(all), maxAddresses)
	}
	var out []multiaddr.Multiaddr
	for _, text := range all {
		a, err := multiaddr.NewMultiaddr(text)
		if err != nil {
			return nil, fmt.Errorf("%w: %q: %w", ErrAddress, text, err)
		}
		if p := a.Protocols(); len(p) != 2 || p[1].Code != multiaddr.P_TCP {
			return nil, fmt.Errorf("%w: %q: want a host and a TCP port, as in /ip4/192.0.2.1/tcp/7440", ErrAddress, text)
		}
		out = append(out, a)
	}
	return out, nil
}

// Close ends all links, notifies the local watchers and waits for the transport's goroutines.
func (t *Transport) Close() error { return t.close() }

func (t *Transport) shutdown() error {
	t.host.RemoveStreamHandler(clusterProtocol)
	t.mu.Lock()
	t.closed = true
	links := t.links
	t.links = map[string]*link{}
	t.mu.Unlock()
	t.stop()
	for _, l := range links {
		l.end(errClosed)
	}
	err := t.host.Close()
	t.wg.Wait()
	return err
}
