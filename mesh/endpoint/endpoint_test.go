package endpoint_test

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/multiformats/go-multiaddr"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/endpoint"
)

var loopback = multiaddr.StringCast("/ip4/127.0.0.1/tcp/0")

func newKey(t *testing.T) crypto.PrivKey {
	t.Helper()
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func newHost(t *testing.T, c endpoint.Config) host.Host {
	t.Helper()
	c.Key = newKey(t)
	h, err := endpoint.New(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := h.Close(); err != nil {
			t.Error(err)
		}
	})
	if err := endpoint.Listen(h, loopback); err != nil {
		t.Fatal(err)
	}
	return h
}

func TestPing(t *testing.T) {
	a, b := newHost(t, endpoint.Config{}), newHost(t, endpoint.Config{UserAgent: "shardy/test"})
	if err := a.Connect(t.Context(), peer.AddrInfo{ID: b.ID(), Addrs: b.Addrs()}); err != nil {
		t.Fatal(err)
	}
	if r := <-ping.Ping(t.Context(), a, b.ID()); r.Error != nil {
		t.Error(r.Error)
	}
	if agent, err := a.Peerstore().Get(b.ID(), "AgentVersion"); err != nil || agent != "shardy/test" {
		t.Errorf("user agent %v, %v", agent, err)
	}
}

func TestAnnounce(t *testing.T) {
	announced := multiaddr.StringCast("/dns4/orchestrator.example/tcp/7430")
	h := newHost(t, endpoint.Config{Announce: []multiaddr.Multiaddr{announced}})
	if got := h.Addrs(); len(got) != 1 || !got[0].Equal(announced) {
		t.Errorf("announces %v", got)
	}
}

// TestListen checks that a failing address is reported even if another one succeeds.
func TestListen(t *testing.T) {
	elsewhere := multiaddr.StringCast("/ip4/192.0.2.1/tcp/0") // reserved for documentation, so no machine has it
	if err := endpoint.Listen(newHost(t, endpoint.Config{}), loopback, elsewhere); err == nil {
		t.Errorf("could listen on %s", elsewhere)
	}
}

// TestNetwork checks that only hosts with the same pre-shared key can connect, and that they use
// TCP, Noise and Yamux.
func TestNetwork(t *testing.T) {
	soaktest.SkipShort(t)
	one, other := [32]byte{1}, [32]byte{2}
	a := newHost(t, endpoint.Config{Network: &one, DialTimeout: time.Minute})
	member := newHost(t, endpoint.Config{Network: &one, DialTimeout: time.Minute})
	if err := member.Connect(t.Context(), peer.AddrInfo{ID: a.ID(), Addrs: a.Addrs()}); err != nil {
		t.Fatal(err)
	}
	s := member.Network().ConnsToPeer(a.ID())[0].ConnState()
	if s.Transport != "tcp" || s.Security != "/noise" || s.StreamMultiplexer != "/yamux/1.0.0" {
		t.Errorf("%+v", s)
	}
	for _, key := range []*[32]byte{&other, nil} {
		// The handshake fails or times out.
		outsider := newHost(t, endpoint.Config{Network: key, DialTimeout: 2 * time.Second})
		if err := outsider.Connect(t.Context(), peer.AddrInfo{ID: a.ID(), Addrs: a.Addrs()}); err == nil {
			t.Errorf("a host with the key %v could connect", key)
		}
	}
}

type resources struct {
	network.NullResourceManager
	closed bool
}

func (r *resources) Close() error { r.closed = true; return nil }

type connections struct {
	connmgr.NullConnMgr
	closed bool
}

func (c *connections) Close() error { c.closed = true; return nil }

// TestCloseClosesManagers checks that closing a host closes its resource and connection managers.
func TestCloseClosesManagers(t *testing.T) {
	r, c := &resources{}, &connections{}
	h, err := endpoint.New(endpoint.Config{Key: newKey(t), Resources: r, Connections: c})
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Close(); err != nil || !r.closed || !c.closed {
		t.Errorf("%v; resources closed %v, connections closed %v", err, r.closed, c.closed)
	}
}
