package orchestrator

import (
	"crypto/ed25519"
	"testing"

	"github.com/shardy-network/orchestrator/actors/verification/proof"
)

// TestAttestationCacheDistinguishesAttestations checks that a cached attestation does not make a
// different one pass.
func TestAttestationCacheDistinguishesAttestations(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	worker := []byte(key.Public().(ed25519.PublicKey))
	s := proof.Statement{Job: "job", Slot: 1, Token: 2, Fuel: 3}
	signature := s.Sign(key)
	a := newAttestationCache()
	for range 2 {
		if !a.Verify(s, worker, signature) {
			t.Fatal("a valid attestation was rejected")
		}
	}
	other := s
	other.Fuel++
	forged := append([]byte(nil), signature...)
	forged[0] ^= 1
	for name, bad := range map[string]bool{
		"another result":    a.Verify(other, worker, signature),
		"another signature": a.Verify(s, worker, forged),
		"no signature":      a.Verify(s, worker, nil),
		"another worker":    a.Verify(s, make([]byte, ed25519.PublicKeySize), signature),
		"no worker":         a.Verify(s, nil, signature),
	} {
		if bad {
			t.Errorf("verification succeeded with %s", name)
		}
	}
}

// TestAttestationCacheIsBounded checks that the oldest entries are evicted.
func TestAttestationCacheIsBounded(t *testing.T) {
	a := newAttestationCache()
	for i := range 3 * attestationCacheSize {
		a.verified.Add([32]byte{byte(i), byte(i >> 8), byte(i >> 16), 1}, struct{}{})
	}
	if n := a.verified.Len(); n > attestationCacheSize {
		t.Errorf("the cache holds %d entries", n)
	}
	if a.verified.Contains([32]byte{0, 0, 0, 1}) {
		t.Error("the oldest entry was not evicted")
	}
	if !a.verified.Contains([32]byte{0xff, 0x7f, 0x01, 1}) {
		t.Error("the newest entry was evicted")
	}
}
