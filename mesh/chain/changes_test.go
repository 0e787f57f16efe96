package chain

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// makeChangingChain builds 23 blocks: 20 replace a validator, one expels two at once, and two leave
// the set unchanged.
func makeChangingChain(t testing.TB) *chaintest.Maker {
	m := chaintest.New(t, 7, 2)
	m.Grow(1, 1)
	for i := range 20 {
		m.Swap(chaintest.Key([]int{7, 6}[i%2]))
	}
	m.Expel(m.Validators[1], m.Validators[3])
	m.Grow(1, 1)
	return m
}

// followChanges returns a light client that started at genesis and followed all of c's validator
// set changes.
func followChanges(t testing.TB, m *chaintest.Maker, c *Chain, limit int) *light.Client {
	t.Helper()
	first, _, err := ledger.Genesis(m.Genesis)
	if err != nil {
		t.Fatal(err)
	}
	client := &light.Client{Chain: chaintest.ChainID, Validators: first.Validators()}
	for more := true; more; {
		var changes []*ledgerv1.ValidatorsProof
		if changes, more, err = c.Changes(client.Validators.Version, limit); err != nil {
			t.Fatal(err)
		}
		if len(changes) > limit || more && len(changes) == 0 {
			t.Fatalf("%d changes, more: %v", len(changes), more)
		}
		for _, p := range changes {
			if err := client.Follow(p); err != nil {
				t.Fatal(err)
			}
		}
	}
	return client
}

func checkUpToDate(t testing.TB, m *chaintest.Maker, c *Chain) {
	t.Helper()
	checkState(t, c, m)
	if got, want := followChanges(t, m, c, 7).Validators, m.State.Validators(); got.Version != want.Version || len(got.Validators) != len(want.Validators) {
		t.Fatalf("changes lead to version %d, want %d", got.Version, want.Version)
	}
}

// TestChanges follows the validator set from genesis across two changes in one block, pruned
// blocks, a restart, and the loss of the validators file.
func TestChanges(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	m := makeChangingChain(t)
	dir := t.TempDir()
	cfg := Config{Dir: dir, Genesis: m.Genesis, SnapshotBlocks: 10, KeepBlocks: 2, SegmentBytes: 100}
	c := open(t, cfg)
	for i := range m.Blocks {
		if _, err := c.Accept(t.Context(), m.Blocks[i:i+1]); err != nil {
			t.Fatal(err)
		}
	}
	awaitSnapshot(t, c, 20)
	if v := m.State.Validators().Version; v != 23 {
		t.Fatalf("version %d", v)
	}
	checkUpToDate(t, m, c)
	for version, want := range map[uint64]int{0: 21, 1: 21, 20: 2, 21: 1, 23: 0, 99: 0} {
		if changes, more, err := c.Changes(version, 0); err != nil || more || len(changes) != want {
			t.Errorf("after version %d: %d changes, %v %v, want %d", version, len(changes), more, err, want)
		}
	}
	if _, _, err := c.Changes(22, 0); !errors.Is(err, ErrPruned) {
		t.Errorf("a version that existed only within a block: %v", err)
	}
	mustClose(t, c)
	c = open(t, cfg)
	checkUpToDate(t, m, c)
	if c.Status().Low == 1 {
		t.Fatal("nothing was pruned")
	}
	mustClose(t, c)
	if err := os.Remove(filepath.Join(dir, "validators")); err != nil {
		t.Fatal(err)
	}
	c = open(t, cfg) // Replay restores the changes after the snapshot at height 20.
	if _, _, err := c.Changes(1, 0); !errors.Is(err, ErrPruned) {
		t.Fatalf("changes before the snapshot: %v, want ErrPruned", err)
	}
	if changes, more, err := c.Changes(20, 0); err != nil || more || len(changes) != 2 {
		t.Fatal(changes, more, err)
	}
	mustClose(t, c)

	cfg.Dir, cfg.KeepBlocks = t.TempDir(), 0
	c = open(t, cfg)
	if _, err := c.Accept(t.Context(), m.Blocks); err != nil {
		t.Fatal(err)
	}
	mustClose(t, c)
	if err := os.Remove(filepath.Join(cfg.Dir, "validators")); err != nil {
		t.Fatal(err)
	}
	checkUpToDate(t, m, open(t, cfg)) // All blocks are retained, so all changes are restored.
}

// TestTornChanges truncates and corrupts the last write to the validators file at many offsets,
// with and without the corresponding blocks on disk.
func TestTornChanges(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	m := chaintest.New(t, 4, 2)
	m.Grow(1, 1)
	m.Swap(chaintest.Key(5))
	dir := t.TempDir()
	c := open(t, Config{Dir: dir, Genesis: m.Genesis})
	if _, err := c.Accept(t.Context(), m.Blocks); err != nil {
		t.Fatal(err)
	}
	path, blocks := filepath.Join(dir, "validators"), onlySegment(t, dir)
	read := func(path string) []byte {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	before, blocksBefore := read(path), read(blocks)
	m.Grow(1, 1)
	m.Swap(chaintest.Key(4))
	m.Swap(chaintest.Key(5))
	if _, err := c.Accept(t.Context(), m.Blocks); err != nil { // This writes two changes at once.
		t.Fatal(err)
	}
	whole, blocksWhole := read(path), read(blocks)
	mustClose(t, c)
	stride := soaktest.Size(97, 97, 7) // not a multiple of 3, so that every kind of tail occurs
	for cut := len(before); cut <= len(whole); cut += stride {
		torn := whole[:cut:cut]
		switch cut % 3 {
		case 1:
			torn = append(torn, make([]byte, len(whole)-cut)...)
		case 2:
			torn = append(torn, bytes.Repeat([]byte{0xa5}, 100)...)
		}
		for _, stored := range [][]byte{blocksBefore, blocksWhole} {
			if err := errors.Join(os.WriteFile(path, torn, 0o600), os.WriteFile(blocks, stored, 0o600)); err != nil {
				t.Fatal(err)
			}
			c, err := Open(Config{Dir: dir})
			if err != nil {
				t.Fatalf("cut at %d: %v", cut, err)
			}
			want := uint64(2)
			if len(stored) > len(blocksBefore) {
				want = 4
			}
			if got := followChanges(t, m, c, 1).Validators.Version; got != want || c.Validators().Version != want {
				t.Fatalf("cut at %d: version %d, want %d", cut, got, want)
			}
			if _, err := c.Accept(t.Context(), m.Blocks); err != nil {
				t.Fatalf("cut at %d: %v", cut, err)
			}
			checkUpToDate(t, m, c)
			mustClose(t, c)
		}
	}
	for at := range changesHeaderSize {
		corrupted := bytes.Clone(whole)
		corrupted[at] ^= 4
		if err := os.WriteFile(path, corrupted, 0o600); err != nil {
			t.Fatal(err)
		}
		if c, err := Open(Config{Dir: dir}); err == nil {
			mustClose(t, c)
			t.Fatalf("Open succeeded with header byte %d changed", at)
		}
	}
}

// FuzzScanChanges scans arbitrary contents of a validators file.
func FuzzScanChanges(f *testing.F) {
	m := makeChangingChain(f)
	dir := f.TempDir()
	c := open(f, Config{Dir: dir, Genesis: m.Genesis})
	if _, err := c.Accept(f.Context(), m.Blocks[:5]); err != nil {
		f.Fatal(err)
	}
	whole, err := os.ReadFile(filepath.Join(dir, "validators"))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(whole[changesHeaderSize:])
	f.Add(whole[changesHeaderSize : len(whole)-3])
	f.Fuzz(func(t *testing.T, data []byte) {
		all, end, err := scanChanges(bytes.NewReader(data), 0, int64(len(data)))
		if err != nil || end > int64(len(data)) {
			t.Fatalf("ends at %d of %d: %v", end, len(data), err)
		}
		at, last := int64(0), change{to: 1}
		for _, c := range all {
			if c.at != at || c.height <= last.height || c.from < last.to || c.to <= c.from {
				t.Fatalf("%+v after %+v", c, last)
			}
			at, last = at+int64(c.size), c
		}
		if at != end {
			t.Fatalf("ends at %d, want %d", end, at)
		}
	})
}
