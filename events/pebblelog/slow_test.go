package pebblelog

import (
	"bytes"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// slowFS delays every sync of a segment.
type slowFS struct {
	vfs.FS
	delay *atomic.Int64
}

type slowFile struct {
	vfs.File
	delay *atomic.Int64
}

func (s slowFS) Unwrap() vfs.FS { return s.FS }

func (s slowFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := s.FS.Create(name, c)
	if err == nil && isSegment(name) {
		f = &slowFile{f, s.delay}
	}
	return f, err
}

func (f *slowFile) wait()           { time.Sleep(time.Duration(f.delay.Load())) }
func (f *slowFile) Sync() error     { f.wait(); return f.File.Sync() }
func (f *slowFile) SyncData() error { f.wait(); return f.File.SyncData() }
func (f *slowFile) SyncTo(n int64) (bool, error) {
	f.wait()
	return f.File.SyncTo(n)
}

// TestSlowDiskIsLoggedOnce checks that consecutive slow commits are all counted but produce a
// single warning.
func TestSlowDiskIsLoggedOnce(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var text bytes.Buffer
	delay := new(atomic.Int64)
	l, err := Open("log", Options{fs: slowFS{vfs.NewMem(), delay}, Logger: slog.New(slog.NewTextHandler(&text, nil))})
	if err != nil {
		t.Fatal(err)
	}
	must(t, l.Stage(t.Context(), events.NewBlob(nil))) // Create the segment while the disk is fast.
	must(t, l.Synced(t.Context()))
	before := l.SlowCommits()
	delay.Store(int64(slowCommit + 10*time.Millisecond))
	for i := range byte(2) {
		if _, err := l.Append(t.Context(), "s", events.Any, events.Draft{ID: events.ID{1, i}, Type: "X"}); err != nil {
			t.Fatal(err)
		}
	}
	delay.Store(0)
	if n := l.SlowCommits() - before; n != 2 {
		t.Errorf("%d slow commits, want 2", n)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if n := strings.Count(text.String(), "slow disk"); n != 1 {
		t.Errorf("logged %d warnings, want 1:\n%s", n, &text)
	}
}

// TestPebbleHasDiskHealthChecks checks that Pebble's file system is wrapped in the health checks
// that report a blocked sync.
func TestPebbleHasDiskHealthChecks(t *testing.T) {
	t.Parallel()
	d := newGuardedFS(vfs.NewMem(), slog.New(slog.DiscardHandler))
	po := Options{}.withDefaults().pebble(d, nil)
	if po.FS == vfs.FS(d) || po.FS.Unwrap() != vfs.FS(d) {
		t.Errorf("Pebble writes to %T, which has no health checks", po.FS)
	}
}

func TestSlowDiskWarningsAreRateLimited(t *testing.T) {
	t.Parallel()
	var text bytes.Buffer
	s := slowDiskLog{log: slog.New(slog.NewTextHandler(&text, nil))}
	at := time.Unix(1_700_000_000, 0)
	for i := range 121 { // every second for two minutes
		s.observeCommit(2*time.Second, at.Add(time.Duration(i)*time.Second))
	}
	s.observeCommit(slowCommit-1, at)
	if lines := strings.Count(text.String(), "\n"); lines != 3 || s.total != 121 || !strings.Contains(text.String(), "more_since_last=59") {
		t.Errorf("%d warnings for %d slow commits:\n%s", lines, s.total, &text)
	}
}
