package pebblelog

import (
	"errors"
	"math"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/shardy-network/orchestrator/events"
)

// stageInOneSegment stages n blobs.
func stageInOneSegment(t *testing.T, l *Log, n int) (all []events.Blob) {
	t.Helper()
	rng := rand.New(rand.NewPCG(1, 1))
	for range n {
		all = append(all, randomBlob(rng, 100))
	}
	appendWith(t, l, all...)
	return all
}

func TestPurgeCopiesASegmentOnce(t *testing.T) {
	t.Parallel()
	var copies atomic.Int32
	disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, segmentName(1)+tempSuffix) {
			copies.Add(1)
		}
		return nil
	}))
	l := open(t, "log", Options{fs: disk})
	defer l.Close()
	all := stageInOneSegment(t, l, 10)
	copies.Store(0)
	for _, b := range all[1:] {
		must(t, l.RemoveStaged(t.Context(), 7, sumsOf(b)))
	}
	must(t, l.PurgeStaged(t.Context(), 7))
	wantErased(t, l, all[1:]...)
	wantStaged(t, l, all[0])
	if listed, err := l.index.countUnpurged(); copies.Load() != 1 || listed > 0 || err != nil {
		t.Errorf("the segment was copied %d times, and %d blobs are still listed: %v", copies.Load(), listed, err)
	}
}

// A smallDisk reports a given number of free bytes.
type smallDisk struct {
	vfs.FS
	free uint64
}

func (d smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free, TotalBytes: 2 * d.free}, nil
}

func TestRemovalPurgesAtItsLimits(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string]Options{
		"full list":    {fs: vfs.NewMem(), maxUnpurged: 3},
		"little space": {fs: smallDisk{FS: vfs.NewMem(), free: minSpaceForUnpurged - 1}},
	} {
		t.Run(name, func(t *testing.T) {
			l := open(t, "log", opts)
			defer l.Close()
			all := stageInOneSegment(t, l, 4)
			must(t, l.RemoveStaged(t.Context(), 7, sumsOf(all[:2]...)))
			must(t, l.RemoveStaged(t.Context(), 7, sumsOf(all[2:]...)))
			wantErased(t, l, all...)
		})
	}
}

func TestBackupInheritsThePurge(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	l := open(t, "log", Options{fs: disk})
	defer l.Close()
	all := stageInOneSegment(t, l, 2)
	must(t, l.RemoveStaged(t.Context(), 7, sumsOf(all...)))
	must(t, l.Backup(t.Context(), "copy"))
	restored := open(t, "copy", Options{fs: disk})
	defer restored.Close()
	must(t, restored.PurgeStaged(t.Context(), 7))
	wantErased(t, restored, all...)
}

func TestPurgeSurvivesTheLossOfTheIndex(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	l := open(t, "log", Options{fs: disk})
	all := stageInOneSegment(t, l, 3)
	must(t, errors.Join(l.RemoveStaged(t.Context(), 7, sumsOf(all[1:]...)), l.Close()))
	names, err := disk.List("log")
	must(t, err)
	for _, name := range names {
		if name != segmentDir {
			must(t, disk.RemoveAll(filepath.Join("log", name)))
		}
	}
	must(t, open(t, "log", Options{fs: disk}).Close())
	l = open(t, "log", Options{fs: disk})
	defer l.Close()
	must(t, l.PurgeStaged(t.Context(), 7))
	wantErased(t, l, all[1:]...)
	wantStaged(t, l, all[0])
}

func TestFileThatCannotBeReplacedFailsOnlyItsSeries(t *testing.T) {
	t.Parallel()
	var stuck atomic.Bool
	disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if stuck.Load() && op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, segmentName(1)+tempSuffix) {
			return errorfs.ErrInjected
		}
		return nil
	}))
	l := open(t, "log", Options{fs: disk})
	defer l.Close()
	ctx, first := t.Context(), stageInOneSegment(t, l, 1)[0]
	archiveAll(t, l)
	second := randomBlob(rand.New(rand.NewPCG(2, 2)), 100)
	appendWith(t, l, second)
	stuck.Store(true)
	must(t, errors.Join(l.RemoveStaged(ctx, 1, sumsOf(first)), l.RemoveStaged(ctx, 2, sumsOf(second))))
	if err := l.PurgeStaged(ctx, 1); !errors.Is(err, errorfs.ErrInjected) {
		t.Fatalf("the purge of the first series: %v", err)
	}
	must(t, l.PurgeStaged(ctx, 2))
	wantErased(t, l, second)
	stuck.Store(false)
	must(t, l.PurgeStaged(ctx, 1))
	wantErased(t, l, first)
}

// A caller does not repeat a removal that has returned nil, so the purge must find its blobs after any failed write.
func TestRemovalReportsEveryFailedWrite(t *testing.T) {
	t.Parallel()
	for n, failed := int64(1), true; failed; n++ {
		m := newErasureModel(t, uint64(n), false)
		m.fill()
		must(t, m.log.Close())
		disk, some := newFaultyDisk(m.disk, 0, true), sumsOf(m.choose()...)
		disk.writes.Store(math.MinInt32) // No write fails while the log is opened.
		l := open(t, "log", Options{fs: disk.fs})
		disk.writes.Store(-n)
		err := l.RemoveStaged(t.Context(), 7, some)
		failed = disk.writes.Load() >= 0
		m.disk = m.disk.CrashClone(vfs.CrashCloneCfg{})
		_ = l.Close() // It may report the failure again.
		m.open()
		if err != nil {
			must(t, m.log.RemoveStaged(t.Context(), 7, some))
		}
		must(t, m.log.PurgeStaged(t.Context(), 7))
		m.check()
	}
}
