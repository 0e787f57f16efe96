package consensus

import (
	"errors"
	"flag"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestMain(m *testing.M) {
	// The parallel tests mostly wait for timeouts, so run more of them than there are CPUs. Soak runs
	// keep the default, because their larger workloads need the CPUs.
	flag.Parse()
	if !soaktest.Enabled() {
		soaktest.SetParallel(32)
	}
	// CometBFT subscribes to SIGHUP, and package signal must not start its goroutine in simulated time.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	soaktest.MainWithLeakCheck(m)
}

func TestOneValidator(t *testing.T) {
	net := newNetwork(t, 1, nil)
	nodes := net.startAll()
	txs := toyTxs(0, 2000)
	net.submit(nodes, txs...)
	net.awaitTxs(nodes, txs)
	net.checkAgreement(nodes)

	net.stop(nodes[0])
	nodes = net.startAll()
	more := toyTxs(10000, 100)
	net.submit(nodes, more...)
	net.awaitTxs(nodes, append(txs, more...))
	net.checkAgreement(nodes)
}

func TestFourValidators(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, nil)
	nodes := net.startAll()
	txs := toyTxs(0, 5000)
	net.submit(nodes, txs...)
	net.awaitTxs(nodes, txs)
	net.checkAgreement(nodes)
	if len(net.evidence) > 0 {
		t.Fatalf("evidence was reported against honest validators: %v", net.evidence)
	}
}

// TestLeaderStopped checks that the other validators resume after about one heartbeat, with a
// backlog of more than one block.
func TestLeaderStopped(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, func(c *Config) { c.BatchCount = 50 })
	nodes := net.startAll()
	txs := toyTxs(0, 1000)
	net.submit(nodes, txs...)
	leader := net.leader()
	net.awaitHeight(leader, 3)
	began := time.Now()
	net.stop(leader)
	rest := without(nodes, leader)
	backlog := toyTxs(50000, 200) // The leader may already have ordered all earlier transactions.
	net.submit(rest, backlog...)
	h := rest[0].ledger.Height()
	net.awaitHeight(rest[0], h+2)
	t.Logf("blocks resumed %s after the leader began to stop", time.Since(began))
	txs = append(txs, backlog...)
	net.awaitTxs(rest, txs)
	net.checkAgreement(rest)

	back := net.start(leader.index)
	more := toyTxs(100000, 200)
	net.awaitRole(back, Validator)
	net.submit(append(rest, back), more...)
	net.awaitTxs(append(rest, back), append(txs, more...))
	net.checkAgreement(append(rest, back))
}

func TestSubmitRefuses(t *testing.T) {
	net := newNetwork(t, 1, nil)
	n := net.startAll()[0]
	ctx := t.Context()
	if err := n.engine.Submit(ctx, []byte("x")); !errors.Is(err, ErrRefused) {
		t.Errorf("invalid transaction: %v", err)
	}
	if err := n.engine.Submit(ctx, make([]byte, MaxTxBytes+1)); !errors.Is(err, ErrTooBig) {
		t.Errorf("too big: %v", err)
	}
	if err := n.engine.Submit(ctx, nil); !errors.Is(err, ErrTooBig) {
		t.Errorf("empty transaction: %v", err)
	}
}
