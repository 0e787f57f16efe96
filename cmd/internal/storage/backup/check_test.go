package backup

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

func flipBit(name string) error {
	data, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	data[len(data)-5] ^= 1
	return os.WriteFile(name, data, 0o600)
}

func objectsOf(t *testing.T, dir, kind string) []string {
	names, err := filepath.Glob(filepath.Join(dir, "data", "*", "*."+kind))
	check(t, err)
	return names
}

func TestRunRepairsDamageOrFails(t *testing.T) {
	soaktest.SkipShort(t)
	w, intact := newWorld(t), t.TempDir()
	w.limits.recentCommit = 1
	w.work(3)
	w.backup(intact)
	w.job(w.put(w.bytes(200)))
	latest := manifestName(w.backup(intact).Number)
	for path := range files(t, intact) {
		name := filepath.ToSlash(path[len(intact)+1:])
		for how, damage := range map[string]func(string) error{
			"changed":   flipBit,
			"truncated": func(name string) error { return os.Truncate(name, 9) },
			"removed":   os.Remove,
		} {
			if name == ".lock" {
				continue
			}
			t.Log(name, "is", how)
			to := t.TempDir()
			check(t, os.CopyFS(to, os.DirFS(intact)))
			check(t, damage(filepath.Join(to, name)))
			isObject := strings.HasPrefix(name, dataDir)
			if !isObject && name != plainKeysFile && (name != latest || how != "removed") {
				if _, err := w.tryBackup(to, ""); !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrRefused) {
					t.Fatalf("the run returns %v", err)
				}
				continue
			}
			if res := w.backup(to); isObject && res.Repaired != 1 {
				t.Fatalf("got %+v, want one repaired file", res)
			}
			w.restore(target(t, to))
		}
	}
}

func TestLossesThatCannotBeRepaired(t *testing.T) {
	for _, pattern := range []string{"data/*1/*", "manifests/*", "data/*/*.journal"} {
		w, to := newWorld(t), t.TempDir()
		w.lose(w.work(6)[0])
		w.backup(to)
		names, err := filepath.Glob(filepath.Join(to, pattern))
		check(t, err)
		for _, name := range names {
			check(t, os.Remove(name))
		}
		_, err = w.tryBackup(to, "")
		wantError(t, err, ErrDamaged, "new destination")
	}
}

func TestContentThatBothSidesHaveLostIsMissing(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	input := w.job(w.put(w.bytes(200)))
	w.backup(to)
	w.lose(input)
	check(t, os.Remove(objectsOf(t, to, "pack")[0]))
	if res := w.backup(to); res.NewlyMissing != 1 {
		t.Errorf("got %+v, want one missing blob", res)
	}
}

func TestDamageThatNoListingShows(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	w.work(3)
	w.backup(to)
	w.backup(to)
	all, events := objectsOf(t, to, "*"), objectsOf(t, to, "events")
	rot := func() {
		check(t, flipBit(events[len(events)-1]))
		for _, name := range all {
			check(t, os.Chtimes(name, time.Time{}, time.Now().Add(-time.Hour)))
		}
	}
	repaired := func(readAll bool) int64 {
		res, err := Run(t.Context(), Config{Source: w, Destination: to, ReadAll: readAll, limits: w.limits})
		check(t, err)
		return res.Repaired
	}
	rot()
	if got := []int64{repaired(false), repaired(true)}; !slices.Equal(got, []int64{0, 1}) {
		t.Errorf("without a budget, a run and one that reads all have repaired %d files", got)
	}
	rot()
	w.limits.checkBytes = 1
	for runs := 1; repaired(false) == 0; runs++ {
		if runs == len(all) {
			t.Fatalf("%d runs have not read each object once", runs)
		}
	}
}

func TestUncommittedPacksDoNotTakeTheSpaceOfTheNextRun(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	w.limits.commitBytes = 1 << 30
	w.limits.objectBytes = 32 << 10
	w.work(1)
	w.work(3)
	killed := t.TempDir()
	w.before = func() error {
		if len(objectsOf(t, to, "pack")) == 0 {
			return nil
		}
		check(t, os.CopyFS(killed, os.DirFS(to)))
		return errInterrupted
	}
	_, err := w.tryBackup(to, "")
	wantError(t, err, errInterrupted, "")
	if left := objectsOf(t, to, "*"); len(left) > 0 {
		t.Errorf("a failed run has left %q", left)
	}

	leftover := objectsOf(t, killed, "pack")[0]
	w.before = func() error {
		if _, err := os.Stat(leftover); err == nil && w.fetched > 0 {
			return errors.New("content is copied while the pack of a killed run exists")
		}
		return nil
	}
	w.backup(killed)
	w.restore(target(t, killed))
}

func TestEncryptedKeysAreCheckedAndTheirReplacementIsReported(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	run := func(passphrase string, replaces bool) {
		t.Helper()
		if res, err := w.tryBackup(to, passphrase); err != nil || res.KeysReplaced != replaces {
			t.Fatalf("with %q, the run returns %+v, %v", passphrase, res, err)
		}
		if r, err := Verify(t.Context(), to, ""); err != nil || r.Damaged > 0 || !r.KeysUnchanged {
			t.Fatalf("Verify returns %+v, %v", r, err)
		}
	}
	run("sesame", false)
	run("sesame", false)
	if _, err := w.tryBackup(to, "sesam"); !errors.Is(err, ErrRefused) {
		t.Fatalf("with a mistyped passphrase, the run returns %v", err)
	}
	run("sesame", false)
	change := Config{Source: w, Destination: to, Passphrase: "barley", ChangePassphrase: true}
	if res, err := Run(t.Context(), change); err != nil || !res.KeysReplaced {
		t.Fatalf("the change of the passphrase returns %+v, %v", res, err)
	}
	run("barley", false)
	check(t, flipBit(filepath.Join(to, encryptedKeysFile)))
	if r, err := Verify(t.Context(), to, ""); err != nil || r.Damaged != 1 {
		t.Errorf("for damaged keys, Verify returns %+v, %v", r, err)
	}
	run("barley", true)
	cfg := target(t, to)
	cfg.Passphrase = "barley"
	w.restore(cfg)
}
