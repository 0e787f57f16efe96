package blocksync

import (
	"flag"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	"github.com/shardy-network/orchestrator/mesh/endpoint"
)

func TestMain(m *testing.M) {
	// Some parallel tests wait for timeouts, so run more of them than there are CPUs. Soak runs
	// keep the default, because their larger workloads need the CPUs.
	flag.Parse()
	if !soaktest.Enabled() {
		soaktest.SetParallel(4)
	}
	soaktest.MainWithLeakCheck(m)
}

// newHost returns a host whose peer ID is derived from the n-th test key.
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

// node is a validator that serves the blocks made so far.
type node struct {
	host   host.Host
	chain  *chain.Chain
	server *Server
}

func newServingNode(t testing.TB, m *chaintest.Maker, n int, cfg chain.Config, allow Allowance) *node {
	t.Helper()
	cfg.Genesis = m.Genesis
	c := openChain(t, cfg)
	for i := range m.Blocks { // Write the blocks separately, so that segments can be short.
		if _, err := c.Accept(t.Context(), m.Blocks[i:i+1]); err != nil {
			t.Fatal(err)
		}
	}
	h := newHost(t, n)
	s := Serve(h, c, ServerConfig{Allowance: allow, Patience: generousTimeouts})
	t.Cleanup(func() { _ = s.Close() })
	return &node{h, c, s}
}

// generousTimeouts is long enough for a busy machine.
var generousTimeouts = Timeouts{Open: time.Minute, Message: time.Minute, Total: 2 * time.Minute, Status: time.Minute}

// shortTimeouts is for peers that never respond.
var shortTimeouts = Timeouts{Open: time.Minute, Message: 700 * time.Millisecond, Total: 2 * time.Second, Status: time.Minute}

// timeoutsFor returns the client's timeouts for a test case. They are short if the peer stalls, and
// otherwise generous, so that invalid data is detected however late it arrives.
func timeoutsFor(fault string) Timeouts {
	switch fault {
	case "never answers", "drips a prefix", "drips":
		return shortTimeouts
	}
	return generousTimeouts
}

// newJoiner returns a client whose chain has only the genesis block.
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

// awaitSnapshot waits until the chain has a snapshot at the given height.
func awaitSnapshot(t testing.TB, c *chain.Chain, height uint64) {
	t.Helper()
	for end := time.Now().Add(2 * time.Minute); c.Status().Snapshot < height; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("no snapshot at height %d", height)
		}
	}
}

// newScriptedHost returns a host that serves the protocols with the given handlers.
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
