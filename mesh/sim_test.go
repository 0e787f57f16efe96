package mesh

import (
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/connmgr"
	"github.com/libp2p/go-libp2p/x/simlibp2p"
	"github.com/marcopolo/simnet"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// simNetwork is a network of orchestrators that runs in virtual time. The hosts use QUIC over a
// simulated wire, because the simulator has no TCP. Everything above the hosts is production code.
type simNetwork struct {
	t           *testing.T
	net         *simnet.Simnet
	nodes       []*node
	partitioned atomic.Bool // if set, packets between the two halves are lost
}

const latency = 25 * time.Millisecond

func newSimNetwork(t *testing.T, n int, edit func(i int, c *Config, hosts []host.Host)) *simNetwork {
	t.Helper()
	w := &simNetwork{t: t}
	half := map[string]int{}
	nowhere := &net.UDPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 9}
	link := simnet.LinkSettings{BitsPerSecond: 100 * simlibp2p.OneMbps}
	nw, meta, err := simlibp2p.SimpleLibp2pNetwork(
		[]simlibp2p.NodeLinkSettingsAndCount{{LinkSettings: simnet.NodeBiDiLinkSettings{Downlink: link, Uplink: link}, Count: n}},
		func(p *simnet.Packet) time.Duration {
			if w.partitioned.Load() && half[p.From.String()] != half[p.To.String()] {
				p.To = nowhere
			}
			return latency
		},
		simlibp2p.NetworkSettings{UseBlankHost: true, BlankHostOptsForHostIdx: func(int) simlibp2p.BlankHostOpts {
			c, err := connmgr.NewConnManager(100, 200)
			if err != nil {
				t.Fatal(err)
			}
			return simlibp2p.BlankHostOpts{ConnMgr: c}
		}},
	)
	if err != nil {
		t.Fatal(err)
	}
	nw.Logger = slog.New(slog.DiscardHandler)
	w.net = nw
	for i := range n {
		half[fmt.Sprintf("%v:8000", simnet.IntToPublicIPv4(i))] = i % 2
	}
	nw.Start()
	synctest.Wait() // These hosts do not advertise protocols that are added before their identify service listens.
	for i, h := range meta.Nodes {
		raw, err := h.Peerstore().PrivKey(h.ID()).Raw()
		if err != nil {
			t.Fatal(err)
		}
		c := &fakeChain{set: setOf(1, 0, 1, 2, 3)} // None of the hosts is a validator.
		cfg := configOf(i, c)
		cfg.Key, cfg.NoDHT = ed25519.PrivateKey(raw), true
		cfg.PresenceEvery, cfg.PresenceExpiry, cfg.PingEvery = time.Minute, 10*time.Minute, time.Hour
		cfg.RedialEvery, cfg.RedialCap = 5*time.Second, 5*time.Second
		edit(i, &cfg, meta.Nodes)
		if cfg, err = cfg.withDefaults(); err != nil {
			t.Fatal(err)
		}
		m, err := prepare(cfg)
		if err != nil {
			t.Fatal(err)
		}
		m.host = h
		if err := m.start(); err != nil {
			t.Fatal(err)
		}
		w.nodes = append(w.nodes, &node{m, c})
	}
	return w
}

func (w *simNetwork) close() {
	for _, n := range w.nodes {
		if err := n.Close(); err != nil {
			w.t.Errorf("close: %v", err)
		}
	}
	w.net.Close()
	time.Sleep(time.Minute) // Let QUIC's remaining timers expire.
}

func address(h host.Host) string { return h.Addrs()[0].String() + "/p2p/" + h.ID().String() }

// sparse gives each orchestrator up to degree bootstrap peers, chosen at random from those started
// before it.
func sparse(degree int) func(int, *Config, []host.Host) {
	r := rand.New(rand.NewPCG(1, 2))
	return func(i int, c *Config, hosts []host.Host) {
		for range min(i, degree) {
			c.Bootstrap = append(c.Bootstrap, address(hosts[r.IntN(i)]))
		}
	}
}

// TestManyUnderVirtualTime runs up to 100 sparsely connected orchestrators over links with a
// latency of 25 ms. Every message must arrive everywhere exactly once. The counts are exact, and
// the timing does not depend on the machine.
func TestManyUnderVirtualTime(t *testing.T) {
	soaktest.SkipShort(t)
	n, blocks := soaktest.Size(20, 20, 100), 5
	synctest.Test(t, func(t *testing.T) {
		w := newSimNetwork(t, n, sparse(4))
		defer w.close()
		time.Sleep(20 * time.Second)
		synctest.Wait()
		for i := range blocks { // Two nodes announce each block.
			header, cert := certified(t, uint64(i+1), 1, 0, 1, 2)
			_, another := certified(t, uint64(i+1), 1, 1, 2, 3)
			if err := w.nodes[i].PublishAnnounce(t.Context(), header, cert); err != nil {
				t.Fatal(err)
			}
			if err := w.nodes[n-1-i].PublishAnnounce(t.Context(), header, another); err != nil {
				t.Fatal(err)
			}
		}
		for i := range 20 { // Five nodes submit transactions, which are batched.
			if err := w.nodes[(i%5)*n/5].Submit(transaction(t, 50, i)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second) // Five hops take 125 ms, and the next gossip heartbeat recovers a lost message.
		synctest.Wait()
		missing := 0
		for i, x := range w.nodes {
			own := 0
			if i%(n/5) == 0 {
				own = 4
			}
			if got := len(x.transactions()); got != 20-own {
				t.Errorf("node %d has %d transactions, want %d", i, got, 20-own)
			}
			published := 0
			if i < blocks || i >= n-blocks {
				published = 1
			}
			if got := len(x.blocks()); got < blocks-published || got > blocks {
				t.Errorf("node %d has %d blocks, want %d", i, got, blocks)
			}
			if got := len(x.Orchestrators()); got != n-1 {
				missing += n - 1 - got
			}
			for _, s := range x.Status().Topics {
				if s.Rejected+s.Throttled+s.Overflowed > 0 {
					t.Errorf("node %d: %+v", i, s)
				}
			}
		}
		if missing > 0 {
			t.Errorf("%d of %d presences missing", missing, n*(n-1))
		}
	})
}

// TestPartitionAndHeal splits the network into two halves for a minute. Each half must keep working
// and report the other half as gone. After the partition heals, gossip must reach every node again.
func TestPartitionAndHeal(t *testing.T) {
	soaktest.SkipShort(t)
	n := soaktest.Size(6, 6, 12)
	synctest.Test(t, func(t *testing.T) {
		w := newSimNetwork(t, n, func(i int, c *Config, hosts []host.Host) {
			c.PresenceEvery, c.PresenceExpiry = 5*time.Second, 30*time.Second
			for j := range i {
				c.Bootstrap = append(c.Bootstrap, address(hosts[j]))
			}
		})
		defer w.close()
		time.Sleep(15 * time.Second)
		w.expectAlive(n - 1)
		w.partitioned.Store(true)
		if err := w.nodes[0].Submit(transaction(t, 50, 1)); err != nil {
			t.Fatal(err)
		}
		if err := w.nodes[1].Submit(transaction(t, 50, 2)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		w.expectAlive(n/2 - 1)
		for i, x := range w.nodes {
			if got, want := len(x.transactions()), min(i/2, 1); got != want {
				t.Errorf("during the partition: node %d has %d transactions, want %d", i, got, want)
			}
			for _, p := range x.host.Network().Peers() {
				if w.index(p)%2 != i%2 {
					t.Errorf("during the partition: node %d still reports a connection to node %d", i, w.index(p))
				}
			}
		}
		w.partitioned.Store(false)
		time.Sleep(time.Minute)
		w.expectAlive(n - 1)
		if err := w.nodes[0].Submit(transaction(t, 50, 3)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		for i, x := range w.nodes[1:] {
			txs := x.transactions()
			if len(txs) == 0 || string(txs[len(txs)-1]) != string(transaction(t, 50, 3)) {
				t.Errorf("after healing: node %d has not received the transaction", i+1)
			}
		}
	})
}

func (w *simNetwork) expectAlive(want int) {
	w.t.Helper()
	synctest.Wait()
	for i, x := range w.nodes {
		if got := len(x.Orchestrators()); got != want {
			w.t.Errorf("node %d sees %d others alive, want %d", i, got, want)
		}
	}
}

func (w *simNetwork) index(id peer.ID) int {
	for i, x := range w.nodes {
		if x.self == id {
			return i
		}
	}
	return -1
}
