package rogue

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"log/slog"
	"os"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	"github.com/shardy-network/orchestrator/mesh/consensus"
	"github.com/shardy-network/orchestrator/mesh/node"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	heartbeat   = time.Second
	testTimeout = 3 * time.Minute
)

func TestMain(m *testing.M) { soaktest.MainWithLeakCheck(m) }

// testNetwork consists of three honest validators and a rogue.
type testNetwork struct {
	*testing.T
	maker  *chaintest.Maker
	rogue  *Rogue
	honest []*node.Node
	paid   int
}

func testLog(name string) *slog.Logger {
	if os.Getenv("ROGUE_TEST_LOG") != "" {
		return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("node", name)
	}
	return slog.New(slog.NewTextHandler(io.Discard, nil))
}

func open(t *testing.T) *testNetwork {
	s := &testNetwork{T: t, maker: chaintest.New(t, 4, 10)}
	var err error
	s.rogue, err = Open(Config{
		Key: chaintest.Key(0), Genesis: s.maker.Genesis, Dir: t.TempDir(), Listen: "/ip4/127.0.0.1/tcp/0", Heartbeat: heartbeat,
		Log: testLog("rogue"),
	})
	s.must(err)
	t.Cleanup(func() { s.must(s.rogue.Close()) })
	for i := 1; i < 4; i++ {
		s.honest = append(s.honest, s.node(i, t.TempDir(), s.addresses()...))
	}
	s.awaitReady()
	return s
}

func (s *testNetwork) awaitReady() {
	s.Helper()
	s.await("four voting validators", func() bool {
		for _, n := range s.honest {
			if st := n.Mesh().Status(); n.Status().Role != consensus.Validator || st.Reached != 3 {
				return false
			}
		}
		return s.rogue.Status().Role == consensus.Validator
	})
}

func (s *testNetwork) addresses() []string {
	all := s.rogue.Mesh().Bootstrap().Addresses
	for _, n := range s.honest {
		all = append(all, n.Mesh().Bootstrap().Addresses...)
	}
	return all
}

func (s *testNetwork) node(i int, dir string, bootstrap ...string) *node.Node {
	return s.nodeBlocking(i, dir, nil, bootstrap...)
}

// nodeBlocking opens a node that refuses connections with the given peers.
func (s *testNetwork) nodeBlocking(i int, dir string, block []string, bootstrap ...string) *node.Node {
	s.Helper()
	n, err := node.Open(s.Context(), node.Config{
		Key: chaintest.Key(i), Genesis: s.maker.Genesis, Dir: dir, Heartbeat: heartbeat, Meet: time.Second,
		SnapshotBlocks: 5, Logger: testLog(fmt.Sprint(i)),
		Mesh: mesh.Config{Bootstrap: bootstrap, Block: block, RedialEvery: 200 * time.Millisecond, RedialCap: time.Second, CheckTimeout: 30 * time.Second},
	})
	s.must(err)
	s.Cleanup(func() { s.must(n.Close()) })
	return n
}

func (s *testNetwork) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *testNetwork) await(what string, done func() bool) {
	s.Helper()
	for end := time.Now().Add(testTimeout); !done(); {
		if time.Now().After(end) {
			s.Fatalf("timed out waiting for %s; rogue %+v %v", what, s.rogue.Status(), s.rogue.Counts())
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// pay submits transfers to the honest validators in turn, and waits until all of them have
// committed each transfer.
func (s *testNetwork) pay(times int) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), testTimeout)
	defer cancel()
	for range times {
		n := s.honest[s.paid%len(s.honest)]
		s.maker.State = n.Chain().State()
		id, err := n.Submit(ctx, s.maker.Transfer(chaintest.Key(1000+s.paid%10), chaintest.Key(2000), 1))
		s.must(err)
		s.paid++
		for _, n := range s.honest {
			if o, err := n.Chain().Await(ctx, id); err != nil || o.Receipt.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
				s.Fatalf("%v %v; rogue %+v %v", o.Receipt, err, s.rogue.Status(), s.rogue.Counts())
			}
		}
	}
}

func (s *testNetwork) checkAgreement(all ...*node.Node) {
	s.Helper()
	s.await("all nodes to reach the same height", func() bool {
		for _, n := range all {
			if n.Chain().Status() != all[0].Chain().Status() && n.Chain().Height() != all[0].Chain().Height() {
				return false
			}
		}
		return true
	})
	for _, n := range all {
		for h := uint64(1); h <= n.Chain().Height(); h++ {
			a, err := all[0].Chain().At(h)
			s.must(err)
			b, err := n.Chain().At(h)
			if err == nil && a.Hash != b.Hash {
				s.Fatalf("fork at %d", h)
			}
		}
	}
}

// awaitCount keeps the chain busy until the named counter of the rogue reaches times.
func (s *testNetwork) awaitCount(what string, times int64) {
	s.Helper()
	s.await(what, func() bool {
		if s.rogue.Counts()[what] >= times {
			return true
		}
		s.pay(1)
		return false
	})
}

// awaitTombstone keeps the chain busy until the ledger has slashed and expelled the rogue.
func (s *testNetwork) awaitTombstone() {
	s.Helper()
	s.await("a tombstone", func() bool {
		s.pay(1)
		for _, n := range s.honest {
			if a, _ := n.Chain().State().Account(s.rogue.cfg.Key[32:]); !a.Tombstoned || n.Status().Validators != 3 {
				return false
			}
		}
		return true
	})
}

// TestConflictingPrevotesArePunished checks that a validator which votes twice in a round is slashed,
// although the evidence must first wait for the switch of the ledger's rules.
func TestConflictingPrevotesArePunished(t *testing.T) {
	soaktest.SkipShort(t)
	s := open(t)
	s.must(s.rogue.Set(Prevote, true))
	s.await("an accusation", func() bool {
		s.pay(1)
		return s.honest[0].Status().Accusing > 0
	})
	s.must(s.rogue.Set(Prevote, false))
	body, err := proto.Marshal(&ledgerv1.RulesChangeBody{Version: uint32(ledger.LatestRules)})
	s.must(err)
	change := &ledgerv1.RulesChange{Body: body}
	for i := 1; i < 4; i++ {
		key := chaintest.Key(i)
		signature := ed25519.Sign(key, seal.RulesText(chaintest.ChainID, body))
		change.Approvals = append(change.Approvals, &ledgerv1.ValidatorSignature{Validator: chaintest.Public(key), Signature: signature})
	}
	_, err = s.honest[0].Submit(t.Context(), s.maker.Transaction(chaintest.Key(1000), &ledgerv1.Action{Kind: &ledgerv1.Action_RulesChange{RulesChange: change}}))
	s.must(err)
	s.awaitTombstone()
	s.checkAgreement(s.honest...)
}

// TestEveryFault enables each fault of the rogue in turn. The three honest validators must keep
// committing the same blocks, and in the end the ledger must tombstone the rogue.
func TestEveryFault(t *testing.T) {
	soaktest.Only(t)
	s := open(t)
	s.pay(3)
	key := s.rogue.cfg.Key[32:]

	s.must(s.rogue.Set(Propose, true))
	s.pay(3)
	s.awaitCount(proposals, 1)
	s.await("another leader", func() bool {
		s.pay(1)
		for _, n := range s.honest {
			if string(n.Status().Leader) == string(key) {
				return false
			}
		}
		return true
	})
	s.must(s.rogue.Set(Propose, false))

	s.must(s.rogue.Set(Repeat, true))
	s.pay(5)
	s.awaitCount(repeated, 100)
	s.must(s.rogue.Set(Repeat, false))
	t.Log("repeated", s.rogue.Counts())

	s.must(s.rogue.Set(Flood, true))
	s.pay(20)
	s.awaitCount(garbageFrames, 20)
	s.awaitCount(gossipMessages, 10)
	s.must(s.rogue.Set(Flood, false))
	t.Log("flooded", s.rogue.Counts())

	s.must(s.rogue.Set(Serve, true))
	dir := t.TempDir()
	var others []string
	for _, n := range s.honest {
		others = append(others, n.Mesh().PeerID())
	}
	rogueOnly := s.nodeBlocking(7, dir, others, s.rogue.Mesh().Bootstrap().Addresses...)
	s.await("a corrupt block or snapshot to be served", func() bool { c := s.rogue.Counts(); return c[badBlocks]+c[badSnapshots] > 0 })
	first := s.honest[0].Chain()
	if h := rogueOnly.Chain().Height(); h > 0 {
		b, err := first.At(h)
		s.must(err)
		if b.Hash != rogueOnly.Chain().Status().Hash {
			t.Fatal("a joining node accepted a corrupt block")
		}
	}
	s.must(rogueOnly.Close())
	joined := s.node(7, dir, s.addresses()...)
	s.pay(2)
	s.checkAgreement(append(s.honest, joined)...)
	t.Log("served", s.rogue.Counts())

	s.must(s.rogue.Set(Vote, true)) // Flood stays off, because validators temporarily ban a peer that sends garbage.
	s.awaitTombstone()
	s.must(s.rogue.Set(Flood, true))
	s.pay(5)
	s.checkAgreement(append(s.honest, joined)...)
	t.Log("at the end", s.rogue.Counts())
}
