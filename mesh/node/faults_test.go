package node

import (
	"crypto/ed25519"
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	"github.com/shardy-network/orchestrator/mesh/consensus"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// setPartition blocks or unblocks all connections between two groups of nodes.
func (w *world) setPartition(apart bool, left, right []*Node) {
	w.t.Helper()
	for _, a := range left {
		for _, b := range right {
			for _, pair := range [][2]*Node{{a, b}, {b, a}} {
				id, err := peer.Decode(pair[1].Mesh().PeerID())
				if err != nil {
					w.t.Fatal(err)
				}
				if !apart {
					pair[0].Mesh().Unblock(id)
				} else if err := pair[0].Mesh().Block(id, 0); err != nil {
					w.t.Fatal(err)
				}
			}
		}
	}
}

// TestPartition splits the validators in half. Neither half may commit a block, and they must
// resume when the partition heals.
func TestPartition(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 4)
	nodes := w.begin(4)
	w.submit(nodes[0], transfer(nodes[0], 2000, 1), ok, nodes...)
	w.agree(nodes...)
	height := nodes[0].Chain().Height()
	w.setPartition(true, nodes[:2], nodes[2:])
	left, right := transfer(nodes[0], 2001, 1), transfer(nodes[2], 2002, 1)
	for n, tx := range map[*Node][]byte{nodes[0]: left, nodes[2]: right} {
		if _, err := n.Submit(w.ctx(), tx); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(2 * heartbeat) // No block may be committed during this time.
	for _, n := range nodes {
		if n.Chain().Height() != height {
			t.Fatal("a block was committed without a quorum")
		}
	}
	w.setPartition(false, nodes[:2], nodes[2:])
	for _, tx := range [][]byte{left, right} {
		c, err := nodes[0].Chain().Check(tx)
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range nodes {
			if o, err := n.Chain().Await(w.ctx(), c.ID()); err != nil || o.Receipt.Code != ok {
				t.Fatal(o, err)
			}
		}
	}
	w.agree(nodes...)
}

// TestRestart closes the leader, commits blocks without it, and reopens it from its directory.
func TestRestart(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 4)
	nodes := w.begin(4)
	w.submit(nodes[0], transfer(nodes[0], 2000, 1), ok, nodes...)
	gone := 0
	for i, n := range nodes {
		if string(n.Key()) == string(nodes[0].Status().Leader) {
			gone = i
		}
	}
	w.close(gone)
	rest := append(append([]*Node(nil), nodes[:gone]...), nodes[gone+1:]...)
	for i := range 5 {
		w.submit(rest[0], transfer(rest[0], 2001+i, 1), ok, rest...)
	}
	back := w.open(gone)
	w.await("the restarted node to become a validator", func() bool { return back.Status().Role == consensus.Validator })
	all := append(rest, back)
	w.submit(back, transfer(back, 2010, 1), ok, all...)
	w.agree(all...)
}

// TestAnnounced checks that an observer learns of a block from its announcement, without waiting
// for the next heartbeat.
func TestAnnounced(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 1)
	w.tune = func(_ int, c *Config) { c.Heartbeat = time.Minute }
	n, o := w.open(0), w.open(1)
	w.await("a subscribed peer", func() bool { return n.Mesh().Status().Topics[2].Peers == 1 })
	began := time.Now()
	for i := range 3 {
		w.submit(n, transfer(n, 2000+i, 1), ok, o)
	}
	if d := time.Since(began); d >= 2*time.Minute { // Polling alone would take at least two heartbeats.
		t.Fatalf("it took %s", d)
	}
}

// waitForPeers makes a joining node wait as long as necessary for a peer.
func waitForPeers(_ int, c *Config) { c.Meet = timeout }

// pruneEarly configures frequent snapshots and aggressive pruning.
func pruneEarly(_ int, c *Config) {
	c.SnapshotBlocks, c.KeepBlocks, c.SegmentBytes = 4, 1, 100
}

func TestJoinByBlocks(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 1)
	w.tune = waitForPeers
	n := w.open(0)
	for i := range 6 {
		w.submit(n, transfer(n, 2000+i, 1), ok)
	}
	o := w.open(1)
	if s := o.Status(); s.Height != 6 || s.Low != 1 || s.Sync.Phase != Current {
		t.Fatalf("%+v", s)
	}
	w.submit(o, transfer(o, 2010, 1), ok, n)
	w.agree(n, o)
}

func TestJoinBySnapshot(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 1)
	w.tune = func(i int, c *Config) { pruneEarly(i, c); waitForPeers(i, c) }
	n := w.open(0)
	for i := range 10 {
		w.submit(n, transfer(n, 2000+i, 1), ok)
	}
	w.await("a snapshot, and no blocks before it", func() bool { s := n.Status(); return s.Snapshot >= 4 && s.Low > 1 })
	o := w.open(1)
	if s := o.Status(); s.Height != 10 || s.Low == 1 || s.Sync.Phase != Current {
		t.Fatalf("%+v", s)
	}
	w.submit(o, transfer(o, 2020, 1), ok, n)
	w.agree(n, o)
}

// TestLatePeerTriggersSnapshotSync checks that a node syncs promptly if its first peer connects
// only after Open has returned.
func TestLatePeerTriggersSnapshotSync(t *testing.T) {
	soaktest.Only(t) // The test commits more than maxEngineLag blocks one by one.
	t.Parallel()
	w := newWorld(t, 1)
	w.tune = func(i int, c *Config) {
		pruneEarly(i, c)
		c.Mesh.Bootstrap = nil
		if i == 1 {
			c.Meet, c.Heartbeat = 10*time.Millisecond, time.Minute
		}
	}
	n := w.open(0)
	for i := range maxEngineLag + 10 {
		w.submit(n, transfer(n, 2000+i, 1), ok)
	}
	began := time.Now()
	o := w.open(1)
	if o.Chain().Height() != 0 {
		t.Fatal("the node synced before it had a peer")
	}
	if err := o.Mesh().Connect(w.ctx(), n.Mesh().Bootstrap().Addresses[0]); err != nil {
		t.Fatal(err)
	}
	w.await("the joining node to catch up", func() bool { return o.Chain().Height() == n.Chain().Height() })
	if d := time.Since(began); d >= time.Minute { // After one heartbeat the engine would have asked by itself.
		t.Fatalf("it took %s", d)
	}
	if o.Status().Low == 1 {
		t.Fatal("the node did not sync from a snapshot")
	}
}

// TestLeftBehind disconnects an observer until its next block has been pruned. It must then recover
// from a snapshot by itself.
func TestLeftBehind(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 1)
	w.tune = func(i int, c *Config) {
		pruneEarly(i, c)
		c.Heartbeat = 200 * time.Millisecond
	}
	n, o := w.open(0), w.open(1)
	w.submit(n, transfer(n, 2000, 1), ok, o)
	w.setPartition(true, []*Node{n}, []*Node{o})
	for i := range 12 {
		w.submit(n, transfer(n, 2001+i, 1), ok)
	}
	w.await("the observer's next block to be pruned", func() bool { return n.Status().Low > o.Chain().Height()+1 })
	w.setPartition(false, []*Node{n}, []*Node{o})
	w.await("the observer to catch up", func() bool { return o.Chain().Height() == n.Chain().Height() })
	w.submit(o, transfer(o, 2030, 1), ok, n)
	w.agree(n, o)
}

// elect returns a transaction that adds validators, approved by voters.
func elect(t *testing.T, n *Node, voters []ed25519.PrivateKey, add ...*ledgerv1.Validator) []byte {
	t.Helper()
	b, err := proto.Marshal(&ledgerv1.ValidatorChangeBody{Version: n.Chain().Validators().Version + 1, Add: add})
	if err != nil {
		t.Fatal(err)
	}
	change := &ledgerv1.ValidatorChange{Body: b}
	for _, k := range voters {
		change.Approvals = append(change.Approvals, &ledgerv1.ValidatorSignature{
			Validator: chaintest.Public(k), Signature: ed25519.Sign(k, seal.ValidatorsText(n.Chain().ID(), b)),
		})
	}
	return transaction(n, voters[0], &ledgerv1.Action{Kind: &ledgerv1.Action_ValidatorSet{ValidatorSet: change}})
}

// TestGrowth grows the validator set from one to four by promoting three observers.
func TestGrowth(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 1)
	nodes := []*Node{w.open(0)}
	var add []*ledgerv1.Validator
	for i := 1; i < 4; i++ {
		o := w.open(i)
		nodes = append(nodes, o)
		v := &ledgerv1.Validator{Key: o.Key()}
		for _, a := range o.Mesh().Host().Addrs() {
			v.Addresses = append(v.Addresses, a.String())
		}
		add = append(add, v)
	}
	w.submit(nodes[1], transfer(nodes[1], 2000, 1), ok, nodes...)
	w.submit(nodes[1], elect(t, nodes[0], []ed25519.PrivateKey{chaintest.Key(0)}, add...), ok, nodes...)
	w.ready(nodes...)
	for i, n := range nodes {
		w.submit(n, transfer(n, 2001+i, 1), ok, nodes...)
	}
	w.agree(nodes...)
	w.close(0) // The original validator is no longer needed.
	w.submit(nodes[1], transfer(nodes[1], 2010, 1), ok, nodes[2:]...)
}

// TestEngineFailureIsReported closes the chain under a running node. The node must report the
// failure and still close cleanly.
func TestEngineFailureIsReported(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	n := w.open(0)
	if err := n.Chain().Close(); err != nil { // Every commit fails from now on.
		t.Fatal(err)
	}
	if _, err := n.Submit(w.ctx(), transfer(n, 2000, 1)); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-n.Failed():
		if !errors.Is(err, chain.ErrClosed) {
			t.Fatal(err)
		}
	case <-w.ctx().Done():
		t.Fatal("the node did not report the failure")
	}
	if s := n.Status(); s.Role != consensus.Failed || s.Failure == nil {
		t.Fatalf("%+v", s)
	}
	if _, err := n.Submit(w.ctx(), transfer(n, 2000, 2)); !errors.Is(err, ErrFailed) {
		t.Fatal(err)
	}
}

// TestLimits checks that the engine's batch limits are within the ledger's block limits.
func TestLimits(t *testing.T) {
	if consensus.MaxBatchCount > ledger.MaxBlockTransactions || consensus.MaxBatchBytes > ledger.MaxBlockBytes || consensus.MaxTxBytes > ledger.MaxTransactionBytes {
		t.Fatal("the engine can propose blocks that exceed the ledger's limits")
	}
}

func TestOpenRefuses(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	good := w.config(0)
	for name, edit := range map[string]func(*Config){
		"no key":         func(c *Config) { c.Key = nil },
		"no directory":   func(c *Config) { c.Dir = "" },
		"heartbeat":      func(c *Config) { c.Heartbeat = time.Hour },
		"patience":       func(c *Config) { c.Meet = -1 },
		"pool too small": func(c *Config) { c.Waiting = 1 },
		"no genesis":     func(c *Config) { c.Genesis = nil },
		"bad genesis":    func(c *Config) { c.Genesis = []byte("none") },
		"bad address":    func(c *Config) { c.Mesh.Listen = []string{"nowhere"} },
	} {
		c := good
		c.Dir = t.TempDir()
		edit(&c)
		if n, err := Open(t.Context(), c); err == nil {
			t.Errorf("%s: opened", name)
			_ = n.Close()
		}
	}
	other := newWorld(t, 4)
	w.open(0)
	c := good
	if _, err := Open(t.Context(), c); !errors.Is(err, chain.ErrLocked) {
		t.Errorf("a second time: %v", err)
	}
	w.close(0)
	c.Genesis = other.maker.Genesis
	if _, err := Open(t.Context(), c); !errors.Is(err, chain.ErrGenesis) {
		t.Errorf("another genesis: %v", err)
	}
}
