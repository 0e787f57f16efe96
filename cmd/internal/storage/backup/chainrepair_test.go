package backup

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
)

// pruning configures a chain that keeps only the blocks after its latest snapshot.
var pruning = chain.Config{SnapshotBlocks: 5, KeepSnapshots: 1, KeepBlocks: 1, SegmentBytes: 1}

// node returns a chain with the first blocks of the world's ledger, once it has pruned those before low.
func (w *ledgerWorld) node(cfg chain.Config, height, low uint64) *chain.Chain {
	cfg.Dir = w.t.TempDir()
	cfg.Genesis = w.maker.Genesis
	c, err := chain.Open(cfg)
	check(w.t, err)
	w.t.Cleanup(func() { check(w.t, c.Close()) })
	for i := range height {
		_, err := c.Accept(w.t.Context(), w.maker.Blocks[i:i+1])
		check(w.t, err)
	}
	for end := time.Now().Add(time.Minute); c.Status().Low < low; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			w.t.Fatalf("the chain was not pruned: %+v", c.Status())
		}
	}
	return c
}

// lastChainFile returns the newest file of a kind. No test has two of them in one directory.
func lastChainFile(t *testing.T, dir, kind string) string {
	names, err := filepath.Glob(filepath.Join(dir, "chain", "*", "*."+kind))
	check(t, err)
	return slices.Max(names)
}

// restoreUpTo restores the latest backup, and checks that the chain opens and ends with the ledger's block at height.
func (w *ledgerWorld) restoreUpTo(from string, height uint64) Restored {
	w.t.Helper()
	cfg := target(w.t, from)
	_, res := w.restore(cfg)
	if res.ChainHeight != height {
		w.t.Fatalf("the restore returns %+v, want block %d", res, height)
	}
	dir := filepath.Join(storage.MeshDir(cfg.Copy.Dir), "chain")
	if res.Chain == "" {
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			w.t.Fatalf("the restore reports no chain, but has written one: %v", err)
		}
		return res
	}
	c, err := chain.Open(chain.Config{Dir: dir})
	check(w.t, err)
	defer c.Close()
	if c.Height() != height {
		w.t.Fatalf("the restored chain has %d blocks, want %d", c.Height(), height)
	}
	// The chain is the ledger's if it accepts the ledger's later blocks.
	_, err = c.Accept(w.t.Context(), w.maker.Blocks[height:])
	check(w.t, err)
	return res
}

func TestBackupsContinueAfterDamageToTheChain(t *testing.T) {
	// The destination gets a snapshot at block 10, and blocks 11 to 12 and 13 to 14 in two files.
	w, intact := newLedgerWorld(t, chain.Config{}), t.TempDir()
	w.maker.Grow(2, 1)
	w.maker.Swap(chaintest.Key(4))
	w.maker.Grow(22-len(w.maker.Blocks), 1)
	w.Chain = w.node(pruning, 12, 10)
	w.backup(intact)
	_, err := w.Chain.Accept(t.Context(), w.maker.Blocks[12:14])
	check(t, err)
	w.backup(intact)

	sources := []struct {
		name    string
		chain   *chain.Chain
		failure error
		height  uint64 // the height that the source can supply
	}{
		{name: "unchanged", chain: w.Chain, height: 14},
		{name: "all blocks", chain: w.node(chain.Config{}, 16, 0), height: 16},
		{name: "pruned", chain: w.node(pruning, 22, 20), height: 22},
		{name: "only a snapshot", chain: w.node(pruning, 20, 20), height: 20},
		{name: "behind", chain: w.node(chain.Config{}, 13, 0), height: 13},
		{name: "failing", chain: w.Chain, failure: errors.New("unavailable")},
		{name: "no ledger"},
	}
	// These are the heights that can be restored without the newest file of each kind.
	left := map[string]uint64{genesisKind: 0, changesKind: 14, snapshotKind: 0, chunkKind: 0, blocksKind: 12}
	for kind, left := range left {
		for how, damage := range map[string]func(string) error{"changed": flipBit, "removed": os.Remove} {
			damagedCopy := func(t *testing.T) (to, name string) {
				w.t = t
				to = t.TempDir()
				check(t, os.CopyFS(to, os.DirFS(intact)))
				file := lastChainFile(t, to, kind)
				check(t, damage(file))
				return to, filepath.Base(file)
			}
			t.Run(kind+"/"+how+"/restore", func(t *testing.T) {
				to, name := damagedCopy(t)
				if r, err := Verify(t.Context(), to, ""); err != nil || r.Damaged != 1 || !strings.Contains(r.Damage[0], name) {
					t.Errorf("Verify returns %+v, %v, want the damaged file", r, err)
				}
				if res := w.restoreUpTo(to, left); !strings.Contains(res.ChainDamage, name) {
					t.Errorf("the restore returns %+v, want the damaged file", res)
				}
			})
			for _, source := range sources {
				t.Run(kind+"/"+how+"/"+source.name, func(t *testing.T) {
					to, name := damagedCopy(t)
					w.Chain = source.chain
					w.edit = func([][]byte) error { return source.failure }
					w.chain = w
					if source.chain == nil {
						w.chain = nil
					}
					want := max(left, source.height)
					if kind == genesisKind && source.height > 0 {
						want = max(want, 14) // Every node has the genesis.
					}
					lost := want < 14 || (kind == changesKind && source.height == 0)
					// A copy that begins at block 20 restores the chain, but does not bring the earlier blocks back.
					gap := source.height >= 20 && left < 14 && kind != genesisKind
					unrepaired := lost || gap
					res := w.backup(to)
					if res.ChainHeight != want || res.ChainNewlyDamaged != unrepaired || (res.Repaired == 1) == unrepaired ||
						strings.Contains(res.ChainDamage, name) != unrepaired {
						t.Errorf("the run returns %+v, want block %d and unrepaired = %t", res, want, unrepaired)
					}
					res = w.backup(to)
					if res.ChainHeight != want || res.ChainNewlyDamaged || res.Repaired != 0 {
						t.Errorf("the next run returns %+v, want block %d and no new damage", res, want)
					}
					if source.height == 0 && !strings.Contains(res.ChainDamage, name) {
						t.Errorf("the next run returns %+v, want a reminder of the damage", res)
					}
					if res := w.restoreUpTo(to, want); strings.Contains(res.ChainDamage, name) != lost {
						t.Errorf("the restore returns %+v, want lost = %t", res, lost)
					}
				})
			}
		}
	}
}

// threeBackups returns a destination with the blocks 1 to 6 in three files, and those files in order.
func threeBackups(t *testing.T) (w *ledgerWorld, to string, blocks []string) {
	w, to = newLedgerWorld(t, chain.Config{}), t.TempDir()
	for range 3 {
		w.grow(2)
		w.backup(to)
		blocks = append(blocks, lastChainFile(t, to, blocksKind))
	}
	return w, to, blocks
}

func TestRepairCopiesOnlyTheDamagedBlocks(t *testing.T) {
	w, to, blocks := threeBackups(t)
	check(t, os.Remove(blocks[1]))
	w.items = 0
	if res := w.backup(to); res.Repaired != 1 || w.items != 2 {
		t.Errorf("the run has read %d items and returns %+v, want the 2 blocks of one file", w.items, res)
	}
	check(t, os.RemoveAll(filepath.Join(to, "chain")))
	if res := w.backup(to); res.Repaired != 4 {
		t.Errorf("without the directory, the run returns %+v, want 4 repaired files", res)
	}
	w.restoreChain(target(t, to))
}

func TestRecordedDamageIsRepairedLater(t *testing.T) {
	w, to, blocks := threeBackups(t)
	saved, err := os.ReadFile(blocks[1])
	check(t, err)
	check(t, flipBit(blocks[1]))
	check(t, flipBit(blocks[2]))
	w.chain = nil
	w.work(1)
	w.backup(to)
	// From now on, no listing shows the damage.
	for _, name := range blocks {
		check(t, os.Chtimes(name, time.Time{}, time.Now().Add(-time.Hour)))
	}
	if res := w.backup(to); res.ChainHeight != 2 || res.ChainDamage == "" {
		t.Errorf("the run returns %+v, want the 2 blocks before the damage", res)
	}
	if r, err := Verify(t.Context(), to, ""); err != nil || !strings.Contains(r.ChainDamage, "block 2 of 6") {
		t.Errorf("Verify returns %+v, %v, want a reminder of the damage", r, err)
	}
	check(t, os.WriteFile(blocks[1], saved, 0o600))
	if res := w.backup(to); res.ChainHeight != 4 || !res.ChainNewlyDamaged {
		t.Errorf("with one file put back, the run returns %+v, want the 4 blocks before the other", res)
	}
	w.chain = w
	if res := w.backup(to); res.Repaired != 1 || res.ChainDamage != "" {
		t.Errorf("with the ledger, the run returns %+v, want one repaired file", res)
	}
	w.restoreChain(target(t, to))
}

func TestCopyFromASnapshotReportsTheLostBlocks(t *testing.T) {
	w, to, blocks := threeBackups(t)
	check(t, os.Remove(blocks[1]))
	w.chain = nil
	w.backup(to)
	w.grow(6)
	w.Chain = w.node(pruning, 12, 10)
	w.chain = w
	res := w.backup(to)
	if res.Repaired != 0 || !res.ChainNewlyDamaged || !strings.Contains(res.ChainDamage, "blocks 3 to 6 are lost") {
		t.Errorf("the run returns %+v, want a report of the lost blocks", res)
	}
	w.restoreUpTo(to, 12)
}

func TestAnotherBranchDoesNotReplaceADamagedChain(t *testing.T) {
	w, to, blocks := threeBackups(t)
	check(t, os.Remove(blocks[2]))
	original := w.maker
	w.newChain(chain.Config{})
	w.maker.Grow(1, 2)
	w.grow(7)
	for range 2 {
		w.work(1)
		res := w.backup(to)
		if res.ChainHeight != 4 || res.NewEvents == 0 || !strings.Contains(res.ChainError, "does not continue") {
			t.Errorf("the run returns %+v, want the new events and the destination's 4 blocks", res)
		}
	}
	w.maker = original
	w.restoreUpTo(to, 4)
}

func TestReturnToALedgerRepairsItsChain(t *testing.T) {
	w, to, blocks := threeBackups(t)
	check(t, flipBit(blocks[0]))
	original := w.Chain
	other, err := chain.Open(chain.Config{Dir: t.TempDir(), Genesis: chaintest.New(t, 1, 1).Genesis})
	check(t, err)
	t.Cleanup(func() { check(t, other.Close()) })
	w.Chain = other
	if res := w.backup(to); !res.ChainNewlyDamaged || res.Repaired != 0 {
		t.Errorf("on another ledger, the run returns %+v, want a report of the damage", res)
	}
	w.Chain = original
	if res := w.backup(to); res.Repaired != 1 {
		t.Errorf("the run returns %+v, want one repaired file", res)
	}
	w.restoreChain(target(t, to))
}

func TestRestoreFallsBackToAnEarlierCopyOfTheChain(t *testing.T) {
	w, to, _ := threeBackups(t)
	w.grow(6)
	w.Chain = w.node(pruning, 12, 10)
	w.backup(to)
	check(t, os.Remove(lastChainFile(t, to, chunkKind)))
	if res := w.restoreUpTo(to, 6); !strings.Contains(res.ChainDamage, "block 6 of 12") {
		t.Errorf("the restore returns %+v, want a report of the damage", res)
	}
}

func TestRestoreStopsBeforeABlockThatDoesNotVerify(t *testing.T) {
	w, to, _ := threeBackups(t)
	w.grow(1)
	w.edit = func(items [][]byte) (err error) {
		b := proto.CloneOf(w.maker.Blocks[6])
		b.Certificate.Signatures = b.Certificate.Signatures[:1]
		items[0], err = proto.Marshal(b)
		return err
	}
	_, err := w.tryBackup(to, "")
	check(t, err)
	if res := w.restoreUpTo(to, 6); !strings.Contains(res.ChainDamage, "block 6 of 7") {
		t.Errorf("the restore returns %+v, want a report of the damage", res)
	}
}

func TestRestoreRecordsTheHeightOfTheBackup(t *testing.T) {
	w, intact, _ := threeBackups(t)
	earlier := w.backup(intact)
	w.grow(6)
	w.Chain = w.node(pruning, 12, 10)
	w.backup(intact)
	for _, kind := range []string{genesisKind, snapshotKind, chunkKind, blocksKind} {
		t.Run(kind, func(t *testing.T) {
			w.t = t
			to := t.TempDir()
			check(t, os.CopyFS(to, os.DirFS(intact)))
			files, err := filepath.Glob(filepath.Join(to, "chain", "*", "*."+kind))
			check(t, err)
			for _, name := range files {
				check(t, os.Remove(name))
			}
			cfg := target(t, to)
			cfg.Number = earlier.Number // The key has signed the blocks of later backups too.
			w.restore(cfg)
			seed, err := os.ReadFile(filepath.Join(cfg.Copy.Dir, identity.ServerKey))
			check(t, err)
			key := ed25519.NewKeyFromSeed(seed)
			raw, err := os.ReadFile(filepath.Join(cfg.Copy.Dir, "voted.json"))
			check(t, err)
			var got map[string]uint64
			check(t, json.Unmarshal(raw, &got))
			if want := map[string]uint64{fmt.Sprintf("%x %s", key.Public(), chaintest.ChainID): 12}; !maps.Equal(got, want) {
				t.Errorf("the restore has recorded %v, want %v", got, want)
			}
		})
	}
}
