package orchestrator

import (
	"crypto/ed25519"
	"testing"

	"github.com/shardy-network/orchestrator/actors/verification/proof"
)

// TestKeyringPreparesBusyKeysOnly also checks that preparing a key does not change results, and
// that idle keys are evicted.
func TestKeyringPreparesBusyKeysOnly(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	worker, s := [32]byte(key[32:]), proof.Statement{Job: "job"}
	signature := s.Sign(key)
	var k keyring
	for range busyThreshold {
		if !k.Verify(s, worker[:], signature) || k.Verify(proof.Statement{Job: "other"}, worker[:], signature) {
			t.Fatalf("wrong answer after %d checks", k.checks)
		}
	}
	if k.count(worker) == nil {
		t.Error("a busy key is not prepared")
	}
	for i := range 2 * keyringRound {
		if k.count([32]byte{byte(i), byte(i >> 8)}) != nil {
			t.Fatal("a rarely used key was prepared")
		}
	}
	if k.count(worker) != nil || len(k.signers) > keyringRound {
		t.Errorf("the idle key is still prepared, or too many keys are kept (%d)", len(k.signers))
	}
}
