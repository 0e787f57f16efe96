package chain

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// forgetfulMaker returns a chain that has already forgotten the payments of its first blocks.
func forgetfulMaker(t *testing.T) *chaintest.Maker {
	m := chaintest.New(t, 1, 2)
	g, err := ledger.ParseGenesis(m.Genesis)
	if err != nil {
		t.Fatal(err)
	}
	g.Params.ClaimBlocks = 2
	g.Params.EvidenceBlocks = 5
	m.Genesis, err = proto.Marshal(g)
	if err != nil {
		t.Fatal(err)
	}
	m.State, _, err = ledger.Genesis(m.Genesis)
	if err != nil {
		t.Fatal(err)
	}
	m.Grow(8, 0)
	return m
}

func TestAlteredSuccessorIsRefused(t *testing.T) {
	t.Parallel()
	m := forgetfulMaker(t)
	withBlocks := func(n int) *Chain {
		c := open(t, Config{Dir: t.TempDir(), Genesis: m.Genesis})
		if _, err := c.Accept(t.Context(), m.Blocks[:n]); err != nil {
			t.Fatal(err)
		}
		return c
	}
	c, behind := withBlocks(8), withBlocks(7)
	defer mustClose(t, c)
	defer mustClose(t, behind)
	valid, err := c.Successor()
	if err != nil {
		t.Fatal(err)
	}
	valid.Params.MinValidatorStake = 0
	valid.Predecessor.SettledSinceUs++ // A pruned node states a later time.
	if verified, err := c.CheckSuccessor(valid); !verified || err != nil {
		t.Errorf("a node with the last block: got %t, %v", verified, err)
	}
	if verified, err := behind.CheckSuccessor(valid); verified || err != nil {
		t.Errorf("a node without the last block: got %t, %v", verified, err)
	}
	for name, edit := range map[string]func(*ledgerv1.Genesis){
		"another fee":            func(g *ledgerv1.Genesis) { g.Params.Fee++ },
		"another time":           func(g *ledgerv1.Genesis) { g.TimeUs++ },
		"a missing entry":        func(g *ledgerv1.Genesis) { g.Predecessor.Entries = g.Predecessor.Entries[1:] },
		"no cutoff":              func(g *ledgerv1.Genesis) { g.Predecessor.SettledSinceUs = 0 },
		"an early cutoff":        func(g *ledgerv1.Genesis) { g.Predecessor.SettledSinceUs -= 2 },
		"a cutoff in the future": func(g *ledgerv1.Genesis) { g.Predecessor.SettledSinceUs = g.TimeUs + 1 },
	} {
		g := proto.CloneOf(valid)
		edit(g)
		if _, err := c.CheckSuccessor(g); !errors.Is(err, ErrGenesis) {
			t.Errorf("%s: got %v, want ErrGenesis", name, err)
		}
	}
}
