package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// largeWorld returns a world in which a blob of largeBytes has four pieces.
func largeWorld(t *testing.T) *world {
	w := newWorld(t)
	w.pieceBytes = 100_000
	w.work(2)
	return w
}

const largeBytes = 350_000

// largeGroups returns the groups of large blobs that have not been replaced.
func largeGroups(t *testing.T, at string) (all []group) {
	a, err := openArchive(t.Context(), at)
	check(t, err)
	defer a.Close()
	c, err := a.readAll(t.Context())
	check(t, err)
	for _, m := range c.manifests {
		for _, g := range m.Content {
			if g.isLarge() && !c.replaced[g.Packs[0].Name] {
				all = append(all, g)
			}
		}
	}
	if len(all) > 0 && a.header.Format != largeFormat {
		t.Errorf("the destination has format %d, which earlier releases would misread", a.header.Format)
	}
	return all
}

func TestLargeBlobsAreCopiedInPiecesAndDeleted(t *testing.T) {
	w, to := largeWorld(t), t.TempDir()
	kept := w.job(w.put(w.bytes(largeBytes)))
	data := w.bytes(largeBytes)
	deleted := w.job(w.put(data))
	w.job(kept)
	w.backup(to)
	if groups := largeGroups(t, to); len(groups) != 2 || len(groups[0].Packs) != 4 {
		t.Fatalf("the large blobs have the groups %+v", groups)
	}
	w.restore(target(t, to))

	w.announce(kept, deleted)()
	w.backup(to)
	if holds(t, to, data[:1000]) || holds(t, to, data[largeBytes-1000:]) {
		t.Error("the destination still has a piece of the deleted blob")
	}
	w.restore(target(t, to))
}

func TestDamagedPieceOrIndexIsRepaired(t *testing.T) {
	w, to := largeWorld(t), t.TempDir()
	w.job(w.put(w.bytes(largeBytes)))
	first := w.backup(to)
	check(t, os.Remove(filepath.Join(to, largeGroups(t, to)[0].Packs[2].Name)))
	_, err := Restore(t.Context(), target(t, to))
	wantError(t, err, ErrDamaged, "--skip-damaged")
	w.backup(to)
	check(t, os.Remove(filepath.Join(to, largeGroups(t, to)[0].Index.Name)))
	w.backup(to)
	cfg := target(t, to)
	cfg.Number = first.Number
	w.restore(cfg)
}

func TestLargeBlobThatIsLostDuringItsCopyIsMissing(t *testing.T) {
	w, to := largeWorld(t), t.TempDir()
	w.backup(to)
	ref := w.job(w.put(w.bytes(largeBytes)))
	w.before = func() error {
		if w.fetched == 2 {
			w.lose(ref)
		}
		return nil
	}
	if res := w.backup(to); res.Missing != 1 || len(largeGroups(t, to)) > 0 {
		t.Errorf("got %+v, want one missing blob", res)
	}
}

func TestEarlierClientIsRefusedALargeBlob(t *testing.T) {
	w := largeWorld(t)
	req := &operatorv1.ReadBackupContentRequest{Sha256: [][]byte{w.put(w.bytes(largeBytes)).Sha256}}
	if _, err := w.ReadBackupContent(t.Context(), req); err == nil || !strings.Contains(err.Error(), "upgrade") {
		t.Errorf("got %v", err)
	}
}
