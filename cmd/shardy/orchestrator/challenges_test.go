package orchestrator

import (
	"crypto/sha256"
	"errors"
	"os"
	"testing"

	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestMain lets the test binary act as the sandbox's child process.
func TestMain(m *testing.M) {
	sandbox.ServeChild()
	os.Exit(m.Run())
}

// BenchmarkChallengesOfOneWorker measures the time to prepare the challenges for an ordinary worker.
// One sandbox prepares them all, so this limits the rate at which new workers are admitted.
func BenchmarkChallengesOfOneWorker(b *testing.B) {
	bucket, err := blobs.Open(b.Context(), memoryBlobs, blobs.Options{})
	if err != nil {
		b.Fatal(err)
	}
	defer bucket.Close()
	box, err := sandbox.New(sandbox.Config{MaxModuleMemory: challenge.MaxMemory})
	if err != nil {
		b.Fatal(err)
	}
	defer box.Close()
	c := newChallenges(box, blobStore{bucket}, 0, nil)
	plan := admission.Plan(&eventv1.Profile{Mflops: 4000, MaxAllocationBytes: 512 << 20}, policy.Default().Admission)
	for b.Loop() {
		for _, step := range plan {
			if _, err := c.prepare(b.Context(), challengeKey{step.Kind, step.Size}); err != nil {
				b.Fatal(err)
			}
		}
	}
}

// TestChallengeIsHandedOutOnce checks that no challenge is returned twice while new ones are
// concurrently appended to the same slice.
func TestChallengeIsHandedOutOnce(t *testing.T) {
	const n = 2000
	c := newChallenges(nil, blobStore{}, n, nil)
	key := challengeKey{eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE, 1}
	for i := range uint64(n) {
		c.ready[key] = append(c.ready[key], gateway.Challenge{Fuel: i})
	}
	added := make(chan struct{})
	go func() {
		defer close(added)
		for i := range uint64(n) {
			c.mu.Lock()
			c.ready[key] = append(c.ready[key], gateway.Challenge{Fuel: n + i})
			c.mu.Unlock()
		}
	}()
	given := map[uint64]bool{}
	for range n {
		x, err := c.Take(t.Context(), key.kind, key.size)
		if err != nil || given[x.Fuel] {
			t.Fatalf("challenge %d was handed out twice, or Take failed: %v", x.Fuel, err)
		}
		given[x.Fuel] = true
	}
	<-added
}

func TestAChallengeModuleIsStoredAgainAfterASweep(t *testing.T) {
	ctx, module := t.Context(), []byte("module")
	bucket, err := blobs.Open(ctx, memoryBlobs, blobs.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer bucket.Close()
	c, name := newChallenges(nil, blobStore{bucket}, 1, nil), sha256.Sum256(module)
	key := challengeKey{eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE, 1}
	c.ready[key] = []gateway.Challenge{{Module: name}}
	if err := errors.Join(c.publish(ctx, name, module), bucket.Delete(ctx, name)); err != nil {
		t.Fatal(err)
	}
	_, err = c.Take(ctx, key.kind, key.size)
	if found, _ := bucket.Has(ctx, name); err != nil || !found {
		t.Errorf("the module is stored: %v, %v", found, err)
	}
}
