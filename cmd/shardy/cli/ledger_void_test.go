package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// settleAndSlash pays three workers for a job and slashes a fourth, Key(7), which returned a
// different result.
func (d *ledgerFixture) settleAndSlash(job string) {
	d.t.Helper()
	d.w.mu.Lock()
	defer d.w.mu.Unlock()
	act := func(actions ...*ledgerv1.Action) {
		d.w.grow(d.w.m.Transaction(chaintest.Key(0), actions...))
		if r := d.w.m.Receipts[len(d.w.m.Receipts)-1][0]; r.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
			d.t.Fatal(r)
		}
	}
	agreeing := decision(job, 0, chaintest.Key(4), chaintest.Key(5), chaintest.Key(6))
	act(&ledgerv1.Action{Kind: &ledgerv1.Action_JobEscrow{JobEscrow: &ledgerv1.JobEscrow{Job: job, Amount: 1_000_000}}},
		&ledgerv1.Action{Kind: &ledgerv1.Action_TaskVerified{TaskVerified: &ledgerv1.Settlement{Decision: agreeing, Price: 7}}})
	wrong := decision(job, 0, chaintest.Key(4), chaintest.Key(5), chaintest.Key(6))
	wrong.Contradicted = []*ledgerv1.Result{resultOf(job, chaintest.Key(7), 0, other)}
	act(&ledgerv1.Action{Kind: &ledgerv1.Action_ConsensusMismatch{ConsensusMismatch: &ledgerv1.Slash{Decision: wrong}}})
}

// TestVoidPenalty proves a penalty, has the validators void it, and checks that the stake is
// restored.
func TestVoidPenalty(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	d := newLedgerFixture(t)
	d.settleAndSlash("job-1")
	orchestrator, worker := core.Hex(chaintest.Public(chaintest.Key(0))), core.Hex(chaintest.Public(chaintest.Key(7)))
	proof, file := filepath.Join(d.dir, "penalty"), filepath.Join(d.dir, "void")
	penalty := orchestrator[:12] + "/" + worker[:12] + "/job-1" // Key prefixes are expanded.
	out, _ := d.want(core.ExitOK, "ledger", "proof", "--penalty", penalty, "-o", proof)
	if !strings.Contains(out, "amount:       100 (100000000 micro-units)") {
		t.Error(out)
	}
	d.want(core.ExitOK, "ledger", "proof", "--settled", orchestrator+"/job-1", "-o", proof)
	out, _ = d.want(core.ExitOK, "ledger", "proof", "--check", proof, "--genesis", d.genesis)
	if !strings.Contains(out, "settled at:   1") {
		t.Error(out)
	}
	out, _ = d.want(core.ExitOK, "ledger", "txs", "--job", "job-1")
	if !strings.Contains(out, "slash 1 for job-1") || !strings.Contains(out, "1 lock, 1 pay") {
		t.Error(out)
	}

	d.want(core.ExitOK, "ledger", "void", "propose", "--orchestrator", orchestrator, "--worker", worker, "--job", "job-1", "-o", file)
	for n := range 3 {
		_, errOut := d.want(core.ExitOK, "ledger", "void", "approve", file, "--key", d.key(n), "--yes")
		if want := "void the penalty of " + worker + " for job job-1 of " + orchestrator; !strings.Contains(errOut, want) {
			t.Errorf("the approval prompt %s does not contain %q", errOut, want)
		}
	}
	d.want(core.ExitOK, "ledger", "void", "submit", file, "--key", d.key(1000))
	out, _ = d.want(core.ExitOK, "ledger", "proof", "--penalty", penalty, "-o", proof, "--genesis", d.genesis)
	if !strings.Contains(out, "no such entry") {
		t.Error(out)
	}
	out, _ = d.want(core.ExitOK, "ledger", "balance", worker, "--genesis", d.genesis)
	if !strings.Contains(out, "stake:       10000 ") || !strings.Contains(out, "0 contradicted") {
		t.Error(out)
	}
	out, _ = d.want(core.ExitOK, "ledger", "verify", "--genesis", d.genesis, "--json")
	// 3 transactions, 3 certificates of 3 signatures, 3 + 4 attestations, 3 approvals.
	if !strings.Contains(out, `"signatures":22`) {
		t.Error(out)
	}
}
