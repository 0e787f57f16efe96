package mesh

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestJoinByBootstrap joins the mesh with addresses from an orchestrator's HTTP bootstrap endpoint.
func TestJoinByBootstrap(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	ctx := context.Background()
	a := open(t, 0)
	b := open(t, 1, bootstrapFrom(a))
	eventually(t, "a has b's address", func() bool { return len(a.Bootstrap().Peers) == 1 })
	server := httptest.NewServer(a.BootstrapHandler())
	t.Cleanup(server.Close)
	list, err := AskBootstrap(ctx, server.Client(), server.URL+BootstrapPath, "test-1")
	if err != nil {
		t.Fatal(err)
	}
	c := open(t, 2, func(c *Config) { c.Bootstrap = list })
	waitForTopics(t, a, b, c)
	for _, id := range []peer.ID{a.self, b.self} {
		if !c.connected(id) {
			t.Errorf("not connected to %s with bootstrap addresses %v", id, list)
		}
	}
	if _, err := AskBootstrap(ctx, server.Client(), server.URL, "other"); !errors.Is(err, ErrBootstrap) {
		t.Errorf("another chain: %v", err)
	}
	resp, err := server.Client().Post(server.URL, "text/plain", strings.NewReader("x"))
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusMethodNotAllowed {
		t.Errorf("POST: %s", resp.Status)
	}
	long := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(make([]byte, 2*maxBootstrapBytes))
	}))
	t.Cleanup(long.Close)
	if _, err := AskBootstrap(ctx, long.Client(), long.URL, "test-1"); !errors.Is(err, ErrBootstrap) {
		t.Errorf("oversized response: %v", err)
	}
}

// TestDHTFindsAllPeers starts 12 orchestrators with a single bootstrap peer. Each must find all the
// others through the DHT.
func TestDHTFindsAllPeers(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	dhtOnly := func(c *Config) { c.Ports, c.PresenceEvery, c.LowPeers = Ports{}, time.Minute, 1 }
	first := open(t, 200, dhtOnly)
	all := []*node{first}
	for i := range 11 {
		all = append(all, open(t, 201+i, dhtOnly, bootstrapFrom(first)))
	}
	for _, n := range all {
		eventually(t, "the bootstrap peer is connected to all others", func() bool { return len(first.host.Network().Peers()) == 11 })
		for _, other := range all {
			if n == other {
				continue
			}
			eventually(t, fmt.Sprintf("%s finds %s", n.cfg.Node, other.cfg.Node), func() bool {
				ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
				defer cancel()
				info, err := n.routes.FindPeer(ctx, other.self)
				return err == nil && len(info.Addrs) > 0
			})
		}
	}
	eventually(t, "all peers are in the bootstrap peer's routing table", func() bool { return first.Status().Routes == 11 })
}

// TestValidatorsFindEachOther checks that validators with a single bootstrap peer become fully
// connected.
func TestValidatorsFindEachOther(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	all := []*node{open(t, 0)}
	for i := 1; i < 4; i++ {
		all = append(all, open(t, i, bootstrapFrom(all[0])))
	}
	for _, n := range all {
		eventually(t, n.cfg.Node+" reaches all validators", func() bool { return n.Status().Reached == 3 })
	}
}

// TestRedialAfterRestart restarts an orchestrator at its old address. Its peer must reconnect
// automatically.
func TestRedialAfterRestart(t *testing.T) {
	soaktest.SkipShort(t)
	a := open(t, 0)
	addr := a.host.Addrs()[0].String()
	b := open(t, 1, bootstrapFrom(a), func(c *Config) { c.NoDHT = true })
	waitForTopics(t, a, b)
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "lost", func() bool { return !b.connected(a.self) })
	restarted := open(t, 0, func(c *Config) { c.Listen = []string{addr} })
	waitForTopics(t, restarted, b)
	if err := restarted.Submit(transaction(t, 50, 1)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a transaction arrives after the restart", func() bool { return len(b.transactions()) == 1 })
	eventually(t, "presence arrives after the restart", func() bool {
		return len(b.Orchestrators()) == 1 && b.Orchestrators()[0].At.After(restarted.started)
	})
}

func TestConnect(t *testing.T) {
	a, b := open(t, 0), open(t, 60)
	if err := b.Connect(context.Background(), a.Bootstrap().Addresses[0]); err != nil {
		t.Fatal(err)
	}
	eventually(t, "connected", func() bool { return a.connected(b.self) })
	other := strings.Replace(a.Bootstrap().Addresses[0], a.PeerID(), open(t, 61).PeerID(), 1)
	if err := b.Connect(context.Background(), other); err == nil {
		t.Error("Connect succeeded although the address belongs to a different peer ID")
	}
}

// TestLocalPeers checks that peers reported by mDNS are dialled.
func TestLocalPeers(t *testing.T) {
	a, b := open(t, 0), open(t, 60)
	for range 200 { // This is more than the channel can hold.
		b.HandlePeerFound(infoOf(b.Mesh))
	}
	eventually(t, "connected", func() bool {
		b.HandlePeerFound(infoOf(a.Mesh))
		return a.connected(b.self)
	})
}

// TestDialBackoff checks that the backoff doubles up to its cap and is reset by a successful dial.
func TestDialBackoff(t *testing.T) { synctest.Test(t, testDialBackoff) }

func testDialBackoff(t *testing.T) {
	c := newDialState(nil)
	failed := errors.New("no answer")
	last := time.Duration(0)
	for i := range 12 {
		c.recordResult("p", failed, time.Second, time.Minute)
		d := time.Until(c.backoffs["p"].until)
		want := min(time.Minute, time.Second<<i)
		if d < want*8/10 || d > want*12/10 {
			t.Errorf("failure %d: wait %v, want about %v", i, d, want)
		}
		last = d
	}
	if c.due("p", time.Now()) || !c.due("p", time.Now().Add(last+time.Second)) || !c.due("q", time.Now()) {
		t.Error("a dial is due during its backoff, or not due outside it")
	}
	c.recordResult("p", nil, time.Second, time.Minute)
	if !c.due("p", time.Now()) {
		t.Error("a successful dial did not reset the backoff")
	}
	for i := range 2 * maxLearned {
		id := peer.ID(fmt.Sprint(i))
		c.learn(id, []string{"/ip4/127.0.0.1/tcp/1"})
		c.learn(id, []string{"nowhere"})
	}
	if n := len(c.learned); n > maxLearned {
		t.Errorf("%d orchestrators' addresses are remembered", n)
	}
	if n := len(c.addresses(peer.ID(fmt.Sprint(2*maxLearned - 1)))); n != 1 {
		t.Errorf("the last peer has %d addresses, want 1", n)
	}
}
