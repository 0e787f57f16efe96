package backup

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// failingLog fails all appends after a number of them, as if the process were killed. Like EventStoreDB, it
// cannot store content.
type failingLog struct {
	events.Log
	events.Backward
	left *int
}

func (l failingLog) Append(ctx context.Context, stream string, want events.Expect, drafts ...events.Draft) (events.Appended, error) {
	if *l.left--; *l.left < 0 && stream != events.PackStream {
		if *l.left == -1 { // Only the answer is lost.
			_, _ = l.Log.Append(ctx, stream, want, drafts...)
		}
		return events.Appended{}, errInterrupted
	}
	return l.Log.Append(ctx, stream, want, drafts...)
}

func TestInterruptedRestoreCannotBeServedAndIsContinued(t *testing.T) {
	w, from := newWorld(t), t.TempDir()
	w.work(3)
	backup := w.backup(from)
	cfg, left := target(t, from), 0
	log := cfg.Copy.Target.Log
	cfg.Copy.Target.Log = failingLog{log, log.(events.Backward), &left}
	for attempt := 1; ; attempt++ {
		left = 0
		res, err := Restore(t.Context(), cfg)
		if err == nil {
			if res.Kept != backup.Events || attempt < 8 {
				t.Errorf("attempt %d has restored %+v", attempt, res)
			}
			break
		}
		if !errors.Is(err, errInterrupted) || attempt > 50 {
			t.Fatalf("attempt %d: %v", attempt, err)
		}
		wantError(t, storage.RefuseBackup(cfg.Copy.Dir), storage.ErrMismatch, "shardy restore")
		if move, err := storage.LastMove(t.Context(), log); err != nil || move.Usable() && move.State != storage.Arrived {
			t.Fatalf("attempt %d: another data directory could serve the log: %v", attempt, err)
		}
		elsewhere := cfg
		elsewhere.Copy.Bucket = t.TempDir()
		_, err = Restore(t.Context(), elsewhere)
		wantError(t, err, ErrRefused, "other arguments")
	}
	if all, _, err := transparency.Restores(t.Context(), log, testKeys.public()); err != nil || len(all) != 1 {
		t.Errorf("the log records the restores %+v, %v", all, err)
	}
	restored := worldOf(t, cfg.Copy.Target.Log, storage.BlobDir(cfg.Copy.Dir))
	for sum := range w.live {
		if has, err := restored.Blobs.Has(t.Context(), sum); !has {
			t.Errorf("the blob %x was not restored: %v", sum, err)
		}
	}
}

// Settlement skips the jobs that the ledger has forgotten by their time, and would otherwise pay them again.
func TestRestoredEventsKeepTheirTimes(t *testing.T) {
	w, from := newWorld(t), t.TempDir()
	w.work(1)
	backup := w.backup(from)
	restoredAt := time.Now()
	restored, _ := w.restore(target(t, from))
	move, err := storage.LastMove(t.Context(), restored.Log)
	check(t, err)
	var earlier int64
	for r, err := range storage.OriginalTimes(restored.Log, move).ReadAll(t.Context(), 0, events.Filter{}) {
		if check(t, err); r.Time.Before(restoredAt) {
			earlier++
		}
	}
	if earlier != backup.Events {
		t.Errorf("%d of %d events have a time before the restore", earlier, backup.Events)
	}
}

func TestRestoreRefusesATargetThatIsNotEmpty(t *testing.T) {
	w, from := newWorld(t), t.TempDir()
	w.backup(from)
	for text, change := range map[string]func(*RestoreConfig){
		"the data directory": func(c *RestoreConfig) { c.Copy.Dir = from },
		"the blob store":     func(c *RestoreConfig) { c.Copy.Bucket = from },
		"the log":            func(c *RestoreConfig) { c.Copy.Target.Log = w.Log },
	} {
		cfg, before := target(t, from), len(files(t, from))
		dir := cfg.Copy.Dir
		change(&cfg)
		_, err := Restore(t.Context(), cfg)
		wantError(t, err, ErrRefused, text)
		if _, err := os.Stat(dir); err == nil || len(files(t, from)) != before {
			t.Errorf("the refusal of %s has written files", text)
		}
	}
	_, err := Restore(t.Context(), target(t, t.TempDir()))
	wantError(t, err, ErrNoBackup, "")
}

func TestRestoreRecordsTheKnownLoss(t *testing.T) {
	w, from := newWorld(t), t.TempDir()
	w.work(1)
	backup, cfg := w.backup(from), target(t, from)
	cfg.Checkpoints = [][]byte{w.checkpoint()}
	if _, res := w.restore(cfg); res.Published != 0 {
		t.Errorf("a checkpoint of the kept events is recorded as a loss: %+v", res)
	}
	w.append("shard-1", &eventv1.ShardTaken{})
	cfg = target(t, from)
	cfg.Checkpoints = [][]byte{w.checkpoint()}
	if _, res := w.restore(cfg); res.Published != backup.Events+1 || res.By != "anna" || !strings.Contains(res.String(), "covers 1 lost event") {
		t.Errorf("got %+v", res)
	}
	foreign, err := checkpoint.Sign(checkpoint.Head{Origin: "other", Size: 1}, keys{"server.key": make([]byte, 32)}.server())
	check(t, err)
	cfg = target(t, from)
	cfg.Checkpoints = [][]byte{foreign}
	_, err = Restore(t.Context(), cfg)
	wantError(t, err, ErrRefused, "is not one of the deployment")
}

func TestVerifyNoticesDamageToAnyFile(t *testing.T) {
	w, at := newWorld(t), t.TempDir()
	w.lose(w.work(3)[0])
	w.backup(at)
	w.work(1)
	latest := filepath.Join(at, manifestName(w.backup(at).Number))
	for name, data := range files(t, at) {
		if base := filepath.Base(name); base == ".lock" || base == storage.BackupFile {
			continue
		}
		changed := slices.Clone(data)
		changed[len(data)/2] ^= 1
		for how, damage := range map[string]func() error{
			"changed":   func() error { return os.WriteFile(name, changed, 0o600) },
			"truncated": func() error { return os.WriteFile(name, data[:len(data)-1], 0o600) },
			"removed":   func() error { return os.Remove(name) },
		} {
			check(t, damage())
			r, err := Verify(t.Context(), at, "")
			// Without its latest manifest, a destination is that of an interrupted run.
			if r.Damaged == 0 && !errors.Is(err, ErrDamaged) && (name != latest || how != "removed") {
				t.Errorf("%s was %s, but Verify returns %+v, %v", name, how, r, err)
			}
			check(t, os.WriteFile(name, data, 0o600))
		}
	}
}

func TestRestoreOfADamagedBackup(t *testing.T) {
	w, from := newWorld(t), t.TempDir()
	w.limits = limits{}
	w.work(1)
	first := w.backup(from)
	kept := maps.Clone(w.live)
	w.work(1)
	second := w.backup(from)
	w.live = kept
	remove := func(kind string) {
		names, err := filepath.Glob(filepath.Join(from, dataPrefix(second.Number), "*."+kind))
		check(t, errors.Join(err, os.Remove(names[0])))
	}

	remove("pack")
	cfg := target(t, from)
	_, err := Restore(t.Context(), cfg)
	wantError(t, err, ErrDamaged, "--skip-damaged")
	cfg.SkipDamaged = true
	if _, res := w.restore(cfg); res.SkippedPacks != 1 || res.Kept != second.Events {
		t.Errorf("got %+v", res)
	}

	remove("events")
	cfg = target(t, from)
	cfg.SkipDamaged = true
	_, err = Restore(t.Context(), cfg)
	wantError(t, err, ErrDamaged, "--backup")

	check(t, os.WriteFile(filepath.Join(from, manifestName(second.Number)), nil, 0o600))
	cfg = target(t, from)
	_, err = Restore(t.Context(), cfg)
	wantError(t, err, ErrDamaged, "--backup 1")
	cfg.Number = first.Number
	if _, res := w.restore(cfg); res.Kept != first.Events {
		t.Errorf("got %+v", res)
	}
}

func TestDamagedPackWithDeletedContentIsReplacedFromTheOrchestrator(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	inputs := []*eventv1.BlobRef{w.job(w.put(w.bytes(200))), w.job(w.put(w.bytes(200)))}
	w.backup(to)
	packs, err := filepath.Glob(filepath.Join(to, "data", "*", "*.pack"))
	check(t, errors.Join(err, os.Truncate(packs[0], 300)))
	w.announce(inputs[0], inputs[1])()
	w.backup(to)
	w.restore(target(t, to))
}
