package consensus

import (
	"crypto/sha256"
	"testing"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/events/soaktest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// TestEquivocationDetectedFromCertificate checks that a vote sent to this validator is compared
// with the same signer's vote in the certificate.
func TestEquivocationDetectedFromCertificate(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var got []*ledgerv1.VotePair
	w := newEquivocationDetector(toyChain, func(p *ledgerv1.VotePair) { got = append(got, p) })
	vote := func(height uint64, block string, key int) *ledgerv1.Vote {
		b, md := sha256.Sum256([]byte(block)), sha256.Sum256([]byte("md"))
		v := &ledgerv1.Vote{Height: height, View: 1, Block: b[:], Metadata: md[:], ValidatorsVersion: 1}
		v.Signature = seal.SignVote(toyChain, v, testKey(key))
		return v
	}
	certificate := func(height uint64, block string) *ledgerv1.Certificate {
		b := sha256.Sum256([]byte(block))
		c := &ledgerv1.Certificate{Height: height, Block: b[:], View: 1, Metadata: []byte("md")}
		for i := range 3 {
			k := testID(i)
			c.Signatures = append(c.Signatures, &ledgerv1.ValidatorSignature{Validator: k[:], Signature: vote(height, block, i).Signature})
		}
		return c
	}
	w.observe(testID(1), vote(5, "other", 1), 5)
	w.observe(testID(2), vote(5, "block", 2), 5)
	w.observeCertificate(certificate(5, "block"), 1, 5)
	if len(got) != 1 || Key(got[0].Validator) != testID(1) {
		t.Fatalf("evidence %v", got)
	}
	for h := uint64(6); h < soaktest.Size[uint64](800, 800, 2000); h++ {
		w.observe(testID(1), vote(h, "block", 1), h)
		w.observe(testID(1), vote(h+5000, "far", 1), h)
	}
	if len(got) != 1 || len(w.votes) > 3*rememberedHeights || len(w.reported) > 1 {
		t.Fatalf("%d reports, %d votes, %d done", len(got), len(w.votes), len(w.reported))
	}
}
