package node

import (
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func TestLedgerWithoutAQuorumIsReportedAsStalled(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 4)
	w.tune = func(_ int, c *Config) { c.Heartbeat = 300 * time.Millisecond }
	nodes := w.begin(4)
	a, b := nodes[0], nodes[1]
	w.close(2)
	w.close(3)
	if s := a.Status(); s.Stalled || s.PendingAge != 0 {
		t.Fatalf("an idle ledger has the status %+v", s)
	}
	id, err := a.Submit(w.ctx(), transfer(a, 1001, 1))
	if err != nil {
		t.Fatal(err)
	}
	w.await("both validators to report the stall", func() bool { return a.Status().Stalled && b.Status().Stalled })

	w.open(2)
	w.open(3)
	if _, err := a.Chain().Await(w.ctx(), id); err != nil {
		t.Fatal(err)
	}
	w.await("the end of the stall", func() bool { return a.Status().PendingAge == 0 && !b.Status().Stalled })
}

// A client must not be able to make an operator's workers stop with a transaction that no validator accepts.
func TestTransactionThatCannotPayItsFeeIsNoStall(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	n := newWorld(t, 1).open(0)
	unfunded, err := n.Chain().Check(transaction(n, chaintest.Key(5000), &ledgerv1.Action{Kind: &ledgerv1.Action_Transfer{
		Transfer: &ledgerv1.Transfer{To: n.Key(), Amount: 1},
	}}))
	if err != nil {
		t.Fatal(err)
	}
	pool := newLocalPool(100, "")
	if _, err := pool.add(unfunded, 1); err != nil || pool.oldest().IsZero() {
		t.Fatalf("a new transaction has no age: %v", err)
	}
	pool.sweep(n.Chain().State(), nil)
	if pool.size() != 1 || !pool.oldest().IsZero() {
		t.Fatalf("the pool has %d transactions, the oldest since %v; want one that does not count", pool.size(), pool.oldest())
	}
}
