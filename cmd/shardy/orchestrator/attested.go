package orchestrator

import (
	"crypto/sha256"
	"encoding/binary"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/actors/verification/proof"
)

// attestationCacheSize is the number of attestations that the cache holds, in about 5 MB.
const attestationCacheSize = 1 << 15

// attestationCache remembers which attestations (workers' signatures on their results) have been
// verified. The gateway checks each attestation a few seconds before the ledger does, and signature
// verification is most of the work for both.
type attestationCache struct {
	keys     keyring
	verified *lru.Cache[[32]byte, struct{}] // by attestationKey
}

func newAttestationCache() *attestationCache {
	verified, _ := lru.New[[32]byte, struct{}](attestationCacheSize) // fails only for a size below 1
	return &attestationCache{verified: verified}
}

// Verify returns the same result as proof.Statement.Verify.
func (a *attestationCache) Verify(s proof.Statement, worker, signature []byte) bool {
	key := attestationKey(s, worker, signature)
	if a.verified.Contains(key) {
		return true
	}
	if !a.keys.Verify(s, worker, signature) {
		return false
	}
	a.verified.Add(key, struct{}{})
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
