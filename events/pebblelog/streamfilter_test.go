package pebblelog

import (
	"errors"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestBloomFilter checks that the filter has no false negatives and few false positives.
func TestBloomFilter(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		var s bloomFilter
		for _, h := range rapid.SliceOf(rapid.Uint64()).Draw(t, "members") {
			s.add(h)
			if !s.has(h) {
				t.Fatalf("member %d is missing", h)
			}
		}
	})
	s := streamFilter{seed: maphash.MakeSeed(), recent: new(bloomFilter)}
	s.indexed.Store(new(bloomFilter))
	const n = firstLayerMembers + 1000 // enough for two layers
	for i := range n {
		s.add(fmt.Sprint("member-", i))
	}
	falsePositives := 0
	for i := range n {
		if !s.add(fmt.Sprint("member-", i)) {
			t.Fatalf("member %d is reported as new", i)
		}
		if s.add(fmt.Sprint("stranger-", i)) {
			falsePositives++
		}
	}
	if falsePositives > n/400 {
		t.Errorf("%d false positives among %d non-members", falsePositives, n)
	}
	full := bloomFilter{full: true}
	if full.add(1); !full.has(2) {
		t.Error("a full filter reports a hash as absent")
	}
}

// TestNoStreamIsCreatedTwice checks that an existing stream is always recognised: in memory, in
// Pebble, next to a key range known to be empty, and when it predates the Bloom filters or a
// restart.
func TestNoStreamIsCreatedTwice(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for seed := range soaktest.Size[uint64](2, 2, 8) {
		rng, begun := rand.New(rand.NewPCG(seed, 0)), map[string]bool{}
		opts := Options{fs: vfs.NewMem(), generationEntries: 16, missesBeforeBloom: 1 + 20*seed}
		for round := range 3 {
			l, err := Open("log", opts)
			must(t, err)
			for i := range 600 {
				stream := fmt.Sprintf("%c-%04d", 'a'+rng.IntN(2), rng.IntN(1000))
				if i%2 == 0 { // These names are nearly sorted.
					stream = fmt.Sprintf("b-%04d", (600*round+i)/4+rng.IntN(12))
				}
				_, err := l.Append(t.Context(), stream, events.Absent, eventstest.Draft("A"))
				if begun[stream] && !errors.Is(err, events.ErrConflict) || !begun[stream] && err != nil {
					t.Fatalf("seed %d, round %d: stream %s, existed: %v, append: %v", seed, round, stream, begun[stream], err)
				}
				begun[stream] = true
			}
			must(t, l.Close())
		}
	}
}

// TestOnlyHashedNamesNeedFilters checks that sorted names never trigger the Bloom filters and their
// scan of all streams.
func TestOnlyHashedNamesNeedFilters(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for _, hashed := range []bool{false, true} {
		l, err := Open("log", Options{fs: vfs.NewMem(), generationEntries: 1024, missesBeforeBloom: 50})
		must(t, err)
		for i := range 4000 {
			id := fmt.Sprintf("%05d", i)
			if hashed {
				id = events.DeriveEntityID([]byte(id))
			}
			for _, prefix := range []string{"job-", "assignment-"} {
				_, err := l.Append(t.Context(), prefix+id, events.Absent, eventstest.Draft("A"))
				must(t, err)
			}
		}
		if made := l.seq.filter.recent != nil; made != hashed {
			t.Errorf("hashed names: %v, filters: %v", hashed, made)
		}
		must(t, l.Close())
	}
}

// TestMissBudgetIsCapped checks that the Bloom filters are still built promptly for the first large
// pipeline after ten million jobs with time-sorted IDs.
func TestMissBudgetIsCapped(t *testing.T) {
	t.Parallel()
	s, g := streamFilter{baseBudget: 4096, missBudget: 4096}, new(generation)
	g.heads.used = 10_000
	for range 3000 {
		s.generationDropped(g)
	}
	if s.missBudget < 4096 || s.missBudget > 40_000 {
		t.Errorf("miss budget = %d, want 4096 to 40000", s.missBudget)
	}
}

// TestASlowIndexReadDelaysNoOtherAppend blocks the read of one stream's head. The result of that read is stale when it
// arrives, because the stream has grown and left memory again in the meantime.
func TestASlowIndexReadDelaysNoOtherAppend(t *testing.T) {
	t.Parallel()
	var block atomic.Bool
	blocked, release := make(chan struct{}), make(chan struct{})
	opts := Options{generationEntries: 16, fs: errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if strings.HasSuffix(op.Path, ".sst") && op.Kind == errorfs.OpFileReadAt && block.CompareAndSwap(true, false) {
			close(blocked)
			<-release
		}
		return nil
	}))}
	l, err := Open("log", opts)
	must(t, err)
	defer func() { must(t, l.Close()) }()
	churn := func() { // churn pushes all other streams out of memory.
		for range 200 {
			_, err := l.Append(t.Context(), "busy", events.Any, eventstest.Draft("A"))
			must(t, err)
		}
	}
	_, err = l.Append(t.Context(), "cold", events.Absent, eventstest.Draft("A"))
	must(t, err)
	churn()
	must(t, l.index.db.Flush())
	l.index.iterators.expire()
	for !l.index.db.Metrics().Table.InitialStatsCollectionComplete || l.index.db.Metrics().Table.PendingStatsCollectionCount > 0 {
		runtime.Gosched() // Pebble reads each new table once to collect statistics.
	}

	block.Store(true)
	late := make(chan error, 1)
	go func() {
		_, err := l.Append(t.Context(), "cold", events.At(0), eventstest.Draft("Late"))
		late <- err
	}()
	<-blocked
	unblock := time.AfterFunc(20*time.Second, func() { close(release) })
	churn()
	if !unblock.Stop() {
		t.Fatal("appends waited for the index read of another stream")
	}
	l.seq.mu.Lock()
	l.seq.addHead(&head{stream: "cold", next: 1}) // Simulate a second, faster lookup.
	l.seq.mu.Unlock()
	_, err = l.Append(t.Context(), "cold", events.At(0), eventstest.Draft("Early"))
	churn()
	close(release)
	must(t, err)
	if err := <-late; !errors.Is(err, events.ErrConflict) {
		t.Errorf("append at a revision that was taken during its lookup: %v", err)
	}
}
