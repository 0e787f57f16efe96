package node

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	"github.com/shardy-network/orchestrator/mesh/consensus"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// timeout is generous, to allow for a busy machine.
const timeout = 2 * time.Minute

const heartbeat = time.Second

// TestMain runs up to eight tests at once unless -parallel is given, because the tests mostly wait
// for heartbeats rather than use the CPU.
func TestMain(m *testing.M) {
	soaktest.SetParallel(8)
	soaktest.MainWithLeakCheck(m)
}

// world is a test network of nodes for one chain. Validator i has the key chaintest.Key(i).
type world struct {
	t     *testing.T
	maker *chaintest.Maker
	tune  func(i int, c *Config)

	mu    sync.Mutex
	dirs  map[int]string
	nodes map[int]*Node
}

func newWorld(t *testing.T, validators int) *world {
	t.Helper()
	return &world{
		t: t, maker: chaintest.New(t, validators, 10), tune: func(int, *Config) {}, dirs: map[int]string{}, nodes: map[int]*Node{},
	}
}

func testLog() *slog.Logger {
	if os.Getenv("NODE_TEST_LOG") != "" {
		return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	return slog.New(slog.NewTextHandler(io.Discard, nil))
}

func (w *world) config(i int) Config {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.dirs[i] == "" {
		w.dirs[i] = w.t.TempDir()
	}
	c := Config{
		Key: chaintest.Key(i), Genesis: w.maker.Genesis, Dir: filepath.Join(w.dirs[i], "mesh"), VotedFile: filepath.Join(w.dirs[i], "voted.json"),
		Heartbeat: heartbeat, Meet: 2 * time.Second,
		Logger: testLog().With("node", i),
		Mesh: mesh.Config{
			Node: fmt.Sprintf("node-%d", i), NoDHT: true, RedialEvery: 100 * time.Millisecond, RedialCap: 500 * time.Millisecond,
			PresenceEvery: 400 * time.Millisecond, CheckTimeout: time.Minute,
		},
	}
	for _, n := range w.nodes {
		c.Mesh.Bootstrap = append(c.Mesh.Bootstrap, n.Mesh().Bootstrap().Addresses...)
	}
	w.tune(i, &c)
	return c
}

// open opens node i with the open nodes as its bootstrap peers.
func (w *world) open(i int) *Node {
	w.t.Helper()
	n, err := Open(w.t.Context(), w.config(i))
	if err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	w.nodes[i] = n
	w.mu.Unlock()
	w.t.Cleanup(func() {
		if err := n.Close(); err != nil {
			w.t.Error(err)
		}
	})
	return n
}

func (w *world) close(i int) {
	w.t.Helper()
	w.mu.Lock()
	n := w.nodes[i]
	delete(w.nodes, i)
	w.mu.Unlock()
	if err := n.Close(); err != nil {
		w.t.Fatal(err)
	}
}

// begin opens count nodes and waits until all are connected to each other and voting.
func (w *world) begin(count int) []*Node {
	w.t.Helper()
	var nodes []*Node
	for i := range count {
		nodes = append(nodes, w.open(i))
	}
	w.ready(nodes...)
	return nodes
}

func (w *world) ready(nodes ...*Node) {
	w.t.Helper()
	for _, n := range nodes {
		w.await("a validator to vote and connect to the others", func() bool {
			s := n.Mesh().Status()
			return n.Status().Role == consensus.Validator && s.Reached == s.Validators-1 && s.Topics[1].Peers >= s.Validators-1
		})
	}
}

// await polls until done returns true. It polls because the conditions depend on network activity.
func (w *world) await(condition string, done func() bool) {
	w.t.Helper()
	for end := time.Now().Add(timeout); !done(); {
		if time.Now().After(end) {
			w.t.Fatalf("timed out waiting for %s", condition)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func (w *world) ctx() context.Context {
	ctx, cancel := context.WithTimeout(w.t.Context(), timeout)
	w.t.Cleanup(cancel)
	return ctx
}

// transaction returns a signed transaction that is valid for 100 blocks after n's height.
func transaction(n *Node, sender ed25519.PrivateKey, actions ...*ledgerv1.Action) []byte {
	return ledger.Sign(body(n, sender, n.Chain().Height()+100, actions...), sender)
}

func transfer(n *Node, to int, amount uint64) []byte {
	return transaction(n, chaintest.Key(1000), &ledgerv1.Action{Kind: &ledgerv1.Action_Transfer{
		Transfer: &ledgerv1.Transfer{To: chaintest.Public(chaintest.Key(to)), Amount: amount},
	}})
}

func body(n *Node, sender ed25519.PrivateKey, until uint64, actions ...*ledgerv1.Action) *ledgerv1.Transaction {
	return &ledgerv1.Transaction{
		ChainId: n.Chain().ID(), Sender: chaintest.Public(sender), Salt: salt(), ValidUntil: until, Actions: actions,
	}
}

// submit submits tx to n and waits until n and all the other given nodes have committed it with the
// given code.
func (w *world) submit(n *Node, tx []byte, code ledgerv1.ReceiptCode, all ...*Node) chain.Outcome {
	w.t.Helper()
	id, err := n.Submit(w.ctx(), tx)
	if err != nil {
		w.t.Fatal(err)
	}
	var o chain.Outcome
	for _, n := range append(all, n) {
		if o, err = n.Chain().Await(w.ctx(), id); err != nil {
			w.t.Fatalf("%s: %v", n.Mesh().PeerID(), err)
		}
		if o.Receipt.Code != code {
			w.t.Fatalf("receipt %v, want %v", o.Receipt, code)
		}
	}
	return o
}

// agree waits until the nodes are at the same height and checks that they have the same block.
func (w *world) agree(nodes ...*Node) {
	w.t.Helper()
	w.await("the same height", func() bool {
		for _, n := range nodes {
			if n.Chain().Height() != nodes[0].Chain().Height() {
				return false
			}
		}
		return true
	})
	h := nodes[0].Chain().Height()
	first, err := nodes[0].Chain().At(h)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, n := range nodes[1:] {
		b, err := n.Chain().At(h)
		if err != nil || b.Hash != first.Hash {
			w.t.Fatalf("height %d: %x and %x (%v)", h, first.Hash, b.Hash, err)
		}
	}
}
