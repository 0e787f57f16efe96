package consensus

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hyperledger-labs/SmartBFT/smartbftprotos"
	"google.golang.org/protobuf/proto"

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
		return in.deciding.begun.Load() == n.ledger.Height() && in.deciding.current.Load() == 0
	})
	in.deciding.begin()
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

// slowFirstCommit delays only the Commit of the first block.
type slowFirstCommit struct{ slowApplication }

func (s slowFirstCommit) Commit(b *ledgerv1.Block, c *ledgerv1.Certificate) error {
	if c.Height == 1 {
		return s.slowApplication.Commit(b, c)
	}
	return s.Application.Commit(b, c)
}

// TestViewChangeTimesOutDuringCommit checks that validators can still replace their leader after a
// view change has timed out while they were committing the block in flight.
func TestViewChangeTimesOutDuringCommit(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, func(c *Config) {
		c.Heartbeat = 2 * time.Second
		c.Application = slowFirstCommit{slowApplication{c.Application, 3 * c.Heartbeat}}
	})
	var changed atomic.Bool
	net.x.Alter(func(_, _ Key, frame []byte) [][]byte {
		m := new(message)
		if frame[0] == frameConsensus && proto.Unmarshal(frame[1:], m) == nil && m.GetNewView() != nil {
			changed.Store(true)
		}
		if m.GetCommit() != nil && !changed.Load() {
			return nil
		}
		return [][]byte{frame}
	})
	nodes := net.startAll()
	for i := range 2 {
		net.submit(nodes, toyTx(i))
		net.awaitTxs(nodes, toyTxs(0, i+1))
	}
	leader := net.leader()
	net.stop(leader)
	rest := without(nodes, leader)
	net.submit(rest, toyTx(2))
	net.awaitTxs(rest, toyTxs(0, 3))
	net.checkAgreement(rest)
}

// stalledProposer makes the first Propose of a network wait until release is closed, and then fail.
type stalledProposer struct {
	Application
	stalled *atomic.Bool
	release <-chan struct{}
}

func (s stalledProposer) Propose(at Place, txs [][]byte, now time.Time) ([]byte, error) {
	if s.stalled.CompareAndSwap(false, true) {
		<-s.release
		return nil, errors.New("injected failure")
	}
	return s.Application.Propose(at, txs, now)
}

// TestInstanceStopsAfterAViewChangeWithoutItsController checks that a validator recovers if the
// others have changed the view while the library's controller did not respond.
func TestInstanceStopsAfterAViewChangeWithoutItsController(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var stalled atomic.Bool
	blocked, release := context.WithCancel(t.Context())
	defer release()
	net := newNetwork(t, 4, func(c *Config) {
		c.Heartbeat = 2 * time.Second
		c.Application = stalledProposer{c.Application, &stalled, blocked.Done()}
	})
	nodes := net.startAll()
	leader := net.leader()
	net.submit(nodes, toyTx(0))
	net.awaitTxs(without(nodes, leader), toyTxs(0, 1))
	release()
	net.awaitTxs(nodes, toyTxs(0, 1))
	net.awaitRole(leader, Validator)
}

// TestOutdatedInstanceIsReplaced checks that a change of the validator set replaces the instance,
// and that the old one can neither vote for a later block nor commit it.
func TestOutdatedInstanceIsReplaced(t *testing.T) {
	t.Parallel()
	net := newNetwork(t, 1, nil)
	nodes := net.startAll()
	n := nodes[0]
	old := n.engine.running.Load()
	net.submit(nodes, validatorsTx(testSet(2, 0)))
	net.await("a new instance", func() bool { in := n.engine.running.Load(); return in != nil && in != old })
	net.submit(nodes, toyTx(0))
	net.awaitTxs(nodes, toyTxs(0, 1))

	height := n.engine.Height()
	metadata, err := proto.Marshal(&smartbftprotos.ViewMetadata{LatestSequence: height + 1})
	if err != nil {
		t.Fatal(err)
	}
	if p := old.AssembleProposal(metadata, toyTxs(1, 1)); p.Header != nil {
		t.Error("the old instance has built a block")
	}
	next := n.engine.running.Load().AssembleProposal(metadata, toyTxs(1, 1))
	if _, err := old.VerifyProposal(next); !errors.Is(err, errOutdated) {
		t.Errorf("the old instance verified the next block: %v", err)
	}
	if old.Deliver(next, nil); n.engine.Height() != height {
		t.Error("the old instance has committed the next block")
	}
}
