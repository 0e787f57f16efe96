// Package transport is the road on which actors of one orchestrator process reach those of another one of its cluster.
//
// It promises that messages from one process to another arrive in the order in which they were sent, that a watcher is
// told when the actor it watches has ended or can no longer be heard, that a sender is who it says, and that sending never
// blocks an actor. Limits: a message may be lost, with a link that breaks or because too many wait, so whoever needs an
// answer watches the other and asks again; what waits when a transport is closed is not sent; a mailbox takes what comes,
// so the receiver has to say when it is too much; an actor hears of an end before it comes to the messages that wait in its
// mailbox, as everywhere in an actor system; and a process that stands still, with its connections open, is not noticed here.
//
// The road of a message: Send -> remote (is it one that may travel?) -> the link's buffer -> one write for all that wait ->
// the other's stream -> the mailbox of the actor of that name.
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

const maxAddresses = 64 // of one process

// Errors of Open and Know.
var (
	ErrNetwork = errors.New("transport: the network's key is all zeros, which everybody knows")
	ErrSystem  = errors.New("transport: no actor system")
	ErrID      = errors.New("transport: not the id of a process")
	ErrAddress = errors.New("transport: not an address of a process")
)

// Config of a transport. System, Network and Listen are required.
type Config struct {
	System   *actor.ActorSystem // none of its actors runs yet: Open gives it its address
	Network  [32]byte           // whoever does not know this key cannot connect; the same in the whole cluster
	Listen   []string           // multiaddrs, TCP
	Announce []string           // what others are told; default: where it listens
	Buffer   int                // bytes that may wait for one process; default 32 MiB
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
	logged      sync.Map // what is logged once: types of messages, ids of processes

	sent, received, dropped atomic.Uint64

	ctx   context.Context // ends with Close
	stop  context.CancelFunc
	close func() error
	wg    sync.WaitGroup // grows under mu, or from a goroutine that it counts

	mu     sync.RWMutex
	closed bool
	links  map[string]*link // by id; an ended one stays until its goroutines are done
}

// Stats counts messages since Open.
type Stats struct {
	Sent     uint64 // taken for another process
	Received uint64
	Dropped  uint64 // did not fit, or waited when their link broke
}

// Open listens and gives the actor system the address of this process, a new one each time.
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
		err = fmt.Errorf("%w: none to listen on", ErrAddress)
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

// ID is the address of this process's PIDs.
func (t *Transport) ID() string { return t.id }

// System is the actor system whose messages travel.
func (t *Transport) System() *actor.ActorSystem { return t.system }

// Addresses are the multiaddrs where others reach this process.
func (t *Transport) Addresses() []string {
	var out []string
	for _, a := range t.host.Addrs() {
		out = append(out, a.String())
	}
	return out
}

// Stats says how many messages went which way.
func (t *Transport) Stats() Stats {
	return Stats{Sent: t.sent.Load(), Received: t.received.Load(), Dropped: t.dropped.Load()}
}

// Know tells where a process is reached, in place of what was known. The error is ErrID or ErrAddress; nothing has changed
// then.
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
	store.AddAddrs(p, known, peerstore.PermanentAddrTTL) // first: the process is never without an address
	for _, a := range before {
		if !slices.ContainsFunc(known, a.Equal) {
			store.SetAddr(p, a, 0)
		}
	}
	return nil
}

func parseAddresses(all []string) ([]multiaddr.Multiaddr, error) {
	if len(all) > maxAddresses {
		return nil, fmt.Errorf("%w: %d of them, at most %d", ErrAddress, len(all), maxAddresses)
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

// Close ends all links, tells the watchers, and waits for what it started.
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
