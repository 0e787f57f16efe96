package orchestrator

import (
	"crypto/sha256"
	"encoding/binary"
	"sync"

	"github.com/shardy-network/orchestrator/actors/proof"
)

// attestedLimit bounds one generation of what is remembered: some 80 bytes each, two generations.
const attestationCacheSize = 1 << 15

// attested remembers which attestations were verified, since the door sees each some seconds before the ledger does, and a
// signature is most of the work of both. It holds two generations: when the young one is full, the old one is forgotten.
type attestationCache struct {
	keys keyring

	mu         sync.Mutex
	young, old map[[32]byte]struct{}
}

// Verify answers as proof.Statement.Verify does.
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

// attestedKey names what was signed, by whom and how: each part behind its length.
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
