package verify

import (
	"encoding/hex"
	"encoding/json"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// FuzzFork checks that the ledger accepts every accusation that ConflictingVotes extracts from a
// file.
func FuzzFork(f *testing.F) {
	m := chaintest.New(f, 4, 2)
	side := func(amount uint64) forkSide {
		fresh := chaintest.New(f, 4, 2)
		b := fresh.Next(fresh.Transfer(chaintest.Key(1000), chaintest.Key(1001), amount))
		certificate, err := proto.Marshal(b.Certificate)
		if err != nil {
			f.Fatal(err)
		}
		return forkSide{Header: hex.EncodeToString(b.Block.Header), Certificate: hex.EncodeToString(certificate)}
	}
	seed, err := json.Marshal(Comparison{ChainID: chaintest.ChainID, Fork: &fork{Sides: []forkSide{side(1), side(2)}}})
	if err != nil {
		f.Fatal(err)
	}
	if pairs, err := ConflictingVotes(seed); err != nil || len(pairs) != 3 {
		f.Fatalf("ConflictingVotes returned %d pairs and error %v, want 3 pairs", len(pairs), err)
	}
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		pairs, err := ConflictingVotes(data)
		if err != nil {
			return
		}
		for _, p := range pairs {
			tx := m.Transaction(chaintest.Key(1000), EquivocationAction(&ledgerv1.Equivocation{Kind: &ledgerv1.Equivocation_Votes{Votes: p}}))
			if _, err := ledger.Check(chaintest.ChainID, tx); err != nil {
				t.Fatal(err) // the fuzzer cannot forge signatures for another chain
			}
		}
	})
}
