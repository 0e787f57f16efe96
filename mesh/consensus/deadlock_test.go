package consensus

import (
	"errors"
	"testing"
	"time"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// TestDeadlock: an instance that does not go on from a block is replaced, one that does is not. That the library still says
// when it does is held as well.
func TestDeadlock(t *testing.T) {
	t.Parallel()
	net := newNetwork(t, 1, longHeartbeat)
	n := net.startAll()[0]
	txs := toyTxs(0, 20)
	net.submit([]*node{n}, txs...)
	net.awaitTxs([]*node{n}, txs)
	in := n.engine.running.Load()
	net.await("a library that says of every block that it has handed it over and goes on", func() bool {
		return in.decisions.Load() == n.ledger.Height() && in.deciding.Load() == 0
	})
	in.setDeciding(true)
	net.await("another instance", func() bool { o := n.engine.running.Load(); return o != nil && o != in })
	more := toyTxs(1000, 20)
	net.submit([]*node{n}, more...)
	net.awaitTxs([]*node{n}, more)
	if s := n.engine.Status(); s.Restarts != 1 || !errors.Is(*in.failure.Load(), errDeadlock) {
		t.Fatalf("status %+v, %v", s, *in.failure.Load())
	}
}

// unhurried leaves the library a second between two looks at whether it goes on: a busy machine may stop it for a while.
func longHeartbeat(c *Config) { c.Heartbeat = 8 * time.Second }

// slow is an application whose disk takes its time.
type slowApplication struct {
	Application
	delay time.Duration
}

func (s slowApplication) Commit(b *ledgerv1.Block, c *ledgerv1.Certificate) error {
	time.Sleep(s.delay) // the fault
	return s.Application.Commit(b, c)
}

// TestSlowDisk: a library that waits for the disk is not taken for one that does not go on.
func TestSlowDisk(t *testing.T) {
	t.Parallel()
	net := newNetwork(t, 1, func(c *Config) {
		longHeartbeat(c)
		c.Application = slowApplication{c.Application, 3 * c.feedEvery()}
	})
	n := net.startAll()[0]
	for i := range 3 {
		net.submit([]*node{n}, toyTx(i))
		net.awaitTxs([]*node{n}, toyTxs(0, i+1))
	}
	if s := n.engine.Status(); s.Restarts != 0 {
		t.Fatalf("status %+v", s)
	}
}
