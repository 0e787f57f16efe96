package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A ledgerWorld is a deployment with a ledger. It is the ChainSource of its backups.
type ledgerWorld struct {
	*world
	ChainReader
	maker *chaintest.Maker
	items int                        // the items that were sent
	edit  func(items [][]byte) error // runs before each response
}

func newLedgerWorld(t *testing.T, cfg chain.Config) *ledgerWorld {
	w := &ledgerWorld{world: newWorld(t), edit: func([][]byte) error { return nil }}
	w.Peers = func() []byte { return []byte("peers") }
	w.chain = w
	w.work(1)
	w.newChain(cfg)
	return w
}

func (w *ledgerWorld) newChain(cfg chain.Config) {
	w.maker = chaintest.New(w.t, 4, 2)
	cfg.Dir = w.t.TempDir()
	cfg.Genesis = w.maker.Genesis
	c, err := chain.Open(cfg)
	check(w.t, err)
	w.t.Cleanup(func() { check(w.t, c.Close()) })
	w.Chain = c
}

func (w *ledgerWorld) grow(blocks int) {
	for range blocks {
		w.maker.Grow(1, 1)
		_, err := w.Chain.Accept(w.t.Context(), w.maker.Blocks[w.Chain.Height():])
		check(w.t, err)
	}
}

func (w *ledgerWorld) ReadChain(ctx context.Context, req *operatorv1.ReadChainRequest) (*operatorv1.ReadChainResponse, error) {
	res, err := w.ChainReader.ReadChain(ctx, req)
	if err != nil {
		return nil, err
	}
	if req.GetBlocksFrom() > 0 {
		res.Items = res.Items[:min(len(res.Items), 2)] // This yields several objects and manifests.
	}
	w.items += len(res.Items)
	return res, w.edit(res.Items)
}

// restoreChain restores a backup, and checks that its chain is the orchestrator's.
func (w *ledgerWorld) restoreChain(cfg RestoreConfig) *chain.Chain {
	w.t.Helper()
	_, res := w.restore(cfg)
	dir := storage.MeshDir(cfg.Copy.Dir)
	entries, err := os.ReadDir(dir)
	check(w.t, err)
	if len(entries) != 2 || entries[0].Name() != "book" || entries[1].Name() != "chain" {
		w.t.Errorf("the restore has written %v, want only the peer store and the chain", entries)
	}
	c, err := chain.Open(chain.Config{Dir: filepath.Join(dir, "chain")})
	check(w.t, err)
	w.t.Cleanup(func() { check(w.t, c.Close()) })
	if c.Status().Hash != w.Chain.Status().Hash || res.ChainHeight != w.Chain.Height() {
		w.t.Fatalf("the restore has reached block %d and reports %d, want %d", c.Height(), res.ChainHeight, w.Chain.Height())
	}
	return c
}

func TestBackupCopiesOnlyNewBlocks(t *testing.T) {
	w, to := newLedgerWorld(t, chain.Config{}), t.TempDir()
	w.chain = nil
	before := w.backup(to)
	if _, res := w.restore(target(t, to)); res.Chain != "" {
		t.Errorf("a backup without a chain has restored %q", res.Chain)
	}
	w.chain = w
	w.grow(20)
	w.backup(to)
	w.grow(3)
	w.items = 0
	if res := w.backup(to); w.items != 3 || res.ChainHeight != 23 || res.Chain != chaintest.ChainID {
		t.Errorf("the run has read %d items and returns %+v, want the 3 new blocks of 23", w.items, res)
	}
	w.restoreChain(target(t, to))
	earlier := target(t, to)
	earlier.Number = before.Number
	w.restoreChain(earlier)
}

func TestBackupOfAPrunedChainStartsFromASnapshot(t *testing.T) {
	w, to := newLedgerWorld(t, chain.Config{SnapshotBlocks: 5, KeepSnapshots: 1, KeepBlocks: 1, SegmentBytes: 1}), t.TempDir()
	w.grow(2)
	w.backup(to)
	history, err := filepath.Glob(filepath.Join(to, "chain", "*", "*.blocks"))
	check(t, err)
	w.maker.Swap(chaintest.Key(4))
	w.grow(9)
	for end := time.Now().Add(time.Minute); w.Chain.Status().Low < 10; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("the chain was not pruned: %+v", w.Chain.Status())
		}
	}
	w.backup(to)
	if _, err := os.Stat(history[0]); err != nil {
		t.Errorf("the run has removed blocks that the orchestrator no longer has: %v", err)
	}
	if changes, _, err := w.restoreChain(target(t, to)).Changes(1, 0); err != nil || len(changes) != 1 {
		t.Errorf("the restored chain proves %d changes of the validators, want 1: %v", len(changes), err)
	}
}

func TestAnotherLedgerDoesNotHideTheChain(t *testing.T) {
	w, to := newLedgerWorld(t, chain.Config{}), t.TempDir()
	w.grow(2)
	first := w.backup(to)
	w.grow(2)
	w.backup(to)
	original := w.Chain

	other, err := chain.Open(chain.Config{Dir: t.TempDir(), Genesis: chaintest.New(t, 1, 1).Genesis})
	check(t, err)
	t.Cleanup(func() { check(t, other.Close()) })
	w.Chain = other
	w.backup(to)
	w.restoreChain(target(t, to))
	w.Chain = original
	earlier := target(t, to)
	earlier.Number = first.Number
	w.restoreChain(earlier)

	// The orchestrator returns to the first ledger without its blocks.
	w.newChain(chain.Config{})
	w.backup(to)
	w.Chain = original
	w.restoreChain(target(t, to))
}

func TestDamagedChainIsFoundAndCopiedAgain(t *testing.T) {
	w, to := newLedgerWorld(t, chain.Config{}), t.TempDir()
	w.grow(3)
	w.backup(to)
	w.grow(2)
	w.backup(to)
	files, err := filepath.Glob(filepath.Join(to, "chain", "*", "*.blocks"))
	check(t, err)
	check(t, os.Remove(slices.Max(files)))
	if r, err := Verify(t.Context(), to, ""); err != nil || r.Damaged != 1 {
		t.Errorf("Verify returns %+v, %v, want one damaged file", r, err)
	}
	if _, res := w.restore(target(t, to)); res.ChainHeight != 3 || res.ChainDamage == "" {
		t.Errorf("the restore returns %+v, want the 3 blocks before the damage", res)
	}
	if res := w.backup(to); res.Repaired != 1 {
		t.Errorf("the run has repaired %d files, want 1", res.Repaired)
	}
	w.restoreChain(target(t, to))
}

func TestBackupKeepsItsChainIfTheOrchestratorHasNoBetterOne(t *testing.T) {
	w, to := newLedgerWorld(t, chain.Config{}), t.TempDir()
	w.grow(4)
	w.backup(to)
	w.grow(1)
	w.edit = func([][]byte) error { return errors.New("unavailable") }
	if res := w.backup(to); res.ChainHeight != 4 || res.ChainError != "unavailable" {
		t.Errorf("with a failing node, the run returns %+v", res)
	}
	w.edit = func([][]byte) error { return nil }
	w.newChain(chain.Config{})
	if res := w.backup(to); res.ChainHeight != 4 || res.ChainError != "" {
		t.Errorf("with a node that has lost its blocks, the run returns %+v", res)
	}
	w.maker.Grow(1, 2)
	w.grow(5)
	if res := w.backup(to); res.ChainHeight != 4 || !strings.Contains(res.ChainError, "does not continue") {
		t.Errorf("with a node on another branch, the run returns %+v", res)
	}
}

func TestHorizonWaitsForTheChain(t *testing.T) {
	w, to := newLedgerWorld(t, chain.Config{}), t.TempDir()
	expectHeld := func(want bool, situation string) {
		t.Helper()
		if held, err := w.schedule(to).Held(t.Context()); (err == nil) != want || (held > 0) != want {
			t.Fatalf("%s, the destination holds %d events: %v", situation, held, err)
		}
	}
	w.work(1)
	w.grow(4)
	w.backup(to)
	expectHeld(true, "with the chain")

	w.grow(1)
	w.edit = func([][]byte) error { return errors.New("unavailable") }
	w.backup(to)
	expectHeld(false, "without the last block")
	w.edit = func([][]byte) error { return nil }
	w.backup(to)
	expectHeld(true, "with the last block")

	files, err := filepath.Glob(filepath.Join(to, "chain", "*", "*.blocks"))
	check(t, err)
	check(t, os.Remove(slices.Max(files)))
	expectHeld(false, "without a file of blocks")
	w.newChain(chain.Config{})
	_, err = w.tryBackup(to, "")
	check(t, err)
	expectHeld(false, "after a failed repair")
	w.chain = nil
	_, err = w.tryBackup(to, "")
	check(t, err)
	expectHeld(true, "after leaving the ledger")
}

// A restored orchestrator discards the content of an unfinished run, so that must not have replaced any pack.
func TestInterruptedCopyOfTheChainKeepsTheOldPacks(t *testing.T) {
	w, to := newLedgerWorld(t, chain.Config{}), t.TempDir()
	inputs := w.work(3)
	w.backup(to)
	w.announce(inputs[0], inputs[1])()
	w.grow(30)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	w.items = 0
	w.edit = func([][]byte) error {
		if w.items >= 30 {
			cancel()
		}
		return ctx.Err()
	}
	if _, err := Run(ctx, Config{Source: w.world, Chain: w, Destination: to, limits: w.limits}); err == nil || ctx.Err() == nil {
		t.Fatalf("the run was not interrupted: %v", err)
	}
	clear(w.gone) // The only complete backup precedes the deletion.
	restored, _ := w.restore(target(t, to))
	if res := restored.backup(to); res.Missing > 0 {
		t.Errorf("the next backup lacks content: %+v", res)
	}
	restored.restore(target(t, to))
}

func TestVerifyChecksTheChainsCertificates(t *testing.T) {
	w, to := newLedgerWorld(t, chain.Config{}), t.TempDir()
	w.backup(to)
	w.grow(1)
	w.edit = func(items [][]byte) (err error) {
		b := proto.CloneOf(w.maker.Blocks[0])
		b.Certificate.Signatures = b.Certificate.Signatures[:1]
		items[0], err = proto.Marshal(b)
		return err
	}
	_, err := w.tryBackup(to, "")
	check(t, err)
	if r, err := Verify(t.Context(), to, ""); err != nil || r.Damaged != 1 {
		t.Errorf("Verify returns %+v, %v, want one damaged file", r, err)
	}
}

func FuzzChainItems(f *testing.F) {
	block, _ := proto.Marshal(chaintest.New(f, 1, 2).Grow(1, 1))
	f.Add(block)
	f.Fuzz(func(t *testing.T, item []byte) {
		p := chainPart{ID: chaintest.ChainID, Head: "none"}
		if p.extend(item) == nil {
			t.Error("a block has extended a head that is not a hash")
		}
		_, _, _ = parseSnapshot([][]byte{item})
	})
}
