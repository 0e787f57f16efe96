package chain

import (
	"bytes"
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// chainWithSnapshot returns a chain with all of m's blocks, and the manifest and chunks of its
// snapshot at the last one.
func chainWithSnapshot(t testing.TB, m *chaintest.Maker) (*Chain, *ledgerv1.SnapshotManifest, func(uint32) ([]byte, error)) {
	t.Helper()
	height := m.State.Height()
	c := open(t, Config{Dir: t.TempDir(), Genesis: m.Genesis, SnapshotBlocks: height})
	if _, err := c.Accept(t.Context(), m.Blocks); err != nil {
		t.Fatal(err)
	}
	awaitSnapshot(t, c, height)
	manifest, err := c.Manifest(height)
	if err != nil {
		t.Fatal(err)
	}
	return c, manifest, func(n uint32) ([]byte, error) { return c.Chunk(height, n) }
}

// buildPath extends from's validator path with by's changes, stopping at version.
func buildPath(t testing.TB, from, by *Chain, version uint64) *Road {
	t.Helper()
	r := from.Road()
	changes, more, err := by.Changes(r.Version(), 0)
	if err != nil || more {
		t.Fatal(more, err)
	}
	for _, p := range changes {
		if r.Version() == version {
			break
		}
		if err := r.Add(p); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

// TestInstallAcrossValidatorChanges installs a snapshot after many validator set changes, and
// checks that the chain can prove those changes after a restart and to a third chain. In one
// variant the snapshot's own block changes the set.
func TestInstallAcrossValidatorChanges(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for name, last := range map[string]func(m *chaintest.Maker){
		"change in the last block": func(m *chaintest.Maker) { m.Expel(m.Validators[1]) },
		"change before":            func(m *chaintest.Maker) { m.Grow(1, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			m := chaintest.New(t, 4, 10)
			m.Grow(2, 1)
			for i := range 5 {
				m.Swap(chaintest.Key([]int{5, 6, 7, 3, 5}[i]))
			}
			m.Expel(m.Validators[0], m.Validators[3])
			last(m)
			by, manifest, chunk := chainWithSnapshot(t, m)
			dir := t.TempDir()
			c := open(t, Config{Dir: dir, Genesis: m.Genesis})
			if _, err := c.Accept(t.Context(), m.Blocks[:3]); err != nil {
				t.Fatal(err)
			}
			if err := c.Install(manifest, nil, chunk); !errors.Is(err, ErrTrust) {
				t.Fatalf("without a path: %v", err)
			}
			r := buildPath(t, c, by, 8)
			if _, err := c.Accept(t.Context(), m.Blocks[3:4]); err != nil {
				t.Fatal(err)
			}
			if err := c.Install(manifest, r, chunk); !errors.Is(err, ErrTrust) {
				t.Fatalf("with a stale path: %v", err)
			}
			if err := c.Install(manifest, buildPath(t, c, by, 8), chunk); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				checkUpToDate(t, m, c)
				mustClose(t, c)
				c = open(t, Config{Dir: dir})
			}
			third := open(t, Config{Dir: t.TempDir(), Genesis: m.Genesis})
			if err := third.Install(manifest, buildPath(t, third, c, 8), chunk); err != nil {
				t.Fatal(err)
			}
			m.Grow(1, 1)
			if _, err := third.Accept(t.Context(), m.Blocks[len(m.Blocks)-1:]); err != nil {
				t.Fatal(err)
			}
			checkUpToDate(t, m, third)
		})
	}
}

// TestRoadRejectsInvalidProofs checks that an invalid proof leaves the path unchanged and that
// valid ones still extend it.
func TestRoadRejectsInvalidProofs(t *testing.T) {
	t.Parallel()
	m := chaintest.New(t, 4, 2)
	m.Swap(chaintest.Key(5))
	m.Swap(chaintest.Key(6))
	by, _, _ := chainWithSnapshot(t, m)
	changes, _, err := by.Changes(1, 0)
	if err != nil || len(changes) != 2 {
		t.Fatal(changes, err)
	}
	r := open(t, Config{Dir: t.TempDir(), Genesis: m.Genesis}).Road()
	edit := func(f func(p *ledgerv1.ValidatorsProof)) *ledgerv1.ValidatorsProof {
		p := proto.CloneOf(changes[0])
		f(p)
		return p
	}
	for name, p := range map[string]*ledgerv1.ValidatorsProof{
		"nothing":         nil,
		"the second one":  changes[1],
		"no certificate":  edit(func(p *ledgerv1.ValidatorsProof) { p.Certificate = nil }),
		"other header":    edit(func(p *ledgerv1.ValidatorsProof) { p.Header = m.Blocks[1].Block.Header }),
		"other state":     edit(func(p *ledgerv1.ValidatorsProof) { p.Proof = changes[1].Proof }),
		"no proof":        edit(func(p *ledgerv1.ValidatorsProof) { p.Proof = nil }),
		"other set":       edit(func(p *ledgerv1.ValidatorsProof) { p.Proof.Value[len(p.Proof.Value)-1] ^= 1 }),
		"half the proof":  edit(func(p *ledgerv1.ValidatorsProof) { p.Proof.Siblings = p.Proof.Siblings[:1] }),
		"torn signatures": edit(func(p *ledgerv1.ValidatorsProof) { p.Certificate = p.Certificate[:len(p.Certificate)-9] }),
	} {
		if err := r.Add(p); !errors.Is(err, ErrRefused) || r.Version() != 1 {
			t.Errorf("%s: %v, version %d", name, err, r.Version())
		}
	}
	for i, p := range changes {
		if err := r.Add(p); err != nil || r.Version() != uint64(i+2) {
			t.Fatal(err)
		}
		if err := r.Add(p); !errors.Is(err, ErrRefused) {
			t.Fatalf("once more: %v", err)
		}
	}
}

// TestRoadIsBounded checks the limits on the length and size of a path.
func TestRoadIsBounded(t *testing.T) {
	t.Parallel()
	m := chaintest.New(t, 4, 2)
	m.Swap(chaintest.Key(5))
	by, _, _ := chainWithSnapshot(t, m)
	changes, _, err := by.Changes(1, 0)
	if err != nil {
		t.Fatal(err)
	}
	r := open(t, Config{Dir: t.TempDir(), Genesis: m.Genesis}).Road()
	r.changes = make([]provenChange, maxPathChanges)
	if err := r.Add(changes[0]); !errors.Is(err, ErrTrust) {
		t.Fatal(err)
	}
	r.changes, r.size = nil, maxPathBytes
	if err := r.Add(changes[0]); !errors.Is(err, ErrTrust) {
		t.Fatal(err)
	}
	r.size = 0
	if err := r.Add(changes[0]); err != nil {
		t.Fatal(err)
	}
}

// TestLongRangeAttack has former validators sign an alternative history from genesis. Without a
// trusted block it is indistinguishable from the real one. With one, its snapshots and blocks are
// rejected and the real ones are accepted.
func TestLongRangeAttack(t *testing.T) {
	t.Parallel()
	right := chaintest.New(t, 4, 2)
	right.Grow(1, 1)
	right.Swap(chaintest.Key(5))
	right.Grow(3, 1)
	wrong := chaintest.New(t, 4, 2)
	wrong.Swap(chaintest.Key(6))
	wrong.Grow(5, 2)
	byRight, good, goodChunk := chainWithSnapshot(t, right)
	byWrong, bad, badChunk := chainWithSnapshot(t, wrong)

	dir := t.TempDir()
	misled := open(t, Config{Dir: dir, Genesis: right.Genesis})
	if err := misled.Install(bad, buildPath(t, misled, byWrong, 2), badChunk); err != nil {
		t.Fatalf("the forged history without a trusted block: %v", err)
	}
	if err := misled.Install(good, buildPath(t, misled, byRight, 2), goodChunk); err == nil {
		t.Fatal("the chain switched from one history to another")
	}
	head := right.State.Head()
	trusted := Trusted{Height: right.State.Height(), Hash: head[:]}
	mustClose(t, misled)
	if c, err := Open(Config{Dir: dir, Trusted: Trusted{Height: bad.Block.Certificate.Height, Hash: head[:]}}); !errors.Is(err, ErrFork) {
		mustClose(t, c)
		t.Fatalf("a directory that conflicts with the trusted block: %v", err)
	}
	c := open(t, Config{Dir: t.TempDir(), Genesis: right.Genesis, Trusted: trusted})
	if err := c.Install(bad, buildPath(t, c, byWrong, 2), badChunk); !errors.Is(err, ErrTrust) {
		t.Fatalf("the wrong history, by snapshot: %v", err)
	}
	if n, err := c.Accept(t.Context(), wrong.Blocks[:5]); n != 4 || !errors.Is(err, ErrRefused) {
		t.Fatalf("the wrong history, by blocks: %d %v", n, err)
	}
	c = open(t, Config{Dir: t.TempDir(), Genesis: right.Genesis, Trusted: trusted})
	// A path from the forged history is not stored with the real snapshot.
	if err := c.Install(good, buildPath(t, c, byWrong, 2), goodChunk); err != nil {
		t.Fatal(err)
	}
	checkState(t, c, right)
	if _, _, err := c.Changes(1, 0); !errors.Is(err, ErrPruned) {
		t.Fatalf("changes from the forged history: %v, want ErrPruned", err)
	}
	right.Swap(chaintest.Key(7))
	if _, err := c.Accept(t.Context(), right.Blocks); err != nil {
		t.Fatal(err)
	}
	if changes, _, err := c.Changes(2, 0); err != nil || len(changes) != 1 || !bytes.Equal(changes[0].Header, right.Blocks[5].Block.Header) {
		t.Fatalf("changes after the gap: %v %v", changes, err)
	}
	c = open(t, Config{Dir: t.TempDir(), Genesis: right.Genesis, Trusted: trusted})
	if err := c.Install(good, buildPath(t, c, byRight, 2), goodChunk); err != nil {
		t.Fatal(err)
	}
	if changes, _, err := c.Changes(1, 0); err != nil || len(changes) != 1 {
		t.Fatalf("the path stored with the trusted snapshot: %v %v", changes, err)
	}
}
