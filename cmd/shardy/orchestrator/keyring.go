package orchestrator

import (
	"crypto/ed25519"
	"sync"

	"github.com/shardy-network/orchestrator/actors/signatures"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
)

// The keyring counts verifications in rounds of keyringRound. It precomputes tables for a worker's
// key once that key has been used busyThreshold times in one round. A round therefore prepares at
// most 256 keys (10 MB), and a worker cannot trigger the costly precomputation without sending
// results.
const (
	keyringRound  = 8192
	busyThreshold = 32
)

// keyring verifies workers' signatures on their results, using precomputed tables for the keys of
// busy workers. The zero value is ready to use.
type keyring struct {
	mu      sync.Mutex // guards the fields below
	signers map[[ed25519.PublicKeySize]byte]signer
	checks  int // verifications in the current round; see keyringRound
}

// signer is the keyring's entry for one worker's key.
type signer struct {
	checks   int // verifications with this key in the current round; see keyringRound
	prepared *signatures.Prepared
}

// Verify returns the same result as proof.Statement.Verify.
func (k *keyring) Verify(s proof.Statement, worker, signature []byte) bool {
	if len(worker) == ed25519.PublicKeySize {
		if key := k.count([ed25519.PublicKeySize]byte(worker)); key != nil {
			return key.Verify(s.Bytes(), signature)
		}
	}
	return s.Verify(worker, signature)
}

// count records a verification for the worker. It returns the precomputed tables for the worker's
// key, or nil if there are none. At the start of each round of keyringRound verifications, it drops
// the keys that were not busy in the previous one.
func (k *keyring) count(worker [ed25519.PublicKeySize]byte) *signatures.Prepared {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.checks%keyringRound == 0 {
		busy := map[[ed25519.PublicKeySize]byte]signer{}
		for key, s := range k.signers {
			if s.checks >= busyThreshold {
				busy[key] = signer{prepared: s.prepared}
			}
		}
		k.signers, k.checks = busy, 0
	}
	s := k.signers[worker]
	k.checks++
	if s.checks++; s.checks == busyThreshold && s.prepared == nil {
		s.prepared = signatures.Prepare(worker)
	}
	k.signers[worker] = s
	return s.prepared
}
