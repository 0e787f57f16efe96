package mesh

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
)

// TestFairQueueRoundRobin checks that a peer with many waiting messages does not delay other peers
// by more than one turn.
func TestFairQueueRoundRobin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFairQueue(1, 50)
		if !l.acquire(t.Context(), "first") {
			t.Fatal("acquire failed on an idle queue")
		}
		var mu sync.Mutex
		var order []peer.ID
		var wg sync.WaitGroup
		wait := func(p peer.ID) {
			wg.Go(func() {
				if !l.acquire(t.Context(), p) {
					t.Errorf("acquire failed for %s", p)
					return
				}
				mu.Lock()
				order = append(order, p)
				mu.Unlock()
				l.release()
			})
			synctest.Wait()
		}
		for range 50 {
			wait("greedy")
		}
		if l.acquire(t.Context(), "greedy") {
			t.Error("acquire succeeded beyond the per-peer limit")
		}
		wait("modest")
		wait("shy")
		l.release()
		wg.Wait()
		if len(order) != 52 || !slices.Equal(order[:4], []peer.ID{"greedy", "modest", "shy", "greedy"}) {
			t.Errorf("order %v", order)
		}
		if l.free != 1 || len(l.waiting) != 0 || len(l.order) != 0 {
			t.Errorf("queue is not idle at the end: %d free, %v, %v", l.free, l.waiting, l.order)
		}
	})
}

// TestFairQueueProperties uses random peers, work durations and timeouts. Concurrency must never
// exceed the number of slots, and in the end all slots must be free and no waiter may remain.
func TestFairQueueProperties(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		width := rapid.IntRange(1, 4).Draw(r, "width")
		type visit struct{ peer, at, work, timeout int }
		visits := rapid.SliceOfN(rapid.Custom(func(r *rapid.T) visit {
			return visit{
				rapid.IntRange(0, 4).Draw(r, "peer"), rapid.IntRange(0, 30).Draw(r, "at"), rapid.IntRange(0, 9).Draw(r, "work"),
				rapid.IntRange(0, 40).Draw(r, "timeout"),
			}
		}), 0, 40).Draw(r, "visits")
		synctest.Test(t, func(t *testing.T) {
			l := newFairQueue(width, 3)
			var mu sync.Mutex
			busy, most := 0, 0
			var wg sync.WaitGroup
			for _, v := range visits {
				wg.Go(func() {
					time.Sleep(time.Duration(v.at) * time.Millisecond)
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(v.timeout)*time.Millisecond)
					defer cancel()
					if !l.acquire(ctx, peer.ID(fmt.Sprint(v.peer))) {
						return
					}
					defer l.release()
					mu.Lock()
					busy++
					most = max(most, busy)
					mu.Unlock()
					time.Sleep(time.Duration(v.work) * time.Millisecond)
					mu.Lock()
					busy--
					mu.Unlock()
				})
			}
			wg.Wait()
			if most > width || l.free != width || len(l.waiting) != 0 || len(l.order) != 0 {
				r.Errorf("peak concurrency %d with %d slots; %d free, %v, %v", most, width, l.free, l.waiting, l.order)
			}
		})
	})
}

// TestRecentIDs checks that the set keeps at least half of its limit for half of the retention
// time, and never exceeds the limit.
func TestRecentIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecentIDs(100, time.Minute)
		id := func(n int) seal.Hash { return seal.Hash{byte(n), byte(n >> 8)} }
		for i := range 1_000 {
			if !r.add(id(i)) || r.add(id(i)) {
				t.Fatalf("ID %d: add did not report it as new exactly once", i)
			}
			if i >= 49 && !r.has(id(i-49)) {
				t.Fatalf("%d is forgotten after 49 others", i-49)
			}
			if n := len(r.current) + len(r.previous); n > 100 {
				t.Fatalf("%d remembered", n)
			}
		}
		r.forget(id(999))
		if r.has(id(999)) || !r.add(id(999)) {
			t.Error("forget did not remove the ID")
		}
		time.Sleep(29 * time.Second)
		if !r.has(id(999)) {
			t.Error("the ID expired within half of the retention time")
		}
		time.Sleep(32 * time.Second)
		r.has(id(0))
		time.Sleep(31 * time.Second)
		if r.has(id(999)) {
			t.Error("the ID outlived the retention time")
		}
	})
}
