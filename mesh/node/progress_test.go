package node

import (
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh"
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
	if _, err := pool.add(unfunded, 1); err != nil {
		t.Fatal(err)
	}
	if since, _ := pool.oldest(); since.IsZero() {
		t.Fatal("a new transaction has no age")
	}
	pool.sweep(n.Chain().State(), nil)
	if since, _ := pool.oldest(); pool.size() != 1 || !since.IsZero() {
		t.Fatalf("the pool has %d transactions, the oldest since %v; want one that does not count", pool.size(), since)
	}
}

func TestWhichWaitsAreStalls(t *testing.T) {
	start := time.Now()
	for name, c := range map[string]struct {
		validator, engineBusy, local, gossiped, grows bool
		after                                         time.Duration
		stalled                                       bool
	}{
		"a validator's transaction":       {validator: true, local: true, gossiped: true, after: time.Minute, stalled: true},
		"blocks are made without it":      {validator: true, local: true, grows: true, after: time.Minute},
		"another node's transaction":      {validator: true, engineBusy: true, after: time.Minute, stalled: true},
		"a follower without peers":        {local: true, after: time.Minute, stalled: true},
		"a follower's gossip may be lost": {local: true, gossiped: true, after: mesh.RepeatAfter},
		"a follower's repeat is in vain":  {local: true, gossiped: true, after: mesh.RepeatAfter + time.Minute, stalled: true},
	} {
		pool := newLocalPool(100, "")
		if c.local {
			pool.byID[ledger.Hash{}] = &poolEntry{ready: start}
		}
		if c.gossiped {
			pool.markGossiped(ledger.Hash{}, start)
			pool.markGossiped(ledger.Hash{}, start.Add(mesh.RepeatAfter))
		}
		var p progress
		p.update(start, 1, pool, c.engineBusy, !c.validator)
		if c.grows {
			p.update(start.Add(c.after/2), 2, pool, c.engineBusy, !c.validator)
		}
		if got := p.overdue(start.Add(c.after), time.Minute); got != c.stalled {
			t.Errorf("%s: stalled is %t", name, got)
		}
	}
}

func TestFollowerThatHasLostItsValidatorsReportsTheStallWithoutARepeat(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 1)
	w.tune = func(_ int, c *Config) { c.Heartbeat = 100 * time.Millisecond }
	validator, follower := w.open(0), w.open(1)
	w.open(2) // It receives the gossip.
	w.await("the follower to reach the validator", follower.reachesQuorum)
	tx := transfer(validator, 1001, 1)
	w.close(0)
	w.await("gossip", func() bool { return !follower.reachesQuorum() && follower.Mesh().HasTransactionPeers() })
	_, err := follower.Submit(w.ctx(), tx)
	w.must(err)
	w.await("the stall", func() bool { return follower.Status().Stalled })
}
