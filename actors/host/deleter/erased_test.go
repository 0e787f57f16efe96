package deleter

import (
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestRecentErasuresAgreeWithAMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	sum := func(n int) [32]byte { return sha256.Sum256([]byte{byte(n)}) }
	const blobs = 200
	var set recentErasures
	erasedAt := map[[32]byte]time.Time{}
	now := time.Unix(0, 0)
	for range 500 {
		now = now.Add(time.Duration(random.IntN(4)) * time.Minute)
		var round [][32]byte
		for range random.IntN(8) {
			round = append(round, sum(random.IntN(blobs)))
			erasedAt[round[len(round)-1]] = now
		}
		set.add(round, now)
		storedAgain := sum(random.IntN(blobs))
		set.remove(storedAgain)
		delete(erasedAt, storedAgain)
		set.expire(now.Add(-erasedMemory))

		for n := range blobs {
			at, erased := erasedAt[sum(n)]
			required := erased && now.Sub(at) <= erasedMemory
			allowed := erased && now.Sub(at) <= erasedMemory+generationSpan
			if got := set.has(sum(n)); got && !allowed || !got && required {
				t.Fatalf("blob %d is in the set: %t; it was erased (%t) %v ago", n, got, erased, now.Sub(at))
			}
		}
	}
	set.expire(now.Add(time.Second))
	if !set.empty() {
		t.Error("the set is not empty after all has expired")
	}
}

func TestRetryKeepsTheOrderOfItsBlobs(t *testing.T) {
	got := withoutRepetitions([][32]byte{{3}, {1}, {3}, {1}, {2}, {3}, {0}})
	if want := [][32]byte{{3}, {1}, {2}, {0}}; !slices.Equal(got, want) {
		t.Errorf("got %.1x, want %.1x", got, want)
	}
}
