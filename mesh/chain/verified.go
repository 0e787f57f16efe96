package chain

import (
	"crypto/sha256"
	"math"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
)

// verified is an LRU cache of the transactions that passed ledger.Check. Verifying signatures is
// most of the cost of processing a transaction.
type verified struct {
	limit    int // maximum value of size
	attested proof.Attested

	mu      sync.Mutex                                 // guards the fields below
	entries *simplelru.LRU[ledgerHash, ledger.Checked] // keyed by the SHA-256 of the encoding
	size    int                                        // sum of cachedSize over entries
}

func newVerified(limit int, attested proof.Attested) *verified {
	// The cache is limited by size in put, not by count. NewLRU fails only for a count below 1.
	entries, _ := simplelru.NewLRU[ledgerHash, ledger.Checked](math.MaxInt, nil)
	return &verified{limit: limit, attested: attested, entries: entries}
}

// check is like ledger.Check but returns the cached result for bytes that passed recently.
func (v *verified) check(chain string, encoded []byte) (ledger.Checked, error) {
	if len(encoded) > ledger.MaxTransactionBytes {
		return ledger.CheckWith(chain, encoded, v.attested)
	}
	key := sha256.Sum256(encoded)
	if c, ok := v.get(key); ok {
		return c, nil
	}
	c, err := ledger.CheckWith(chain, encoded, v.attested)
	if err != nil {
		return c, err
	}
	v.put(key, c)
	return c, nil
}

func (v *verified) get(key ledgerHash) (ledger.Checked, bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.entries.Get(key)
}

// put adds a transaction and evicts the least recently used ones until the cache is within its
// limit.
func (v *verified) put(key ledgerHash, c ledger.Checked) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.entries.Contains(key) {
		return // A concurrent check added it.
	}
	v.entries.Add(key, c)
	v.size += cachedSize(c)
	for v.size > v.limit {
		_, oldest, _ := v.entries.RemoveOldest()
		v.size -= cachedSize(oldest)
	}
}

// drop removes committed transactions, which no later block needs.
func (v *verified) drop(txs [][]byte) {
	for _, encoded := range txs {
		key := sha256.Sum256(encoded)
		v.mu.Lock()
		if c, ok := v.entries.Peek(key); ok {
			v.entries.Remove(key)
			v.size -= cachedSize(c)
		}
		v.mu.Unlock()
	}
}

// cachedSize estimates the memory of a cache entry in bytes: three times the encoded size, which
// includes the decoded form, plus a constant for the cache's own structures.
func cachedSize(c ledger.Checked) int { return 3*len(c.Encoded()) + 512 }
