package chain

import (
	"crypto/sha256"
	"testing"

	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
)

func TestVerifiedCacheStaysWithinLimit(t *testing.T) {
	t.Parallel()
	m := chaintest.New(t, 1, 2)
	for _, limit := range []int{1, 4000} {
		v := newVerified(limit, proof.Statement.Verify)
		var keys []ledgerHash
		for range 10 {
			tx := m.Transfer(chaintest.Key(1000), chaintest.Key(1001), 1)
			c, err := v.check(chaintest.ChainID, tx)
			if err != nil {
				t.Fatal(err)
			}
			keys = append(keys, sha256.Sum256(tx))
			v.put(sha256.Sum256(tx), c) // Adding it again must not count twice.
			if v.size > limit || v.size != v.entries.Len()*cachedSize(c) {
				t.Fatalf("limit %d: size is %d with %d entries of %d bytes", limit, v.size, v.entries.Len(), cachedSize(c))
			}
		}
		_, oldest := v.get(keys[0])
		_, newest := v.get(keys[9])
		if oldest || newest != (limit > 1) {
			t.Errorf("limit %d: oldest cached: %t, newest cached: %t", limit, oldest, newest)
		}
	}
}
