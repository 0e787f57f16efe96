package pay

import (
	"bytes"
	"crypto/ed25519"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/ledger/trie"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// FuzzProofs changes one byte of valid proofs. They must then be refused, or prove the same values.
func FuzzProofs(f *testing.F) {
	encode := func(m proto.Message) []byte {
		encoded, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		return encoded
	}
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	q := Query{Operator: key.Public().(ed25519.PublicKey), Worker: make([]byte, 32), Jobs: []string{"paid", "unpaid"}}
	genesis := &ledgerv1.Genesis{ChainId: "lab", Validators: []*ledgerv1.Validator{{Key: q.Operator}}}
	keys := q.Keys()
	state := trie.Trie{}.Update([]trie.Change{
		{Key: keys[0], Value: encode(&ledgerv1.Account{Balance: 90})},
		{Key: keys[1], Value: encode(&ledgerv1.Account{Balance: 3, Earned: 5})},
		{Key: keys[2], Value: encode(&ledgerv1.Settled{Height: 6})},
	})
	root := state.Root()
	header := encode(&ledgerv1.Header{
		ChainId: "lab", Height: 7, ValidatorsVersion: 1,
		State: root[:], Parent: root[:], Transactions: root[:], Results: root[:],
	})
	hash := seal.HeaderHash(header)
	certificate := &ledgerv1.Certificate{Height: 7, Block: hash[:]}
	signature := seal.SignVote("lab", seal.VoteOf(certificate, 1), key)
	certificate.Signatures = []*ledgerv1.ValidatorSignature{{Validator: q.Operator, Signature: signature}}
	parts := [][]byte{header, encode(certificate)}
	for _, key := range keys {
		parts = append(parts, encode(state.Prove(key)))
	}
	f.Add(uint(0), uint(0), byte(0))
	for part := range uint(len(parts)) {
		for at := range uint(40) {
			f.Add(part, at, byte(1))
		}
	}
	want := Ledger{Chain: "lab", Height: 7, Funds: 90, Balance: 3, Earned: 5, JobSettled: true}
	f.Fuzz(func(t *testing.T, part, at uint, flip byte) {
		parts := slices.Clone(parts)
		part %= uint(len(parts))
		parts[part] = bytes.Clone(parts[part])
		parts[part][at%uint(len(parts[part]))] ^= flip
		got, err := newVerifier(genesis).verify(q, &Proofs{Header: parts[0], Certificate: parts[1], Entries: parts[2:]})
		if flip != 0 && (err != nil || got == Ledger{Chain: "lab"}) { // A height of 0 selects the genesis.
			return
		}
		if got != want {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
	})
}
