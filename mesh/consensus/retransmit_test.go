package consensus

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// TestProposalRestored stops all validators when only the leader has a proposal in its vote log.
// After the restart, the leader must propose it again, so that the block is committed without a
// view change.
func TestProposalRestored(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	// Make a view change by timeout unlikely.
	net := newNetwork(t, 4, func(c *Config) { c.Heartbeat = 20 * time.Second })
	nodes := net.startAll()
	net.submit(nodes, toyTx(0))
	net.awaitTxs(nodes, toyTxs(0, 1))
	leader := net.leader()
	proposed := make(chan struct{}, 64)
	net.alterMessagesFrom(leader.key, func(_ Key, m *message) []*message {
		if m.GetPrePrepare() != nil { // A proposal is logged before it is sent.
			proposed <- struct{}{}
			return nil
		}
		return unchanged(m)
	})
	view := leader.certificate(t).View
	net.submit(nodes, toyTx(1))
	<-proposed
	for _, n := range nodes {
		net.stop(n)
	}
	net.x.Alter(nil)
	nodes = net.startAll()
	net.awaitTxs(nodes, toyTxs(1, 1))
	for _, n := range nodes {
		if c := n.certificate(t); c.View != view {
			t.Errorf("block %d was committed in view %d, but the previous one in view %d", c.Height, c.View, view)
		}
	}
	net.checkAgreement(nodes)
}

// certificate returns the certificate of the node's last block.
func (n *node) certificate(t *testing.T) *ledgerv1.Certificate {
	t.Helper()
	b, err := n.ledger.Block(n.ledger.Height())
	if err != nil {
		t.Fatal(err)
	}
	return b.Certificate
}

// TestLossyLinks drops a fifth of all frames. The chain must advance without a view change.
func TestLossyLinks(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, func(c *Config) { c.Heartbeat = 10 * time.Second })
	nodes := net.startAll()
	net.submit(nodes, toyTx(0))
	net.awaitTxs(nodes, toyTxs(0, 1))
	view := nodes[0].certificate(t).View
	rng := rand.New(rand.NewPCG(1, 2))
	var mu sync.Mutex
	net.x.Alter(func(_, _ Key, frame []byte) [][]byte {
		mu.Lock()
		defer mu.Unlock()
		if rng.IntN(5) == 0 {
			return nil
		}
		return [][]byte{frame}
	})
	for i := range 5 {
		txs := toyTxs(10*i+10, 10)
		net.submit(nodes, txs...)
		net.awaitTxs(nodes, txs)
	}
	if c := nodes[0].certificate(t); c.View != view {
		t.Errorf("block %d was committed in view %d, but the first one in view %d", c.Height, c.View, view)
	}
	net.checkAgreement(nodes)
}
