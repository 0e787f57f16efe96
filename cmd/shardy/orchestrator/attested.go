package orchestrator

import (
	"crypto/sha256"
	"encoding/binary"
	"sync"

	"github.com/shardy-network/orchestrator/actors/proof"
)

// attestationCacheSize is the number of entries in one of the cache's two generations. An entry
// takes about 80 bytes.
const attestationCacheSize = 1 << 15

// attestationCache remembers which attestations have been verified. The gateway checks each
// attestation a few seconds before the ledger does, and signature verification is most of the work
// for both.
type attestationCache struct {
	keys keyring

	mu         sync.Mutex
	young, old map[[32]byte]struct{}
}

// Verify returns the same result as proof.Statement.Verify.
func (a *attestationCache) Verify(s proof.Statement, worker, signature []byte) bool {
	key := attestationKey(s, worker, signature)
	if a.contains(key) {
		return true
	}
	if !a.keys.Verify(s, worker, signature) {
		return false
	}
	a.add(key)
	return true
}

// attestationKey hashes the worker's key, the signature and the statement, each prefixed with its
// length.
func attestationKey(s proof.Statement, worker, signature []byte) [32]byte {
	text := s.Bytes()
	b := make([]byte, 0, 12+len(worker)+len(signature)+len(text))
	for _, part := range [][]byte{worker, signature, text} {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(part))), part...)
	}
	return sha256.Sum256(b)
}

func (a *attestationCache) contains(key [32]byte) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, young := a.young[key]
	_, old := a.old[key]
	return young || old
}

func (a *attestationCache) add(key [32]byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.young == nil || len(a.young) >= attestationCacheSize {
		a.old, a.young = a.young, make(map[[32]byte]struct{}, attestationCacheSize/8)
	}
	a.young[key] = struct{}{}
}
