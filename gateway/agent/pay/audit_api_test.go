package pay

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"sync/atomic"
	"testing"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// TestAuditReadsTheOperatorAPI runs an audit with a genesis and without a token against the real API.
func TestAuditReadsTheOperatorAPI(t *testing.T) {
	encode := (&scene{T: t}).encode
	page := encode(&ledgerv1.VerdictPage{Verdicts: []*ledgerv1.Verdict{{Job: "cheated", Price: 7}}})
	hash := sha256.Sum256(page)
	root := seal.Root([][]byte{hash[:]})
	served := map[[32]byte][]byte{hash: page, root: hash[:]}
	var withhold atomic.Bool
	chain := operatortest.NewLedger(t, 8)
	world := operatortest.StartWith(t, operator.Config{}, func(d *operator.Deps) {
		d.Ledger = chain
		d.Verdicts = func(name [32]byte) ([]byte, error) {
			if withhold.Load() {
				return nil, os.ErrNotExist
			}
			return served[name], nil
		}
	})
	var genesis []byte
	chain.Make(func(m *chaintest.Maker) {
		genesis = m.Genesis
		change := &ledgerv1.RulesChange{Body: encode(&ledgerv1.RulesChangeBody{Version: uint32(ledger.RulesPerWorker)})}
		for _, key := range m.Validators {
			signature := ed25519.Sign(key, seal.RulesText(chaintest.ChainID, change.Body))
			change.Approvals = append(change.Approvals, &ledgerv1.ValidatorSignature{Validator: chaintest.Public(key), Signature: signature})
		}
		m.Next(m.Transaction(chaintest.Key(0), &ledgerv1.Action{Kind: &ledgerv1.Action_RulesChange{RulesChange: change}}))
		part := &ledgerv1.RangeSettlement{Sequence: 1, Root: root[:], Pages: 1, Last: true}
		m.Next(m.Transaction(chaintest.Key(0), &ledgerv1.Action{Kind: &ledgerv1.Action_RangeSettlement{RangeSettlement: part}}))
	})
	parsed, err := offer.ParseGenesis(genesis)
	if err != nil {
		t.Fatal(err)
	}
	var kept map[[32]byte][]byte
	link := Link{
		HTTP: http.DefaultClient, Server: func() string { return world.URL }, Log: slog.New(slog.DiscardHandler),
		KeepVerdicts: func(_ []byte, files map[[32]byte][]byte) error {
			kept = files
			return nil
		},
	}
	a := audit{
		link: link, verifier: newVerifier(parsed), jobs: []uint64{hashJob("cheated")},
		operator: chaintest.Public(chaintest.Key(0)), worker: chaintest.Public(chaintest.Key(1000)),
	}
	if err := a.run(t.Context()); err != nil || len(kept) != 2 {
		t.Fatalf("%d files are kept, want the page and its list: %v", len(kept), err)
	}
	withhold.Store(true)
	if _, err := a.fetchVerdicts(t.Context(), root[:]); !errors.Is(err, errWithheld) {
		t.Errorf("withheld verdicts: %v", err)
	}
}
