package orchestrator

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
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
	l := &sharedLedger{cfg: &Config{}, node: s.node, storage: &stores{restored: &transparency.Restore{At: at}}}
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
	check := newPaidCheck(o)
	if _, err := check.find(t.Context(), []string{"job"}); !o.needsPaidCheck() || !errors.Is(err, errNoLedgerNode) {
		t.Errorf("receipts are not held beside a chain whose node does not run: %v", err)
	}
	o.storage.restored.At = time.Now().Add(-restoreHoldPeriod)
	if _, err := check.find(t.Context(), []string{"job"}); o.needsPaidCheck() || err != nil {
		t.Errorf("receipts are held long after the restore: %v", err)
	}
	o.storage.restored.At = time.Now()
	if err := os.Remove(o.ledger.meshDir("chain")); err != nil {
		t.Fatal(err)
	}
	if _, err := check.find(t.Context(), []string{"job"}); err != nil {
		t.Errorf("receipts are held although the chain was removed: %v", err)
	}
	o.storage.restored = nil
	if o.needsPaidCheck() {
		t.Error("receipts are held although the log was never restored")
	}
}

func TestPaidJobIsWithheldAfterHoldPeriod(t *testing.T) {
	s := startSoloValidator(t)
	s.settle(t, "lost", 0)
	o := &Orchestrator{}
	o.ledger = sharedLedger{cfg: &o.cfg, storage: &o.storage, node: s.node}
	o.storage.restored = &transparency.Restore{At: time.Now().Add(-restoreHoldPeriod)}
	paid, err := newPaidCheck(o).find(t.Context(), []string{"lost", "new"})
	if !o.needsPaidCheck() || err != nil || !slices.Equal(paid, []string{"lost"}) {
		t.Errorf("got %v, %v; want only the paid job", paid, err)
	}
}

func TestObserverOfIdleLedgerWithholdsNothing(t *testing.T) {
	s := startSoloValidator(t)
	o := &Orchestrator{cfg: Config{Mesh: &MeshConfig{Observe: true}}}
	o.ledger = sharedLedger{cfg: &o.cfg, storage: &o.storage, node: s.node}
	o.storage.restored = &transparency.Restore{At: time.Now().Add(time.Hour)} // No block is this recent.
	if o.needsPaidCheck() {
		t.Error("the observer holds its receipts")
	}
	if paid, err := o.ledger.paidBeforeRestore(t.Context(), []string{"job"}); err != nil || len(paid) > 0 {
		t.Errorf("the observer answers other members with %v, %v", paid, err)
	}
}

func TestLedgerMemberOfEarlierReleaseIsNotAsked(t *testing.T) {
	errSilent := errors.New("no answer")
	send := func(context.Context, string, []string) ([]string, error) { return nil, errSilent }
	for rules, want := range map[uint32]error{0: nil, 7: nil, actors.Rules: errSilent} {
		_, err := askLedgerPeer(t.Context(), &eventv1.MemberJoined{Ledger: true, Rules: rules}, []string{"job"}, send)
		if !errors.Is(err, want) {
			t.Errorf("rules version %d: got %v, want %v", rules, err, want)
		}
	}
}
