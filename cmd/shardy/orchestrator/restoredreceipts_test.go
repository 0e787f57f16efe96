package orchestrator

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// settle pays for a job alone, with a verdict from the branch of the log that began at restoredUs.
func (s *soloValidator) settle(t *testing.T, job string, restoredUs int64) {
	t.Helper()
	worker := chaintest.Key(1000)
	r := proof.Statement{Job: job, Token: 1, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: 1}
	sum := proof.Checksum(r.Status, r.Fuel, r.Output)
	d := &ledgerv1.Decision{
		Job: job, Module: make([]byte, 32), Input: make([]byte, 32), Checksum: sum[:],
		Basis: eventv1.VerdictBasis_VERDICT_BASIS_REFEREE, Referee: true,
		Agreeing: []*ledgerv1.Result{{
			Worker: chaintest.Public(worker), Token: r.Token, Status: r.Status, Fuel: r.Fuel, Output: r.Output[:], Attestation: r.Sign(worker),
		}},
	}
	if restoredUs != 0 {
		offer.SetRestoredUs(d, restoredUs)
	}
	tx := s.maker.Transaction(chaintest.Key(0),
		&ledgerv1.Action{Kind: &ledgerv1.Action_JobEscrow{JobEscrow: &ledgerv1.JobEscrow{Job: job, Amount: 1000}}},
		&ledgerv1.Action{Kind: &ledgerv1.Action_TaskVerified{TaskVerified: &ledgerv1.Settlement{Decision: d, Price: 7}}})
	sent, err := s.SubmitTransaction(t.Context(), &operatorv1.SubmitTransactionRequest{Transaction: tx, WaitMs: 60_000})
	if err != nil || sent.Receipt.GetCode() != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
		t.Fatal(sent, err)
	}
}

func TestPaidJobsAreKnownOnlyFromBlockAfterRestore(t *testing.T) {
	s := startSoloValidator(t)
	s.settle(t, "lost", 0)
	at := time.UnixMicro(s.node.Chain().State().TimeUs() + 1)
	l := &sharedLedger{node: s.node, storage: &stores{restored: &transparency.Restore{At: at}}}
	jobs := []string{"lost", "pending", "new", "open"}

	// The node knows of no later block, like one that has not reached its peers.
	if paid, err := l.paidBeforeRestore(t.Context(), jobs); !errors.Is(err, errChainBehind) {
		t.Fatalf("before a new block: %v, %v", paid, err)
	}
	s.settle(t, "pending", 0) // The lost deployment had sent this payment.
	s.settle(t, "new", at.UnixMicro())
	paid, err := l.paidBeforeRestore(t.Context(), jobs)
	if want := []string{"lost", "pending"}; err != nil || !slices.Equal(paid, want) {
		t.Errorf("got %v, %v; want %v", paid, err, want)
	}
}

func TestReceiptsAreHeldOnlyIfRestoredDeploymentHasLedger(t *testing.T) {
	o := &Orchestrator{cfg: Config{DataDir: t.TempDir()}}
	o.ledger = sharedLedger{cfg: &o.cfg, storage: &o.storage}
	o.storage.restored = &transparency.Restore{At: time.Now()}
	if o.needsPaidCheck() {
		t.Error("receipts are held although there is no chain")
	}
	if err := os.MkdirAll(o.ledger.meshDir("chain"), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := o.paidBeforeRestore(t.Context(), []string{"job"}); !o.needsPaidCheck() || !errors.Is(err, errNoLedgerNode) {
		t.Errorf("receipts are not held beside a chain whose node does not run: %v", err)
	}
	o.storage.restored = nil
	if o.needsPaidCheck() {
		t.Error("receipts are held although the log was never restored")
	}
}
