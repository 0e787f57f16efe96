package blocksync

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

func TestRanking(t *testing.T) {
	now := time.Unix(1000, 0)
	r := newRanking()
	r.answered("slow", 1000, time.Second, now)
	r.answered("fast", 9000, time.Second, now)
	r.failed("failing", now)
	r.ban("banned", now.Add(time.Minute))
	ids := []peer.ID{"banned", "failing", "slow", "fast", "new"}
	if got, want := r.sort(ids, now), []peer.ID{"new", "fast", "slow", "failing"}; !slices.Equal(got, want) {
		t.Fatalf("%q, want %q", got, want)
	}
	if got := r.sort(ids, now.Add(time.Minute)); len(got) != 5 {
		t.Fatalf("after the ban: %q", got)
	}
	for range 4 {
		r.answered("failing", 1e6, time.Second, now)
	}
	if got := r.sort([]peer.ID{"fast", "failing"}, now); got[0] != "failing" {
		t.Fatal("successful responses did not outweigh an earlier failure")
	}
	for i := range 2 * maxPeers {
		r.failed(peer.ID(fmt.Sprint(i)), now)
	}
	if len(r.peers) > maxPeers {
		t.Fatalf("%d peers are remembered", len(r.peers))
	}
	if slices.Contains(r.sort([]peer.ID{"banned"}, now), "banned") {
		t.Fatal("a ban was evicted by many new peers")
	}
}

func TestRateLimits(t *testing.T) {
	now := time.Unix(1000, 0)
	a := newRateLimits(Allowance{Requests: 1, Bytes: 1000, Streams: 2, Total: 3}.withDefaults())
	first, second := a.acquire("a", now), a.acquire("a", now)
	if first == nil || second == nil || a.acquire("a", now.Add(time.Hour)) != nil {
		t.Fatal("want exactly two concurrent streams per peer")
	}
	if a.acquire("b", now) == nil || a.acquire("c", now) != nil {
		t.Fatal("want exactly three concurrent streams in total")
	}
	a.release(first)
	if a.acquire("a", now) != nil {
		t.Fatal("the request limit was not enforced")
	}
	now = now.Add(time.Minute)
	next := a.acquire("a", now)
	if next == nil {
		t.Fatal("the request limit did not recover")
	}
	next.spend(100<<20, now)
	a.release(next)
	if a.acquire("a", now) != nil {
		t.Fatal("the byte limit was not enforced")
	}
	a.release(second)
	for i := range 2 * maxPeers {
		if p := a.acquire(peer.ID(fmt.Sprint(i)), now); p != nil {
			a.release(p)
		}
	}
	if len(a.peers) > maxPeers {
		t.Fatalf("%d peers are remembered", len(a.peers))
	}
}
