// Package endpoint creates libp2p hosts that use only TCP, Noise and Yamux.
//
// It assembles libp2p's components as libp2p's own constructor does. That constructor is avoided
// because it links QUIC, WebRTC and WebTransport, about a hundred packages that would never be
// enabled. A host does not listen until Listen is called. It supports the identify and ping
// protocols. It does not relay traffic, and does not ask peers to determine its public address.
package endpoint

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/metrics"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/core/pnet"
	"github.com/libp2p/go-libp2p/core/sec"
	basichost "github.com/libp2p/go-libp2p/p2p/host/basic"
	"github.com/libp2p/go-libp2p/p2p/host/eventbus"
	"github.com/libp2p/go-libp2p/p2p/host/peerstore/pstoremem"
	"github.com/libp2p/go-libp2p/p2p/muxer/yamux"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/libp2p/go-libp2p/p2p/net/upgrader"
	"github.com/libp2p/go-libp2p/p2p/security/noise"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	"github.com/multiformats/go-multiaddr"
)

// Config configures a host. Only Key is required.
type Config struct {
	Key       crypto.PrivKey
	UserAgent string
	// Network is the pre-shared key of a private network. Peers without it cannot connect. If it is
	// nil, any peer can connect.
	Network *[32]byte
	// Gater filters connections. If it is nil, all are allowed.
	Gater connmgr.ConnectionGater
	// Connections and Resources are closed with the host, or by New if it fails. If they are nil,
	// there are no limits.
	Connections connmgr.ConnManager
	Resources   network.ResourceManager
	// Bandwidth, if not nil, counts the bytes sent and received.
	Bandwidth   metrics.Reporter
	DialTimeout time.Duration // 0 selects libp2p's default
	// Announce lists the addresses to advertise to peers. If it is empty, the listen addresses are
	// advertised.
	Announce []multiaddr.Multiaddr
}

// New creates a host that is not yet listening.
func New(c Config) (h host.Host, err error) {
	if c.Resources == nil {
		c.Resources = &network.NullResourceManager{}
	}
	if c.Connections == nil {
		c.Connections = &connmgr.NullConnMgr{}
	}
	owned := []io.Closer{c.Resources, c.Connections}
	defer func() {
		if err != nil {
			for _, o := range owned {
				err = errors.Join(err, o.Close())
			}
		}
	}()
	id, err := peer.IDFromPrivateKey(c.Key)
	if err != nil {
		return nil, fmt.Errorf("peer id: %w", err)
	}
	peers, err := newPeers(id, c.Key)
	if err != nil {
		return nil, err
	}
	owned = append(owned, peers)
	bus := eventbus.NewBus()
	options := []swarm.Option{swarm.WithResourceManager(c.Resources)}
	if c.Gater != nil {
		options = append(options, swarm.WithConnectionGater(c.Gater))
	}
	if c.Bandwidth != nil {
		options = append(options, swarm.WithMetrics(c.Bandwidth))
	}
	if c.DialTimeout > 0 {
		options = append(options, swarm.WithDialTimeout(c.DialTimeout))
	}
	net, err := swarm.NewSwarm(id, peers, bus, options...)
	if err != nil {
		return nil, err
	}
	owned = append(owned, net)
	if err := addTCP(net, c); err != nil {
		return nil, err
	}
	opts := &basichost.HostOpts{EventBus: bus, ConnManager: c.Connections, EnablePing: true, UserAgent: c.UserAgent}
	if len(c.Announce) > 0 {
		opts.AddrsFactory = func([]multiaddr.Multiaddr) []multiaddr.Multiaddr { return c.Announce }
	}
	made, err := basichost.NewHost(net, opts)
	if err != nil {
		return nil, err
	}
	made.Start()
	return made, nil
}

func newPeers(id peer.ID, key crypto.PrivKey) (peerstore.Peerstore, error) {
	peers, err := pstoremem.NewPeerstore()
	if err != nil {
		return nil, err
	}
	if err := errors.Join(peers.AddPrivKey(id, key), peers.AddPubKey(id, key.GetPublic())); err != nil {
		return nil, errors.Join(err, peers.Close())
	}
	return peers, nil
}

func addTCP(net *swarm.Swarm, c Config) error {
	muxers := []upgrader.StreamMuxer{{ID: yamux.ID, Muxer: yamux.DefaultTransport}}
	secure, err := noise.New(noise.ID, c.Key, muxers)
	if err != nil {
		return err
	}
	var key pnet.PSK
	var options []upgrader.Option
	if c.Network != nil {
		key = bytes.Clone(c.Network[:])
		// A peer that connects without the key and stays silent occupies one of the limited
		// handshake slots and delays legitimate peers, so time it out early.
		if c.DialTimeout > 0 {
			options = append(options, upgrader.WithAcceptTimeout(c.DialTimeout))
		}
	}
	up, err := upgrader.New([]sec.SecureTransport{secure}, muxers, key, c.Resources, c.Gater, options...)
	if err != nil {
		return err
	}
	transport, err := tcp.NewTCPTransport(up, c.Resources, nil)
	if err != nil {
		return err
	}
	return net.AddTransport(transport)
}

// Listen listens on all the addresses, and fails if any of them fails. It does not close the host
// on failure.
func Listen(h host.Host, addresses ...multiaddr.Multiaddr) error {
	// Listen on each separately, because libp2p reports success if any one address succeeds.
	for _, a := range addresses {
		if err := h.Network().Listen(a); err != nil {
			return fmt.Errorf("listen on %s: %w", a, err)
		}
	}
	return nil
}
