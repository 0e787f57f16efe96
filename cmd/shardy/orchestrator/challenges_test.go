package orchestrator

import (
	"crypto/sha256"
	"os"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestMain lets the test binary act as the sandbox's child process.
func TestMain(m *testing.M) {
	sandbox.ServeChild()
	os.Exit(m.Run())
}

func newTestChallenges(t testing.TB) (*challenges, *blobs.Store) {
	t.Helper()
	bucket, err := blobs.Open(t.Context(), memoryBlobs, blobs.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = bucket.Close() })
	return newChallenges([]byte("key"), blobStore{bucket}), bucket
}

func TestModuleGivesTheExpectedAnswerAndFuel(t *testing.T) {
	soaktest.SkipShort(t)
	c, bucket := newTestChallenges(t)
	box, err := sandbox.New(sandbox.Config{MaxModuleMemory: 64 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	seen := map[[32]byte]bool{}
	for kind, sizes := range map[eventv1.ChallengeKind][]uint64{
		eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE: {1, 1, 1 << 25, 1 << 28},
		eventv1.ChallengeKind_CHALLENGE_KIND_MEMORY:  {1 << 20, 1 << 20, 2 << 20, 64 << 20},
	} {
		for _, size := range sizes {
			q, err := c.Take(t.Context(), kind, size)
			if err != nil || seen[q.Digest] {
				t.Fatalf("%s of %d: error %v, or a repeated answer", kind, size, err)
			}
			seen[q.Digest] = true
			module, err := blobStore{bucket}.Get(t.Context(), q.Module)
			if err == nil {
				err = box.Load(t.Context(), q.Module, module)
			}
			if err != nil {
				t.Fatal(err)
			}
			r, err := box.Run(t.Context(), sandbox.Task{Module: q.Module, Input: q.Input, FuelLimit: q.FuelLimit})
			right := sha256.Sum256(r.Output) == q.Digest
			if err != nil || !right || r.FuelUsed != q.Fuel {
				t.Errorf("%s of %d: error %v, right answer %v, fuel %d, want %d", kind, size, err, right, r.FuelUsed, q.Fuel)
			}
		}
	}
}

func TestAChallengeModuleIsStoredAgainAfterASweep(t *testing.T) {
	c, bucket := newTestChallenges(t)
	for range 2 {
		q, err := c.Take(t.Context(), eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE, 1)
		if found, _ := bucket.Has(t.Context(), q.Module); err != nil || !found {
			t.Fatalf("the module is stored: %v, %v", found, err)
		}
		c.public.Store(q.Module, time.Now().Add(-republishInterval))
		if err := bucket.Delete(t.Context(), q.Module); err != nil {
			t.Fatal(err)
		}
	}
}
