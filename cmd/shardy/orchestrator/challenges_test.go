package orchestrator

import (
	"crypto/sha256"
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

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
