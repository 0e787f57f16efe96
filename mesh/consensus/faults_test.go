package consensus

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// TestLeaderFrozen checks that a leader that is temporarily unreachable does no harm when it
// returns, and catches up.
func TestLeaderFrozen(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, func(c *Config) { c.BatchCount = 100 })
	nodes := net.startAll()
	txs := toyTxs(0, 1000)
	net.submit(nodes, txs...)
	leader := net.leader()
	net.awaitHeight(leader, 2)
	net.isolate(leader, true)
	rest := without(nodes, leader)
	more := toyTxs(10000, 1000)
	net.submit(rest, more...)
	// Transactions submitted only to the isolated leader must not be lost either.
	own := toyTxs(20000, 10)
	net.submit([]*node{leader}, own...)
	net.awaitTxs(rest, append(txs, more...))

	net.isolate(leader, false)
	last := toyTxs(30000, 200)
	net.submit(rest, last...)
	net.awaitTxs(nodes, append(append(append(txs, more...), own...), last...))
	net.checkAgreement(nodes)
}

// TestFollowerMissesOneBlock checks that a node catches up when it lacks only the last block of an
// idle chain.
func TestFollowerMissesOneBlock(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, nil)
	nodes := net.startAll()
	net.submit(nodes, toyTx(0))
	net.awaitTxs(nodes, toyTxs(0, 1))
	isolated := without(nodes, net.leader())[0]
	net.isolate(isolated, true)
	rest := without(nodes, isolated)
	net.submit(rest, toyTx(1))
	net.awaitTxs(rest, toyTxs(1, 1))
	net.isolate(isolated, false)
	net.awaitTxs(nodes, toyTxs(0, 2))
	net.checkAgreement(nodes)
}

// TestAllStopped checks that the chain resumes from the data directories after all validators have
// stopped.
func TestAllStopped(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, nil)
	nodes := net.startAll()
	txs := toyTxs(0, 500)
	net.submit(nodes, txs...)
	net.awaitHeight(nodes[0], 1)
	for _, n := range nodes {
		net.stop(n)
	}
	nodes = net.startAll()
	net.submit(nodes, txs...)
	net.awaitTxs(nodes, txs)
	net.checkAgreement(nodes)
}

// TestVoteLogLost checks that a validator without its vote log only observes until a block that it
// cannot have voted for is final, and then votes again.
func TestVoteLogLost(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for name, lose := range map[string]func(t *testing.T, dir string){
		"deleted": func(t *testing.T, dir string) {
			if err := os.RemoveAll(voteLogDir(dir)); err != nil {
				t.Fatal(err)
			}
		},
		"all deleted": func(t *testing.T, dir string) {
			if err := os.RemoveAll(dir); err != nil {
				t.Fatal(err)
			}
		},
		"unreadable": damageVoteLog,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			net := newNetwork(t, 4, nil)
			nodes := net.startAll()
			txs := toyTxs(0, 300)
			net.submit(nodes, txs...)
			net.awaitTxs(nodes, txs)
			n := without(nodes, net.leader())[0]
			net.stop(n)
			lose(t, n.dir)
			rest := without(nodes, n)
			back := net.start(n.index)
			net.awaitRole(back, Observer)
			net.awaitTxs([]*node{back}, txs)
			if r := back.engine.Status().Role; r != Observer {
				t.Fatalf("role without a vote log and before a new block is %s, want observer", r)
			}
			more := toyTxs(1000, 100)
			net.submit(rest, more...)
			net.awaitRole(back, Validator)
			net.awaitTxs(append(rest, back), more)
			// With another validator stopped, a quorum needs this one's vote.
			stopped := without(rest, net.leader())[0]
			net.stop(stopped)
			three := append(without(rest, stopped), back)
			last := toyTxs(2000, 100)
			net.submit(three, last...)
			net.awaitTxs(three, last)
			net.checkAgreement(three)
		})
	}
}

func damageVoteLog(t *testing.T, dir string) {
	if err := os.WriteFile(signedFile(dir), make([]byte, 1000), 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestSoleValidatorSurvivesAnUnreadableVoteLogAfterARestore checks that a restore stops mattering once the
// validator has voted again.
func TestSoleValidatorSurvivesAnUnreadableVoteLogAfterARestore(t *testing.T) {
	t.Parallel()
	fresh := true
	net := newNetwork(t, 1, func(c *Config) { c.Restored, c.FreshLog = true, fresh })
	nodes := net.startAll()
	net.submit(nodes, toyTx(1))
	net.awaitTxs(nodes, toyTxs(1, 1))
	net.stop(nodes[0])
	damageVoteLog(t, nodes[0].dir)
	fresh = false
	net.awaitRole(net.start(0), Validator)
}

// TestFreshLogSkipsWait checks that a validator with Config.FreshLog votes immediately although its
// vote log is missing.
func TestFreshLogSkipsWait(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, func(c *Config) { c.FreshLog = true })
	nodes := net.startAll()
	net.submit(nodes, toyTx(1))
	net.awaitTxs(nodes, toyTxs(1, 1))
	net.stop(nodes[0])
	if err := os.RemoveAll(voteLogDir(nodes[0].dir)); err != nil {
		t.Fatal(err)
	}
	net.awaitRole(net.start(0), Validator)
}

// TestMembership uses transactions to grow the validator set from four to five and shrink it back
// to four, under load.
func TestMembership(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, nil)
	nodes := net.startAll()
	fifth := net.start(4)
	net.awaitRole(fifth, Observer)
	txs := toyTxs(0, 500)
	net.submit(nodes, txs...)
	net.submit(nodes, validatorsTx(testSet(2, 0, 1, 2, 3, 4)))
	net.awaitRole(fifth, Validator)
	five := append(nodes, fifth)
	more := toyTxs(1000, 1000)
	net.submit(five, more...)
	net.awaitTxs(five, append(txs, more...))
	for _, n := range five {
		if v := n.engine.Validators(); v.Version != 2 || len(v.Validators) != 5 {
			t.Fatalf("node %d: validators %v", n.index, v)
		}
	}

	leader := net.leader()
	var rest []int
	for _, n := range without(five, leader) {
		rest = append(rest, n.index)
	}
	net.submit(five, validatorsTx(testSet(3, rest...)))
	net.awaitRole(leader, Observer)
	four := without(five, leader)
	last := toyTxs(5000, 1000)
	net.submit(four, last...)
	net.awaitTxs(four, last)
	net.awaitTxs([]*node{leader}, last) // The removed validator still follows the chain.
	net.checkAgreement(five)

	// Stop one of the four. The other three are a quorum only if the removed validator no longer
	// counts.
	net.stop(four[0])
	three := four[1:]
	end := toyTxs(9000, 100)
	net.submit(three, end...)
	net.awaitTxs(three, end)
	net.checkAgreement(three)
}

// TestGrowFromOne checks that a single validator can add three more.
func TestGrowFromOne(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 1, nil)
	first := net.startAll()[0]
	txs := toyTxs(0, 100)
	net.submit([]*node{first}, txs...)
	all := []*node{first, net.start(1), net.start(2), net.start(3)}
	net.awaitTxs(all, txs)
	net.submit([]*node{first}, validatorsTx(testSet(2, 0, 1, 2, 3)))
	for _, n := range all {
		net.awaitRole(n, Validator)
	}
	more := toyTxs(1000, 500)
	net.submit(all, more...)
	net.awaitTxs(all, more)
	net.stop(first)
	last := toyTxs(5000, 100)
	net.submit(all[1:], last...)
	net.awaitTxs(all[1:], last)
	net.checkAgreement(all[1:])
}

// TestDiskFull checks that an engine that cannot store blocks reports the failure and stops voting,
// while the others continue.
func TestDiskFull(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	failures := make(chan error, 4)
	net := newNetwork(t, 4, func(c *Config) { c.OnFailure = func(err error) { failures <- err } })
	nodes := net.startAll()
	full := errors.New("no space left")
	n := without(nodes, net.leader())[0]
	n.ledger.mu.Lock()
	n.ledger.commitErr = full
	n.ledger.mu.Unlock()
	txs := toyTxs(0, 100)
	rest := without(nodes, n)
	net.submit(rest, txs...)
	net.awaitTxs(rest, txs)
	select {
	case err := <-failures:
		if !errors.Is(err, full) {
			t.Fatalf("failed with %v", err)
		}
	case <-time.After(testTimeout):
		t.Fatal("OnFailure was not called")
	}
	net.await("Submit returns ErrFailed", func() bool { return errors.Is(n.engine.Submit(t.Context(), toyTx(1)), ErrFailed) })
	if s := n.engine.Status(); s.Role != Failed || !errors.Is(s.Err, full) {
		t.Fatalf("status %+v", s)
	}
	net.checkAgreement(rest)
}

// TestPoolFull checks that Submit on a full pool waits only until its context is done, and that no
// accepted transaction is lost.
func TestPoolFull(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, func(c *Config) { c.BatchCount, c.PoolSize = 10, 20 })
	nodes := net.startAll()
	n := nodes[0]
	for _, o := range nodes[1:] {
		net.isolate(o, true)
	}
	accepted := toyTxs(0, 20)
	net.submit([]*node{n}, accepted...)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := n.engine.Submit(ctx, toyTx(99)); !errors.Is(err, ErrFull) {
		t.Fatalf("Submit to a full pool: got %v, want ErrFull", err)
	}
	if err := n.engine.Submit(ctx, toyTx(0)); err != nil {
		t.Fatalf("Submit of a pending transaction: %v", err)
	}
	for _, o := range nodes[1:] {
		net.isolate(o, false)
	}
	net.awaitTxs(nodes, accepted)
	if err := n.engine.Submit(t.Context(), toyTx(0)); err != nil {
		t.Fatalf("Submit of a committed transaction: %v", err)
	}
	net.checkAgreement(nodes)
}

// TestFaultyBlockServer checks that a joining node rejects corrupt blocks from one peer and gets
// correct ones from the others.
func TestFaultyBlockServer(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, nil)
	nodes := net.startAll()
	txs := toyTxs(0, 300)
	net.submit(nodes, txs...)
	net.awaitTxs(nodes, txs)
	corruptions := []func(b *ledgerv1.CertifiedBlock){
		func(b *ledgerv1.CertifiedBlock) { b.Block.Transactions[0] = toyTx(666) },
		func(b *ledgerv1.CertifiedBlock) { b.Block.Transactions = append(b.Block.Transactions, toyTx(666)) },
		func(b *ledgerv1.CertifiedBlock) { b.Block.Header = append(b.Block.Header, 0x18, 1) },
		func(b *ledgerv1.CertifiedBlock) { b.Certificate.Signatures = b.Certificate.Signatures[:2] },
		func(b *ledgerv1.CertifiedBlock) { b.Certificate.Metadata = append(b.Certificate.Metadata, 0x18, 1) },
		func(b *ledgerv1.CertifiedBlock) { b.Certificate.Signatures[0] = b.Certificate.Signatures[1] },
		func(b *ledgerv1.CertifiedBlock) { b.Certificate = nil },
		func(b *ledgerv1.CertifiedBlock) { b.Block = nil },
	}
	var served atomic.Int64 // A lagging validator may request blocks concurrently.
	corrupt := func(b *ledgerv1.CertifiedBlock) *ledgerv1.CertifiedBlock {
		lie := new(ledgerv1.CertifiedBlock)
		mustUnmarshal(marshal(b), lie)
		corruptions[int(served.Add(1)-1)%len(corruptions)](lie)
		return lie
	}
	nodes[0].corruptBlock.Store(&corrupt)
	for range corruptions {
		joiner := net.start(4)
		net.awaitTxs([]*node{joiner}, txs)
		net.checkAgreement(append(nodes, joiner))
		net.stop(joiner)
		if err := os.RemoveAll(joiner.dir); err != nil {
			t.Fatal(err)
		}
	}
	if n := int(served.Load()); n < len(corruptions) {
		t.Fatalf("only %d of %d corruptions were served", n, len(corruptions))
	}
}
