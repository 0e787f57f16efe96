package blocksync

import (
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/shardy-network/orchestrator/events/leaktest"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	"github.com/shardy-network/orchestrator/mesh/endpoint"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// newHost makes a host whose peer id is that of the n-th key.
func newHost(t testing.TB, n int) host.Host {
	t.Helper()
	key, err := crypto.UnmarshalEd25519PrivateKey(chaintest.Key(n))
	if err != nil {
		t.Fatal(err)
	}
	h, err := endpoint.New(endpoint.Config{Key: key})
	if err == nil {
		err = endpoint.Listen(h, multiaddr.StringCast("/ip4/127.0.0.1/tcp/0"))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := h.Close(); err != nil {
			t.Error(err)
		}
	})
	return h
}

func connect(t testing.TB, from host.Host, to ...host.Host) {
	t.Helper()
	for _, h := range to {
		if err := from.Connect(t.Context(), peer.AddrInfo{ID: h.ID(), Addrs: h.Addrs()}); err != nil {
			t.Fatal(err)
		}
	}
}

func openChain(t testing.TB, cfg chain.Config) *chain.Chain {
	t.Helper()
	if cfg.Dir == "" {
		cfg.Dir = t.TempDir()
	}
	c, err := chain.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// node is the n-th validator, with the blocks that were made so far.
type node struct {
	host   host.Host
	chain  *chain.Chain
	server *Server
}

func newServingNode(t testing.TB, m *chaintest.Maker, n int, cfg chain.Config, allow Allowance) *node {
	t.Helper()
	cfg.Genesis = m.Genesis
	c := openChain(t, cfg)
	for i := range m.Blocks { // each a write of its own, so that segments can be short
		if _, err := c.Accept(t.Context(), m.Blocks[i:i+1]); err != nil {
			t.Fatal(err)
		}
	}
	h := newHost(t, n)
	s := Serve(h, c, ServerConfig{Allowance: allow, Patience: generousTimeouts})
	t.Cleanup(func() { _ = s.Close() })
	return &node{h, c, s}
}

// quick is enough for a machine that does other things too.
var generousTimeouts = Timeouts{Open: time.Minute, Message: time.Minute, Total: 2 * time.Minute, Status: time.Minute}

// impatient is for peers that never answer.
var shortTimeouts = Timeouts{Open: time.Minute, Message: 700 * time.Millisecond, Total: 2 * time.Second, Status: time.Minute}

// patienceWith is for a joiner that meets a peer with this vice: who lies is caught however late it is, who stalls is not
// waited for.
func timeoutsFor(fault string) Timeouts {
	switch fault {
	case "never answers", "drips a prefix", "drips":
		return shortTimeouts
	}
	return generousTimeouts
}

// joiner has nothing but the genesis.
func newJoiner(t testing.TB, m *chaintest.Maker, cfg Config, to ...host.Host) (*Client, *chain.Chain) {
	t.Helper()
	c := openChain(t, chain.Config{Genesis: m.Genesis})
	h := newHost(t, 5000)
	connect(t, h, to...)
	if cfg.Patience == (Timeouts{}) {
		cfg.Patience = generousTimeouts
	}
	return NewClient(h, c, cfg), c
}

func checkSameState(t testing.TB, c *chain.Chain, m *chaintest.Maker) {
	t.Helper()
	if c.Height() != m.State.Height() || c.State().Root() != m.State.Root() {
		t.Fatalf("height %d root %x, want %d %x", c.Height(), c.State().Root(), m.State.Height(), m.State.Root())
	}
}

// snapshotted waits until a chain has a snapshot.
func awaitSnapshot(t testing.TB, c *chain.Chain, height uint64) {
	t.Helper()
	for end := time.Now().Add(2 * time.Minute); c.Status().Snapshot < height; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("no snapshot of %d", height)
		}
	}
}

// hostile answers a protocol as a test says.
func newScriptedHost(t testing.TB, n int, blocks, snapshots network.StreamHandler) host.Host {
	t.Helper()
	h := newHost(t, n)
	if blocks != nil {
		h.SetStreamHandler(blocksProtocol, blocks)
	}
	if snapshots != nil {
		h.SetStreamHandler(snapshotProtocol, snapshots)
	}
	return h
}
