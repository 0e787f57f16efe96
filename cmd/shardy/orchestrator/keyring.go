package orchestrator

import (
	"crypto/ed25519"
	"sync"

	"github.com/shardy-network/orchestrator/actors/proof"
	"github.com/shardy-network/orchestrator/actors/signatures"
)

// A key is prepared when it has signed busyFrom results of a round. So a round has 256 such keys at most, 10 MB, and nobody
// makes the orchestrator prepare one for nothing.
const (
	keyringRound  = 8192
	busyThreshold = 32
)

// keyring checks the attestations of busy workers with prepared keys. The zero value is ready.
type keyring struct {
	mu      sync.Mutex // guards what follows
	signers map[[ed25519.PublicKeySize]byte]signer
	checks  int // of this round
}

type signer struct {
	checks   int // of this round
	prepared *signatures.Prepared
}

// Verify answers as proof.Statement.Verify does.
func (k *keyring) Verify(s proof.Statement, worker, signature []byte) bool {
	if len(worker) == ed25519.PublicKeySize {
		if key := k.count([ed25519.PublicKeySize]byte(worker)); key != nil {
			return key.Verify(s.Bytes(), signature)
		}
	}
	return s.Verify(worker, signature)
}

// count notes a check, and returns the worker's key if it is prepared.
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
