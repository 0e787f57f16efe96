package pebblelog

import (
	"math/rand/v2"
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
		must(t, l.RemoveStaged(t.Context(), sumsOf(b)))
	}
	must(t, l.PurgeStaged(t.Context()))
	wantErased(t, l, all[1:]...)
	wantStaged(t, l, all[0])
	if listed, err := l.index.unpurged(); copies.Load() != 1 || len(listed) > 0 || err != nil {
		t.Errorf("the segment was copied %d times, and %d blobs are still listed: %v", copies.Load(), len(listed), err)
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
			must(t, l.RemoveStaged(t.Context(), sumsOf(all[:2]...)))
			must(t, l.RemoveStaged(t.Context(), sumsOf(all[2:]...)))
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
	must(t, l.RemoveStaged(t.Context(), sumsOf(all...)))
	must(t, l.Backup(t.Context(), "copy"))
	restored := open(t, "copy", Options{fs: disk})
	defer restored.Close()
	must(t, restored.PurgeStaged(t.Context()))
	wantErased(t, restored, all...)
}
