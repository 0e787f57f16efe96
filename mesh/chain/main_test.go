package chain

import (
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
)

// TestMain runs fewer cases of the property test outside soak runs, because each case syncs many
// files.
func TestMain(m *testing.M) {
	soaktest.SetRapidChecks(10, 15, 100)
	soaktest.MainWithLeakCheck(m)
}

// open opens a chain and closes it when the test ends.
func open(t testing.TB, cfg Config) *Chain {
	t.Helper()
	c, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { mustClose(t, c) })
	return c
}

func mustClose(t testing.TB, c *Chain) {
	t.Helper()
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
}

// checkState checks that the chain has the maker's height, state root and head.
func checkState(t testing.TB, c *Chain, m *chaintest.Maker) {
	t.Helper()
	if c.Height() != m.State.Height() || c.State().Root() != m.State.Root() || c.State().Head() != m.State.Head() {
		t.Fatalf("height %d root %x, want %d %x", c.Height(), c.State().Root(), m.State.Height(), m.State.Root())
	}
}
