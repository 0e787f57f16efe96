package backup

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/internal/storage/logcopy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/projections/openwork"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

var quiet = slog.New(slog.DiscardHandler)

// returning is an upload that is released in every period, so its stream begins again after each drop.
var returning = "content-" + hex.EncodeToString(bytes.Repeat([]byte{7}, 32))

// period adds work that stays, uploads that can be dropped, and two workers whose streams can be truncated. The workers
// are caught within the same gap, so the open work needs two positions there.
func (w *world) period() {
	w.work(2)
	for _, stream := range []string{returning, fmt.Sprintf("content-%x", w.bytes(32))} {
		w.append(stream, &eventv1.ContentClaimed{Owner: "lab"})
		w.append(stream, &eventv1.ClaimReleased{Owner: "lab"})
		w.job(w.put(w.bytes(100)))
	}
	workers := []string{fmt.Sprintf("worker-%064x", 1), fmt.Sprintf("worker-%064x", 2)}
	for _, stream := range workers {
		w.append(stream, &eventv1.ReliabilityChanged{Delta: &eventv1.Tally{Contradicted: 1}})
	}
	for _, stream := range workers {
		w.append(stream, &eventv1.WorkerConnected{}, &eventv1.WorkerSnapshotTaken{Connected: true})
	}
	w.job(w.put(w.bytes(100)))
}

// policy allows every drop. All sizes count as signed.
func policy() horizon.Policy {
	return horizon.Policy{
		Limit: horizon.Limit{Before: time.Now().Add(time.Hour), Position: math.MaxUint64, Leaves: math.MaxUint64},
		Signed: func(_ context.Context, first, last uint64) (sizes []uint64, _ error) {
			for size := first; size <= min(last, 1000); size++ {
				sizes = append(sizes, size)
			}
			return sizes, nil
		},
	}
}

// tryDrop makes the drops that a policy allows, and returns their number.
func (w *world) tryDrop(p horizon.Policy) (drops int) {
	w.t.Helper()
	h := horizon.New(w.Log.(horizon.Log), quiet)
	for ; ; drops++ {
		moved, err := h.Step(w.t.Context(), p)
		check(w.t, err)
		if moved == nil {
			return drops
		}
	}
}

func (w *world) drop(p horizon.Policy) {
	w.t.Helper()
	if w.tryDrop(p) == 0 {
		w.t.Fatal("nothing was dropped")
	}
}

func (w *world) schedule(to string) *Schedule {
	s, err := NewSchedule(w.t.Context(), ScheduleConfig{Destination: to, Log: w.Log, Logger: quiet, Source: func(string) Source { return w }})
	check(w.t, err)
	return s
}

// held returns the policy of an orchestrator with the destination.
func (w *world) held(to string) horizon.Policy {
	w.t.Helper()
	p := policy()
	p.Backup = Name(to)
	var err error
	p.Leaves, err = w.schedule(to).Held(w.t.Context())
	check(w.t, err)
	return p
}

// describe lists a log's events and gaps up to a restore, its horizon, and the open work that its base yields. Positions
// are replaced by the numbers of the records.
func describe(t *testing.T, log events.Log) (lines []string) {
	t.Helper()
	ctx := t.Context()
	var positions []events.Position
	for r, err := range log.ReadAll(ctx, 0, events.Filter{}) {
		check(t, err)
		switch {
		case r.IsGap():
			lines = append(lines, fmt.Sprintf("gap %x", r.Data))
		case rooms.Owns(r.Stream) && r.Stream != actors.RestoresAddress.Stream():
			lines = append(lines, fmt.Sprint(r.Stream, r.Rev, transparency.LeafHash(r)))
		default:
			continue
		}
		positions = append(positions, r.Pos)
	}
	number := func(pos events.Position) string { return fmt.Sprint(slices.BinarySearch(positions, pos)) }
	base, err := logread.Horizon(ctx, log)
	check(t, err)
	open, err := openwork.Open(ctx, "", log, openwork.Options{Logger: quiet})
	check(t, err)
	lines = append(lines, fmt.Sprint(base.GetNumber(), base.GetSize(), base.GetDropped(), number(events.Position(base.GetPosition()))),
		fmt.Sprint(open.OpenJobs(), number(open.Since())))
	for _, pos := range positions {
		lines = append(lines, fmt.Sprint(open.Distrusted(append(make([]byte, 31), 2), pos)))
	}
	return lines
}

func (w *world) wantSameLog(log events.Log) {
	w.t.Helper()
	got, want := describe(w.t, log), describe(w.t, w.Log)
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			w.t.Fatalf("line %d of the copy is %q, want %q", i, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		w.t.Fatalf("the copy has %d lines, want %d", len(got), len(want))
	}
}

func (w *world) restoreAndCompare(from string) *world {
	w.t.Helper()
	restored, _ := w.restore(target(w.t, from))
	w.wantSameLog(restored.Log)
	return restored
}

// wholeHistory returns a deployment with several drops, and a destination that has all its events.
func wholeHistory(t *testing.T) (*world, string) {
	w, to := newWorld(t), t.TempDir()
	for range 3 {
		w.period()
		w.backup(to)
		w.drop(w.held(to))
	}
	if res := w.backup(to); res.Dropped > 0 || res.StartedOver {
		t.Fatalf("the backup lacks events: %+v", res)
	}
	return w, to
}

// lateStart returns a deployment with several drops, and a destination that was first used after some of them.
func lateStart(t *testing.T) (*world, string) {
	w, to := newWorld(t), t.TempDir()
	for range 3 {
		w.period()
		w.drop(policy())
	}
	if res := w.backup(to); res.Dropped == 0 || res.StartedOver {
		t.Fatalf("the first backup is %+v", res)
	}
	w.restoreAndCompare(to)
	w.period()
	w.backup(to)
	w.drop(w.held(to))
	w.backup(to)
	return w, to
}

var histories = map[string]func(*testing.T) (*world, string){"whole history": wholeHistory, "late start": lateStart}

func TestRestoreHasTheGapsOfTheOriginal(t *testing.T) {
	for name, history := range histories {
		t.Run(name, func(t *testing.T) {
			w, to := history(t)
			restored := w.restoreAndCompare(to)
			restored.period()
			if res := restored.backup(to); res.StartedOver {
				t.Errorf("the restored deployment has not continued its destination: %+v", res)
			}
			restored.drop(restored.held(to))
			restored.backup(to)
			restored.restoreAndCompare(to)

			local := target(t, to)
			local.Copy.Target = logcopy.Side{}
			_, err := Restore(t.Context(), local)
			check(t, err)
			log, err := pebblelog.Open(storage.LogDir(local.Copy.Dir), pebblelog.Options{Logger: quiet})
			check(t, err)
			defer log.Close()
			restored.wantSameLog(log)
			if header := files(t, to)[filepath.Join(to, storage.BackupFile)]; !bytes.Contains(header, []byte(`"format":2`)) {
				t.Errorf("an earlier release would accept the header %s", header)
			}
		})
	}
}

// A dyingLog fails one write, before or after it has taken effect.
type dyingLog struct {
	horizon.Log
	events.Backward
	left    *int
	written bool
	err     error
}

func (l dyingLog) write(do func() error) error {
	*l.left--
	switch {
	case *l.left != 0:
		return do()
	case l.written:
		return errors.Join(do(), l.err)
	}
	return l.err
}

func (l dyingLog) Append(ctx context.Context, stream string, want events.Expect, drafts ...events.Draft) (at events.Appended, _ error) {
	err := l.write(func() (err error) {
		at, err = l.Log.Append(ctx, stream, want, drafts...)
		return err
	})
	return at, err
}

func (l dyingLog) Drop(ctx context.Context, d events.Drop) error {
	return l.write(func() error { return l.Log.Drop(ctx, d) })
}

func TestRestoreWithDropsIsContinuedAfterAnyWrite(t *testing.T) {
	for name, history := range histories {
		t.Run(name, func(t *testing.T) {
			w, to := history(t)
			for n, left := 1, 0; left <= 0; n++ {
				log := memlog.New()
				left = n
				cfg := target(t, to)
				cfg.Copy.Target.Log = dyingLog{Log: log, Backward: log, left: &left, written: true, err: errInterrupted}
				if _, err := Restore(t.Context(), cfg); left <= 0 {
					wantError(t, err, errInterrupted, "")
					w.restore(cfg)
				}
				w.wantSameLog(log)
			}
		})
	}
}

func TestRestoreRefusesALogThatCannotDrop(t *testing.T) {
	_, to := wholeHistory(t)
	cfg := target(t, to)
	log := memlog.New()
	cfg.Copy.Target.Log = struct{ events.Log }{log}
	_, err := Restore(t.Context(), cfg)
	wantError(t, err, logcopy.ErrRefused, "history was dropped")
	if head, _ := log.Head(t.Context()); head != 0 || checkEmptyDir(cfg.Copy.Dir) != nil {
		t.Error("the refused restore has written to its target")
	}
}

// upload adds an upload, and returns a function that releases and erases it.
func (w *world) upload(data []byte) (erase func()) {
	ref := w.put(data)
	stream := fmt.Sprintf("content-%x", ref.Sha256)
	w.append(stream, &eventv1.ContentClaimed{Owner: "lab"})
	return func() {
		w.append(stream, &eventv1.ClaimReleased{Owner: "lab"})
		spared := w.put(w.bytes(10))
		delete(w.live, [32]byte(spared.Sha256))
		w.announce(spared, ref)()
		w.lose(ref)
		w.append(deletion.Address(w.deletions).Stream(), &eventv1.ErasureCompleted{}, &eventv1.DeletionFinished{})
	}
}

func TestDestinationThatFellBehindStartsOver(t *testing.T) {
	for n, interrupted := 1, true; interrupted; n += 3 {
		w, own, other := newWorld(t), t.TempDir(), t.TempDir()
		secret := w.bytes(400)
		erase := w.upload(secret)
		w.period()
		first := w.backup(other)
		w.backup(own)
		erase()
		w.period()
		w.backup(own)
		w.drop(w.held(own))
		if holds(t, own, secret) || !holds(t, other, secret) {
			t.Fatal("the deleted content is in the wrong destination")
		}

		w.atCall(n, interrupt)
		res, err := w.tryBackup(other, "")
		interrupted = err != nil
		if interrupted {
			wantError(t, err, errInterrupted, "")
			if r, err := Verify(t.Context(), other, ""); err != nil || r.Damaged > 0 || r.Summary != first.Summary {
				t.Fatalf("after an interruption at read %d, Verify returns %+v, %v", n, r, err)
			}
			res = w.backup(other)
		}
		w.atCall(0, nil)
		if !res.StartedOver || res.Dropped == 0 || res.Missing > 0 || holds(t, other, secret) {
			t.Fatalf("after an interruption at read %d, the backup is %+v, or has the deleted content", n, res)
		}
		w.restoreAndCompare(other)
		earlier := target(t, other)
		earlier.Number = first.Number
		if res, err := Restore(t.Context(), earlier); err != nil || res.Kept != first.Events {
			t.Fatalf("the restore of the earlier backup returns %+v, %v", res, err)
		}
	}
}

func TestStartingOverNeedsNeitherTheLastEventNorTheCheckpoint(t *testing.T) {
	for _, c := range []struct{ lastDropped, signed bool }{{false, false}, {true, true}, {true, false}} {
		w, to := newWorld(t), t.TempDir()
		w.period()
		if c.lastDropped {
			w.append(returning, &eventv1.ContentClaimed{Owner: "lab"}, &eventv1.ClaimReleased{Owner: "lab"})
		}
		if !c.signed {
			w.signed = []byte{}
		}
		_, err := w.tryBackup(to, "")
		check(t, err)
		w.signed = nil
		w.period()
		w.drop(policy())
		if res := w.backup(to); !res.StartedOver {
			t.Errorf("%+v: the backup is %+v", c, res)
		}
	}
}

// The orchestrator may not know the size of the destination's checkpoint, so that a dropped subtree extends across it.
func TestStartingOverWithinADroppedSubtree(t *testing.T) {
	unsigned := policy()
	unsigned.Signed = nil
	for before := 1; before <= 8; before++ {
		w, to := newWorld(t), t.TempDir()
		uploads := func(n int) {
			for range n {
				w.append(fmt.Sprintf("content-%x", w.bytes(32)), &eventv1.ContentClaimed{Owner: "lab"}, &eventv1.ClaimReleased{Owner: "lab"})
			}
		}
		w.work(1)
		uploads(before)
		w.backup(to)
		uploads(16)
		w.work(1)
		w.drop(unsigned)
		if res := w.backup(to); !res.StartedOver {
			t.Errorf("after %d uploads, the backup is %+v", before, res)
		}
	}
}

func TestOnlyTheEndOfAnEarlierTreeEscapesComparison(t *testing.T) {
	grow := func(size, changed int64) (f transparency.Frontier) {
		for i := range size {
			f.Add(transparency.LeafHash(events.Record{Rev: uint64(i), Draft: events.Draft{JSON: i == changed}}))
		}
		return f
	}
	const size = 0b10110
	earlier := grow(size, -1)
	for n := range int64(2 * size) {
		for changed := int64(-1); changed < n; changed++ {
			want := changed >= 0 && (n == 0b10000 || n == 0b10100 || n == size)
			if got := contradicts(grow(n, changed), earlier); got != want {
				t.Errorf("%d leaves, of which %d is changed: got %t", n, changed, got)
			}
		}
	}
}

// The second backup is a restored orchestrator's, which lists the sizes that the restore has given to its tree.
func TestSizesOfCheckpointsSurviveRestores(t *testing.T) {
	ctx := t.Context()
	w, to := newWorld(t), t.TempDir()
	var signed []uint64
	w.Signed = func(_ context.Context, first uint64) []uint64 {
		from, _ := slices.BinarySearch(signed, first)
		return signed[from:min(from+2, len(signed))]
	}
	var want []uint64
	for range 3 {
		w.period()
		head, err := checkpoint.Read(w.checkpoint())
		check(t, err)
		size := uint64(head.Size)
		want = append(want, size-9, size-4, size-3, size)
		signed = append(slices.Clone(want), size+1) // The last one is beyond the backup.
		w.backup(to)
	}
	for range 2 {
		cfg := target(t, to)
		restored, _ := w.restore(cfg)
		tree, err := transparency.Open(ctx, filepath.Join(cfg.Copy.Dir, storage.TreeDir), restored.Log, testKeys.server(),
			transparency.Options{Logger: quiet, OwnStreams: true})
		check(t, err)
		restored.Signed = func(ctx context.Context, first uint64) []uint64 {
			sizes, err := tree.SignedSizes(ctx, first, math.MaxUint64)
			check(t, err)
			return sizes
		}
		if got, err := tree.SignedSizes(ctx, 0, want[len(want)-1]); err != nil || !slices.Equal(got, want) {
			t.Fatalf("the restored tree has the sizes %v, %v; want %v", got, err, want)
		}
		w, to = restored, t.TempDir()
		w.backup(to)
		check(t, tree.Close())
	}
}

func FuzzSizeList(f *testing.F) {
	f.Add([]byte{1, 0x80, 1}, int64(129))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 2}, int64(9))
	f.Fuzz(func(t *testing.T, list []byte, limit int64) {
		if limit < 0 || !sizeList(list).endsBy(limit) {
			return
		}
		var previous uint64
		for size := range sizeList(list).all {
			if size <= previous || size > uint64(limit) {
				t.Fatalf("%d follows %d", size, previous)
			}
			previous = size
		}
	})
}

func TestDivergedHistoryDoesNotStartOver(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	w.period()
	w.backup(to)
	fork, _ := w.restore(target(t, to))
	w.period()
	w.backup(to)
	for range 3 {
		fork.period()
	}
	fork.drop(policy())
	for range 2 {
		_, err := fork.tryBackup(to, "")
		wantError(t, err, ErrRefused, "diverged")
	}
	w.period()
	if res := w.backup(to); res.StartedOver || res.Dropped > 0 {
		t.Errorf("the original has not continued: %+v", res)
	}
	w.restoreAndCompare(to)
}

func TestDropDuringAFirstRun(t *testing.T) {
	for n, reached := 1, true; reached; n += 2 {
		w, to := newWorld(t), t.TempDir()
		w.period()
		w.drop(policy())
		w.period()
		reached = false
		w.atCall(n, func() error {
			reached = true
			w.drop(policy())
			return nil
		})
		w.backup(to)
		w.atCall(0, nil)
		w.backup(to)
		w.restoreAndCompare(to)
	}
}

func TestHorizonWaitsForARun(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	w.period()
	w.drop(policy())
	w.period()
	w.Reads = new(Reads)
	p := policy()
	p.Needed = w.Reads.Needed
	_, err := w.ReadBackupRecords(t.Context(), new(operatorv1.ReadBackupRecordsRequest))
	check(t, err)
	w.before = func() error {
		if w.tryDrop(p) > 0 {
			t.Error("a drop has overtaken the run")
		}
		return nil
	}
	w.backup(to)
	w.Reads.Finish()
	w.drop(p)
}

func TestHorizonDoesNotWaitForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Reads
		r.note(5)
		time.Sleep(readTimeout + time.Second)
		if r.Needed() != noPosition {
			t.Error("the horizon waits for a dead run")
		}
		for began := time.Now(); time.Since(began) <= maxReading; time.Sleep(time.Minute) {
			r.note(7)
			r.note(noPosition)
			if r.Needed() != 7 {
				t.Fatalf("after %v, the run needs position %d", time.Since(began), r.Needed())
			}
		}
		if r.Needed() != noPosition {
			t.Error("the horizon waits for runs that never finish")
		}
	})
}

func TestOnlyAnIntactBackupOfThisLogAllowsDrops(t *testing.T) {
	for name, spoil := range map[string]func(w *world, to string) error{
		"removed":          func(_ *world, to string) error { return os.RemoveAll(to) },
		"emptied":          func(_ *world, to string) error { return errors.Join(os.RemoveAll(to), os.Mkdir(to, 0o700)) },
		"missing events":   func(w *world, to string) error { return os.Remove(objectsOf(w.t, to, "events")[0]) },
		"damaged events":   func(w *world, to string) error { return flipBit(objectsOf(w.t, to, "events")[0]) },
		"damaged manifest": func(_ *world, to string) error { return flipBit(filepath.Join(to, manifestName(1))) },
		"another history": func(w *world, to string) error {
			fork, _ := w.restore(target(w.t, to))
			_, err := fork.tryBackup(to, "")
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, to := newWorld(t), t.TempDir()
			w.period()
			res := w.backup(to)
			s := w.schedule(to)
			if held, err := s.Held(t.Context()); err != nil || held == 0 || int64(held) >= res.Events {
				t.Fatalf("the destination holds %d of %d events: %v", held, res.Events, err)
			}
			check(t, spoil(w, to))
			for range 2 {
				if held, err := s.Held(t.Context()); err == nil || held > 0 {
					t.Fatalf("the destination still holds %d events: %v", held, err)
				}
			}
		})
	}
}

func TestNothingIsDroppedBeforeAnOldHorizonThatTheBackupHasNotReached(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	w.period()
	w.backup(to)
	w.period()
	w.append(fmt.Sprintf("content-%064x", 1), &eventv1.ContentClaimed{Owner: "lab"}, &eventv1.ClaimReleased{Owner: "lab"})
	onlyWorkers := policy()
	onlyWorkers.AwaitErasure = func(_ context.Context, sums [][32]byte) ([]bool, error) {
		return slices.Repeat([]bool{true}, len(sums)), nil
	}
	w.drop(onlyWorkers)
	if w.tryDrop(w.held(to)) > 0 {
		t.Error("events were dropped that the destination lacks")
	}
	w.drop(policy())
}

func TestScheduleDoesNotHideTheLossOfDroppedEvents(t *testing.T) {
	w, to := wholeHistory(t)
	check(t, os.RemoveAll(to))
	s := w.schedule(to)
	s.backUp(t.Context(), scheduleCaller)
	wantError(t, fmt.Errorf("%w: %s", ErrRefused, s.LastError()), ErrRefused, "Mount the right volume")
	w.backup(to)
	s.backUp(t.Context(), scheduleCaller)
	if s.LastError() != "" {
		t.Errorf("after a manual run, the error is %q", s.LastError())
	}
}

func TestRepairsAfterDrops(t *testing.T) {
	w, to := wholeHistory(t)
	check(t, os.Remove(objectsOf(t, to, "events")[0]))
	_, err := w.tryBackup(to, "")
	wantError(t, err, ErrDamaged, "has dropped the history")

	to = t.TempDir()
	w.backup(to)
	lost := append(objectsOf(t, to, "events"), objectsOf(t, to, "base")...)
	for _, name := range lost {
		check(t, os.Remove(name))
	}
	if res := w.backup(to); res.Repaired != int64(len(lost)) {
		t.Errorf("%d of %d files were repaired", res.Repaired, len(lost))
	}
	w.period()
	w.backup(to)
	w.drop(w.held(to))
	check(t, os.Remove(objectsOf(t, to, "base")[0]))
	_, err = w.tryBackup(to, "")
	wantError(t, err, ErrDamaged, "has dropped more history")
}

func TestEarlierClientStopsAtAGap(t *testing.T) {
	w := newWorld(t)
	w.period()
	w.drop(policy())
	var after []bookmark
	for {
		page, err := w.ReadBackupRecords(t.Context(), series{}.recordsAfter(after))
		check(t, err)
		if page.Diverged {
			return
		}
		if len(page.Leaves) == 0 {
			t.Fatal("the client has reached the end of the log")
		}
		last, err := transparency.ParseLeaf(page.Leaves[len(page.Leaves)-1])
		check(t, err)
		after = lastDecision([]events.Record{last})
	}
}

func TestCopyOfALogWithGapsIsContinuedAfterAnyWrite(t *testing.T) {
	for n, left := 1, 0; left <= 0; n++ {
		bucket := t.TempDir()
		w := worldOf(t, memlog.New(), bucket)
		cfg := target(t, "").Copy
		cfg.Dir = t.TempDir()
		cfg.Bucket = bucket
		cfg.Source = logcopy.Side{Log: w.Log, Name: "source"}
		_, err := storage.Stores{Log: w.Log, Dir: cfg.Dir, Bucket: w.Blobs}.Bind(t.Context(), quiet)
		check(t, err)
		for range 2 {
			w.period()
			w.drop(policy())
		}
		log := memlog.New()
		left = n
		cfg.Target.Log = dyingLog{Log: log, Backward: log, left: &left, written: n%2 == 0, err: errInterrupted}
		_, err = logcopy.Run(t.Context(), cfg)
		if left <= 0 {
			wantError(t, err, errInterrupted, "")
			_, err = logcopy.Run(t.Context(), cfg)
		}
		check(t, err)
		w.wantSameLog(log)
		if left <= 0 {
			continue
		}
		moved := worldOf(t, log, bucket)
		moved.random = w.random
		moved.period()
		moved.drop(policy())
		cfg.Source, cfg.Target = logcopy.Side{Log: log, Name: "moved"}, cfg.Source
		_, err = logcopy.Run(t.Context(), cfg)
		wantError(t, err, logcopy.ErrRefused, "needs an empty target")
	}
}

func FuzzStoredRecord(f *testing.F) {
	f.Add(transparency.AppendLeaf(make([]byte, positionBytes), &events.Record{Stream: "job-1"}), int64(3))
	f.Add(transparency.AppendLeaf(nil, &events.Record{Stream: events.GapStream, Draft: events.Draft{Type: events.GapType}}), int64(9))
	f.Fuzz(func(t *testing.T, item []byte, index int64) {
		s := series{Size: 8}
		r, err := s.parseRecord(index, item)
		if err == nil && !bytes.Equal(s.appendRecord(nil, index, transparency.AppendLeaf(nil, &r.Record), r.Pos), listOf([][]byte{item})) {
			t.Errorf("the record %+v has another encoding", r)
		}
	})
}

func TestReplicaKeepsTheDroppedEvents(t *testing.T) {
	for name, history := range histories {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			w, to := history(t)
			w.period()
			res := w.backup(to)
			var dir string
			p, err := OpenReplica(ctx, ReplicaConfig{
				Source: to, Content: true, AllUses: true,
				Loading: func(at string, _ Summary, _ int64) { dir = at }, Progress: func(logcopy.Phase, int64, int64) {},
			})
			check(t, err)
			r, err := transparency.Verify(ctx, p, "", transparency.VerifyOptions{
				Key: p.Key, Outside: [][]byte{p.Checkpoint}, OwnStreams: true, KeepsDropped: true,
			})
			if err != nil || !r.Clean() || r.Root != res.Root {
				t.Fatalf("the verification returns %+v, %v", r, err)
			}
			var all, uses []events.Record
			for r, err := range p.ReadAll(ctx, 0, events.Filter{}) {
				check(t, err)
				if !r.IsGap() {
					all = append(all, r)
				}
				if r.Stream == returning {
					uses = append(uses, r)
				}
			}
			if int64(len(all)) != res.Events-res.Dropped || len(uses) < 4 {
				t.Fatalf("the replica has %d events, of which %d are of the returning stream; the backup is %+v", len(all), len(uses), res)
			}
			for r, err := range p.Read(ctx, returning, events.Span{}) {
				if err != nil || r.Pos != uses[0].Pos || r.Stream != returning {
					t.Fatalf("got %+v, %v, want %+v", r, err, uses[0])
				}
				uses = uses[1:]
			}
			if len(uses) > 0 {
				t.Errorf("a read of the stream lacks %d events", len(uses))
			}
			head, err := transparency.OpenCheckpoint(p.Checkpoint, p.Key)
			check(t, err)
			proofs, err := transparency.ProveWithoutTiles(ctx, p, head, all)
			check(t, err)
			for i := range all {
				check(t, transparency.VerifyInclusion(p.Checkpoint, p.Key, all[i], proofs[i]))
			}
			for sum := range w.live {
				_, err := p.Blobs.Get(ctx, sum, blobs.DefaultMaxBytes)
				check(t, err)
			}
			p.allUses = false
			_, _, err = logread.Optional(p, returning).First(ctx)
			wantError(t, err, ErrRefused, "used again")
			check(t, p.Close())
			if _, err := os.Stat(dir); err == nil {
				t.Error("the temporary directory has remained")
			}
		})
	}
}
