package ledgercmd

import (
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	"github.com/shardy-network/orchestrator/mesh/verify"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// FuzzProofFile checks that no proof file can prove a false balance for the test account.
func FuzzProofFile(f *testing.F) {
	m := chaintest.New(f, 4, 2)
	root, err := verify.ParseGenesis(m.Genesis)
	if err != nil {
		f.Fatal(err)
	}
	m.Grow(1, 2)
	last := m.Blocks[0]
	certificate, err := proto.Marshal(last.Certificate)
	if err != nil {
		f.Fatal(err)
	}
	key := chaintest.Public(chaintest.Key(1000))
	place, _, err := verify.StateKey(verify.AccountRequest(key))
	if err != nil {
		f.Fatal(err)
	}
	truth, _ := m.State.Account(key)
	before, _ := root.State.Account(key)
	seed, err := proto.Marshal(&operatorv1.ProofFile{
		Genesis: root.Hash[:], Place: verify.AccountRequest(key),
		State: &operatorv1.GetProofResponse{Header: last.Block.Header, Certificate: certificate, Proof: m.State.Prove(place)},
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		file := new(operatorv1.ProofFile)
		if proto.Unmarshal(data, file) != nil {
			return
		}
		h, err := verify.CheckProof(root, file)
		if err != nil {
			return
		}
		describeEntry(file.Place)
		valueFields(h.Value)
		if string(file.Place.GetAccount()) != string(key) {
			return
		}
		a, _ := h.Value.(*ledgerv1.Account)
		if want := map[uint64]*ledgerv1.Account{0: before, 1: truth}[h.Verification.Height]; a.GetBalance() != want.GetBalance() {
			t.Fatalf("a false balance of %d was proven after block %d", a.GetBalance(), h.Verification.Height)
		}
	})
}

// FuzzPetition checks that any petition that parses can be described, and still parses after
// another approval.
func FuzzPetition(f *testing.F) {
	p := &operatorv1.Petition{ChainId: "test-1", What: &operatorv1.Petition_Void{Void: &ledgerv1.SlashVoid{}}}
	approve(p, chaintest.Key(1))
	for _, p := range []*operatorv1.Petition{p, {ChainId: "x", What: &operatorv1.Petition_Validators{}}} {
		seed, err := proto.Marshal(p)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		p, err := parsePetition(data)
		if err != nil {
			return
		}
		_, before := signedText(p)
		if got := len(petitionLines(p)); got < 1+len(before) {
			t.Fatalf("%d lines for %d approvals", got, len(before))
		}
		approve(p, chaintest.Key(2))
		again, err := proto.Marshal(p)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := parsePetition(again); err != nil {
			t.Fatal(err)
		}
	})
}

// FuzzGenesisFile checks that any genesis that parses has the same hash when it is read back from a
// file.
func FuzzGenesisFile(f *testing.F) {
	f.Add(chaintest.New(f, 1, 1).Genesis)
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, data []byte) {
		root, err := verify.ParseGenesis(data)
		if err != nil {
			return
		}
		name := filepath.Join(dir, "genesis")
		if err := os.WriteFile(name, root.Encoded, 0o600); err != nil {
			t.Fatal(err)
		}
		again, err := readGenesisFile((&core.App{}), name)
		if err != nil || again.Hash != root.Hash {
			t.Fatalf("cannot read back genesis %x: %v", root.Hash, err)
		}
	})
}
