package consensus

import (
	"errors"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// TestDeadlock checks that an instance is replaced only if it does not proceed after delivering a
// block. It also checks that the library still logs the messages on which this detection relies.
func TestDeadlock(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 1, longHeartbeat)
	n := net.startAll()[0]
	txs := toyTxs(0, 20)
	net.submit([]*node{n}, txs...)
	net.awaitTxs([]*node{n}, txs)
	in := n.engine.running.Load()
	net.await("the library logs that it has delivered and proceeded past every block", func() bool {
		return in.decisions.Load() == n.ledger.Height() && in.deciding.Load() == 0
	})
	in.setDeciding(true)
	net.await("a new instance", func() bool { o := n.engine.running.Load(); return o != nil && o != in })
	more := toyTxs(1000, 20)
	net.submit([]*node{n}, more...)
	net.awaitTxs([]*node{n}, more)
	if s := n.engine.Status(); s.Restarts != 1 || !errors.Is(*in.failure.Load(), errDeadlock) {
		t.Fatalf("status %+v, %v", s, *in.failure.Load())
	}
}

// longHeartbeat leaves a second between two deadlock checks, because a busy machine may pause the
// library for a while.
func longHeartbeat(c *Config) { c.Heartbeat = 8 * time.Second }

// slowApplication delays every Commit.
type slowApplication struct {
	Application
	delay time.Duration
}

func (s slowApplication) Commit(b *ledgerv1.Block, c *ledgerv1.Certificate) error {
	time.Sleep(s.delay) // Simulate a slow disk.
	return s.Application.Commit(b, c)
}

// TestSlowDisk checks that waiting for the disk is not mistaken for a deadlock.
func TestSlowDisk(t *testing.T) {
	soaktest.SkipShort(t)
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
