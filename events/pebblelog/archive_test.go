package pebblelog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// An archivingLog repeatedly archives all of its events while it is in use.
type archivingLog struct {
	*Log
	appends atomic.Int64
	failed  func(error)
}

func (a *archivingLog) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	if n := a.appends.Add(1); n < 64 && n%8 == 3 || n%1000 == 0 {
		if _, err := a.Archive(ctx, time.Now().Add(time.Hour)); err != nil && ctx.Err() == nil && !errors.Is(err, events.ErrClosed) {
			a.failed(err)
		}
	}
	return a.Log.Append(ctx, stream, want, evs...)
}

// TestContractOfArchives checks that archiving is invisible to readers and writers.
func TestContractOfArchives(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	eventstest.Run(t, func(t *testing.T) events.Log {
		return &archivingLog{Log: open(t, t.TempDir(), Options{generationEntries: 8}), failed: func(err error) { t.Error(err) }}
	})
}

// readEveryWay reads a log forwards, backwards and by stream, checks that the results agree, and
// returns the records.
func readEveryWay(t *testing.T, l *Log) (records []events.Record) {
	t.Helper()
	streams := map[string][]events.Record{}
	for r, err := range l.ReadAll(t.Context(), 0, events.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		records = append(records, r)
		streams[r.Stream] = append(streams[r.Stream], r)
	}
	var back []events.Record
	for r, err := range l.ReadAllBack(t.Context(), events.Position(len(records)+1), events.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		back = append(back, r)
	}
	if slices.Reverse(back); !reflect.DeepEqual(back, records) {
		t.Fatalf("the %d records read forwards differ from the %d read backwards", len(records), len(back))
	}
	for stream, want := range streams {
		var got []events.Record
		for r, err := range l.Read(t.Context(), stream, events.Span{}) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, r)
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("stream %s: the %d events from Read differ from the %d from ReadAll", stream, len(got), len(want))
		}
	}
	return records
}

func TestArchive(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	t.Run("segments", func(t *testing.T) { testArchive(t, false) })
	t.Run("created in format 1", func(t *testing.T) { testArchive(t, true) })
}

func testArchive(t *testing.T, legacy bool) {
	dir := t.TempDir()
	l := open(t, dir, Options{})
	write := func(from, to int) {
		for i := from; i < to; i++ {
			id := events.ID{1, byte(i >> 8), byte(i)}
			if _, err := l.Append(t.Context(), fmt.Sprint("s", i%7), events.Any, events.Draft{ID: id, Type: "T", Data: make([]byte, 100)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	write(0, 700)
	blob := bytes.Repeat([]byte("blob"), 1000)
	if err := l.Stage(t.Context(), events.NewBlob(blob)); err != nil {
		t.Fatal(err)
	}
	must(t, l.seq.rollSegment(t.Context()))
	middle := time.Now()
	for time.Since(middle) < time.Millisecond { // Record times have microsecond resolution.
	}
	write(700, 1200)
	if legacy {
		must(t, l.Close())
		dir = inFormat1(t, dir)
		l = open(t, dir, Options{})
	}
	write(1200, 1500)
	want := readEveryWay(t, l)
	for _, c := range []struct {
		before time.Time
		last   events.Position
	}{{middle.Add(-time.Hour), 0}, {middle, 700}, {middle, 700}, {time.Now().Add(time.Hour), 1500}} {
		if last, err := l.Archive(t.Context(), c.before); err != nil || last != c.last {
			t.Fatalf("archived up to %d, %v; want %d", last, err, c.last)
		}
		if got := readEveryWay(t, l); !reflect.DeepEqual(got, want) {
			t.Fatalf("after archiving up to %d, the %d records read differ from those written", c.last, len(got))
		}
	}
	if left, err := l.segments.list(l.segments.dir); err != nil || len(left) != 1 || l.seq.durableTip().end != firstGroup(left[0]) {
		t.Errorf("unarchived segments = %v, %v; want one empty segment", left, err)
	}
	copied := filepath.Join(t.TempDir(), "copy")
	if err := l.Backup(t.Context(), copied); err != nil {
		t.Fatal(err)
	}
	write(1500, 1600)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}

	// An archive can be moved and replaced by a symbolic link.
	old, elsewhere := filepath.Join(dir, "archive", "1-700"), filepath.Join(t.TempDir(), "old")
	if err := errors.Join(os.Rename(old, elsewhere), os.Symlink(elsewhere, old)); err != nil {
		t.Fatal(err)
	}
	for segDir, events := range map[string]uint64{dir: 1600, copied: 1500} {
		if r, err := Fsck(segDir); err != nil || r.Events != events || r.Streams != 7 {
			t.Errorf("Fsck = %+v, %v", r, err)
		}
		l := open(t, segDir, Options{})
		if got, err := l.Staged(t.Context(), sumOf(blob)); err != nil || !bytes.Equal(got, blob) {
			t.Errorf("Staged returned %d bytes, %v; want the staged blob", len(got), err)
		}
		if got := readEveryWay(t, l); len(got) != int(events) || !reflect.DeepEqual(got[:1500], want) {
			t.Errorf("the %d records read differ from those written", len(got))
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}

	if err := os.Remove(old); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(dir, Options{Logger: quiet}); !errors.Is(err, ErrArchive) {
		t.Errorf("Open with a missing archive: got %v, want ErrArchive", err)
	}
	if _, err := Fsck(dir); !errors.Is(err, ErrArchive) {
		t.Errorf("Fsck with a missing archive: got %v, want ErrArchive", err)
	}
}

// TestInterruptedArchiveIsReplaced checks that Archive removes the incomplete archive that a
// crashed process left behind.
func TestInterruptedArchiveIsReplaced(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	left := filepath.Join(dir, "archive", "1-9.new")
	if err := os.MkdirAll(left, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(left, segmentName(1)), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	l := open(t, dir, Options{})
	for i := range 10 {
		if _, err := l.Append(t.Context(), "s", events.Any, events.Draft{ID: events.ID{1, byte(i)}, Type: "T"}); err != nil {
			t.Fatal(err)
		}
	}
	if last, err := l.Archive(t.Context(), time.Now().Add(time.Hour)); err != nil || last != 10 {
		t.Fatalf("Archive = %d, %v; want 10", last, err)
	}
	if got := readEveryWay(t, l); len(got) != 10 {
		t.Errorf("read %d records, want 10", len(got))
	}
	if _, err := os.Stat(left); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the unfinished archive is still there: %v", err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestAutomaticArchiving checks that the background archiver creates only archives of at least the
// minimum size.
func TestAutomaticArchiving(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	l := open(t, t.TempDir(), Options{ArchiveAfter: time.Nanosecond, archiveEvery: time.Millisecond, archiveMinEvents: 50})
	for i := range 200 {
		if _, err := l.Append(t.Context(), "s", events.Any, events.Draft{ID: events.ID{1, byte(i)}, Type: "T"}); err != nil {
			t.Fatal(err)
		}
	}
	var made []archive
	for len(made) == 0 || made[len(made)-1].last <= 150 {
		var err error
		made, err = listArchives(l.opts.fs, l.files.archiveDir())
		must(t, err)
		time.Sleep(time.Millisecond)
	}
	if got := readEveryWay(t, l); len(got) != 200 {
		t.Errorf("read %d records, want 200", len(got))
	}
	for _, p := range made {
		if p.last-p.first < 49 {
			t.Errorf("archive %d-%d has fewer than 50 events", p.first, p.last)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}
