package backup

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/logcopy"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// forgetAllBut makes w expect that a restore has no other content than that in kept.
func (w *world) forgetAllBut(kept map[[32]byte][]byte) {
	for sum, data := range w.live {
		if kept[sum] == nil {
			w.gone[sum] = data
			delete(w.live, sum)
		}
	}
}

func TestEarlierBackupFindsItsContentBehindADamagedManifest(t *testing.T) {
	w, from := newWorld(t), t.TempDir()
	w.limits = limits{}
	inputs := w.work(3)
	first, kept := w.backup(from), maps.Clone(w.live)
	w.work(1)
	second := w.backup(from)
	w.work(1)
	w.announce(inputs[0], inputs[1])()
	w.backup(from)
	w.forgetAllBut(kept)
	cfg := target(t, from)
	cfg.Number = first.Number
	w.restore(cfg)

	check(t, os.WriteFile(filepath.Join(from, manifestName(second.Number)), nil, 0o600))
	cfg = target(t, from)
	cfg.Number = first.Number
	w.restore(cfg)
	if r, err := Verify(t.Context(), from, ""); err != nil || r.Damaged != 1 {
		t.Errorf("Verify returns %+v, %v, want only the damaged manifest", r, err)
	}
}

func TestContentOfALostHistoryIsNeitherRestoredNorKept(t *testing.T) {
	for name, pageBytes := range map[string]int{"with events": 600, "before any event": 1 << 20} {
		t.Run(name, func(t *testing.T) {
			w, to := newWorld(t), t.TempDir()
			w.work(2)
			first, kept := w.backup(to), maps.Clone(w.live)
			inputs := w.work(30)
			again := w.live[[32]byte(inputs[0].Sha256)]
			w.pageBytes = pageBytes
			w.before = func() error {
				if _, err := os.Stat(filepath.Join(to, manifestName(first.Number+1))); err == nil {
					return errInterrupted
				}
				return nil
			}
			_, err := w.tryBackup(to, "")
			wantError(t, err, errInterrupted, "")
			if !holds(t, to, again) {
				t.Fatal("the interrupted run has stored nothing")
			}

			w.forgetAllBut(kept)
			restored, _ := w.restore(target(t, to))
			restored.gone = w.gone
			restored.job(restored.put(again))
			restored.backup(to)
			for sum, data := range restored.gone {
				if holds(t, to, data) {
					t.Errorf("the destination still has the blob %x", sum)
				}
			}
			restored.restore(target(t, to))
		})
	}
}

func TestReadersFollowAConcurrentReplacement(t *testing.T) {
	w, at := newWorld(t), t.TempDir()
	w.limits = limits{}
	inputs := w.work(3)
	w.backup(at)
	kept := maps.Clone(w.live)
	a, err := openArchive(t.Context(), at)
	check(t, err)
	defer a.Close()
	stale, err := a.readAll(t.Context())
	check(t, err)

	cfg, replaced := target(t, at), false
	cfg.Copy.Progress = func(phase logcopy.Phase, _, _ int64) {
		if phase == logcopy.CopyingContent && !replaced {
			replaced = true
			w.work(1)
			w.announce(inputs[0], inputs[1])()
			w.backup(at)
			w.forgetAllBut(kept)
		}
	}
	w.restore(cfg)

	var r Report
	check(t, a.verifyGroup(t.Context(), &stale, stale.manifests[0].Content[0], &r))
	if !replaced || r.Damaged > 0 {
		t.Errorf("replaced: %t, damage: %q", replaced, r.Damage)
	}
}

func TestEarlierBackupDoesNotNeedTheOtherPacksOfLaterOnes(t *testing.T) {
	w, from := newWorld(t), t.TempDir()
	w.limits = limits{}
	w.work(1)
	cfg, kept := target(t, from), maps.Clone(w.live)
	cfg.Number = w.backup(from).Number
	w.append(w.stream("job"), &eventv1.TaskVerified{Output: w.put(w.bytes(200))})
	packs, err := filepath.Glob(filepath.Join(from, dataPrefix(w.backup(from).Number), "*.pack"))
	check(t, errors.Join(err, os.Remove(packs[0])))
	w.forgetAllBut(kept)
	w.restore(cfg)
}

func TestBackupEndsAlthoughStatesAreErasedAllTheTime(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	w.pageBytes = 1 << 20
	input := w.work(1)[0]
	chain := w.stream("job")
	state := w.job(w.put(w.bytes(300)))
	w.before = func() error {
		if w.deletions > 100 {
			return errors.New("the backup does not end")
		}
		next := w.put(w.bytes(300))
		w.append(chain, &eventv1.SegmentsRecorded{Held: []*eventv1.BlobRef{next}, Released: []*eventv1.BlobRef{state}})
		w.announce(input, state)()
		w.lose(state)
		state = next
		return nil
	}
	if res := w.backup(to); res.Missing > 0 {
		t.Errorf("%d released states count as missing", res.Missing)
	}
	w.before = func() error { return nil }
	if res := w.backup(to); res.Missing > 0 {
		t.Errorf("%d released states count as missing in the next backup", res.Missing)
	}
	w.restore(target(t, to))
}
