package mesh

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

func storedPeer(n int, seen time.Time, score float64) Met {
	id, err := PeerOf(public(keyOf(n)))
	if err != nil {
		panic(err) // The key was generated above, so this cannot happen.
	}
	return Met{Peer: id.String(), Addresses: []string{fmt.Sprintf("/ip4/127.0.0.1/tcp/%d", n+1)}, Seen: seen.UTC().Truncate(time.Second), Score: score}
}

// TestPeerStoreSurvivesRestart restarts an orchestrator that can find its peer only through the
// peer store.
func TestPeerStoreSurvivesRestart(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "peers.json")
	noValidators := func(c *Config) { c.Ports.Validators = nil }
	a := open(t, 0, noValidators)
	b := open(t, 1, bootstrapFrom(a), noValidators, func(c *Config) { c.Book = file })
	waitForTopics(t, a, b)
	eventually(t, "addresses are known", func() bool { return len(b.host.Peerstore().Addrs(a.self)) > 0 })
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	restarted := open(t, 1, noValidators, func(c *Config) { c.Book = file })
	if n := restarted.Status().Book; n != 1 {
		t.Fatalf("got %d stored peers, want 1", n)
	}
	eventually(t, "the stored peer is connected", func() bool { return restarted.connected(a.self) })
}

func TestValidatorIsDialledAtItsStoredAddress(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	a := open(t, 0)
	store, err := openPeerStore(filepath.Join(t.TempDir(), "peers.json"))
	if err != nil {
		t.Fatal(err)
	}
	store.put(Met{Peer: a.PeerID(), Addresses: dialable(a.host.Addrs()), Seen: time.Now()})
	if err := store.save(); err != nil {
		t.Fatal(err)
	}
	b := open(t, 1, func(c *Config) { c.Book = store.file })
	if !b.IsValidator(a.self) {
		t.Fatal("the stored peer is not a validator")
	}
	eventually(t, "the validator is connected", func() bool { return b.connected(a.self) })
}

// TestTruncatedPeerStore truncates the file at every length. The store must open empty, and the
// damaged file must be renamed.
func TestTruncatedPeerStore(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "peers.json")
	b, err := openPeerStore(file)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		b.put(storedPeer(i, time.Now(), 0))
	}
	if err := b.save(); err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for n := range whole {
		if err := os.WriteFile(file, whole[:n], 0o600); err != nil {
			t.Fatal(err)
		}
		b, err := openPeerStore(file)
		if !errors.Is(err, ErrBook) || b.size() != 0 {
			t.Fatalf("truncated at %d: %d peers, %v", n, b.size(), err)
		}
		aside, err := os.ReadFile(file + ".broken")
		if err != nil || len(aside) != n {
			t.Fatalf("truncated at %d: the .broken file has %d bytes, %v", n, len(aside), err)
		}
		b.put(storedPeer(9, time.Now(), 0))
		if err := b.save(); err != nil {
			t.Fatal(err)
		}
	}
	if b, err := openPeerStore(file); err != nil || b.size() != 1 {
		t.Fatalf("after the last save: %d peers, %v", b.size(), err)
	}
	left, err := filepath.Glob(filepath.Join(filepath.Dir(file), "*.part"))
	if err != nil || len(left) > 0 {
		t.Errorf("temporary files remain: %v, %v", left, err)
	}
}

// TestPeerStoreIsBounded checks that a full store keeps the most recently seen peers whose score is
// not negative.
func TestPeerStoreIsBounded(t *testing.T) {
	soaktest.SkipShort(t)
	file := filepath.Join(t.TempDir(), "peers.json")
	b, err := openPeerStore(file)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	for i := range maxStoredPeers + 100 {
		score := 0.0
		if i < 50 { // These were seen most recently, but have a negative score.
			score = -5
		}
		b.put(storedPeer(i, now.Add(-time.Duration(i)*time.Minute), score))
	}
	b.put(storedPeer(5_000, now.Add(-2*maxStoredPeerAge), 9))
	if err := b.save(); err != nil {
		t.Fatal(err)
	}
	read, err := openPeerStore(file)
	if err != nil || read.size() != maxStoredPeers {
		t.Fatalf("%d peers, %v", read.size(), err)
	}
	if best := read.best(3); best[0].Peer != storedPeer(50, now, 0).Peer || best[0].Score != 0 || len(best) != 3 {
		t.Errorf("best %+v", best)
	}
	for _, p := range read.best(maxStoredPeers) {
		if p.Peer == storedPeer(5_000, now, 0).Peer || p.Score < 0 {
			t.Errorf("kept %+v", p)
		}
	}
}

func TestPeerStoreSaveFailure(t *testing.T) {
	b, err := openPeerStore(filepath.Join(t.TempDir(), "no", "such", "directory", "peers.json"))
	if err != nil {
		t.Fatal(err)
	}
	b.put(storedPeer(1, time.Now(), 0))
	if err := b.save(); err == nil {
		t.Error("save succeeded in a missing directory")
	}
	if b.size() != 1 {
		t.Error("a failed save lost the peers in memory")
	}
}

func FuzzPeerStore(f *testing.F) {
	f.Add([]byte(`{"format":1,"peers":[{"peer":"12D3KooWMm1c4pzeLPGkkCJMAgFbsfQ8xmVDusg272icWsaNHWzN","addresses":["/ip4/127.0.0.1/tcp/1"],"seen":"2026-01-01T00:00:00Z","score":1.5}]}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		met, err := parsePeerStore(raw)
		if err != nil {
			if !errors.Is(err, ErrBook) {
				t.Fatalf("error does not wrap ErrBook: %v", err)
			}
			return
		}
		for _, p := range met {
			if _, err := peer.Decode(p.Peer); err != nil {
				t.Fatal(err)
			}
			if _, err := multiaddrs(p.Addresses); err != nil || len(p.Addresses) > maxAddresses {
				t.Fatal(err)
			}
		}
	})
}
