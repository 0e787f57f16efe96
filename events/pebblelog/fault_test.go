package pebblelog

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// errDisk is the error of injected faults.
var errDisk = errors.New("no space left on device (injected)")

// A faultyDisk is an in-memory disk that numbers its writes and fails the one whose number is in
// the field at. Unless once is set, all later writes fail too.
type faultyDisk struct {
	mem    *vfs.MemFS
	fs     vfs.FS
	writes atomic.Int64
	at     int64
	once   bool
}

func newFaultyDisk(mem *vfs.MemFS, at int64, once bool) *faultyDisk {
	f := &faultyDisk{mem: mem, at: at, once: once}
	f.fs = errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		switch op.Kind {
		case errorfs.OpFileClose, errorfs.OpLock, errorfs.OpFilePreallocate, errorfs.OpRemove:
			return nil // These operations do not fail on a full disk.
		}
		if op.Kind.ReadOrWrite() != errorfs.OpIsWrite {
			return nil
		}
		if n := f.writes.Add(1); n == f.at || n > f.at && !f.once {
			return errDisk
		}
		return nil
	}))
	return f
}

// appendWithBlobs appends up to n events, each with a blob, and stops at the first error.
func appendWithBlobs(ctx context.Context, l *Log, n int) (acked int, err error) {
	rng := rand.New(rand.NewPCG(1, 1))
	for ; acked < n; acked++ {
		data := make([]byte, 20_000)
		fillRandom(rng, data)
		sum := sha256.Sum256(data)
		if err := l.Stage(ctx, events.NewBlob(data)); err != nil {
			return acked, err
		}
		d := events.Draft{ID: events.ID{1}, Type: "T", Data: append(sum[:], data[:5000]...)}
		binary.BigEndian.PutUint64(d.ID[8:], uint64(acked))
		if _, err := l.Append(ctx, fmt.Sprintf("s-%d", acked%7), events.Any, d); err != nil {
			return acked, err
		}
	}
	return acked, nil
}

// TestEveryWriteMayFail injects a transient or permanent failure at writes sampled across a whole
// run. The log must either continue or stop cleanly, and every acknowledged event and its blob must
// survive a power loss.
func TestEveryWriteMayFail(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	step := soaktest.Size[int64](197, 131, 23)
	healthy := newFaultyDisk(vfs.NewCrashableMem(), 0, true)
	fillAndCrash(t, healthy, appendsPerRun)
	writes := healthy.writes.Load()
	var stopped atomic.Int64
	t.Run("write", func(t *testing.T) {
		for at := 1 + rand.Int64N(step); at <= writes; at += step {
			t.Run(fmt.Sprint(at), func(t *testing.T) {
				t.Parallel()
				if fillAndCrash(t, newFaultyDisk(vfs.NewCrashableMem(), at, at%2 == 0), appendsPerRun) {
					stopped.Add(1)
				}
			})
		}
	})
	if stopped.Load() == 0 {
		t.Error("no fault stopped a log")
	}
	t.Logf("%d writes, %d faults stopped the log", writes, stopped.Load())
}

const appendsPerRun = 120 // enough for flushes and compactions

// fillAndCrash fills a log, simulates a power loss and checks the result. It reports whether a
// fault stopped the log.
func fillAndCrash(t *testing.T, disk *faultyDisk, appends int) (stopped bool) {
	l, err := Open("log", Options{Logger: quiet, MemTableBytes: 1, generationEntries: 4, segmentBytes: 256 << 10, fs: disk.fs})
	if err != nil {
		if !errors.Is(err, errDisk) && !errors.Is(err, events.ErrUnavailable) {
			t.Fatalf("open: %v", err)
		}
		return false
	}
	acked, err := appendWithBlobs(t.Context(), l, appends)
	if err != nil {
		if !errors.Is(err, events.ErrUnavailable) || !errors.Is(err, errDisk) {
			t.Fatalf("stopped with %v", err)
		}
		if _, err := l.Append(t.Context(), "s", events.Any, events.Draft{ID: events.ID{9}, Type: "T"}); !errors.Is(err, events.ErrUnavailable) {
			t.Fatalf("next append: %v", err)
		}
	}
	seen := 0
	for _, err := range l.ReadAll(t.Context(), 0, events.Filter{}) {
		if err != nil {
			t.Fatalf("read: %v", err)
		}
		seen++
	}
	// One more event may be durable if the failure was reported before its acknowledgement.
	if seen != acked && (err == nil || seen != acked+1) {
		t.Fatalf("read %d events, but %d were acknowledged", seen, acked)
	}
	left := disk.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rand.New(rand.NewPCG(uint64(disk.at), 1))})
	afterPowerLoss(t, left, acked)
	_ = l.Close() // Close may report the failure again.
	return err != nil
}

func afterPowerLoss(t *testing.T, fs vfs.FS, acked int) {
	t.Helper()
	rep, err := fsck("log", fs)
	if err != nil || rep.Events < uint64(acked) || rep.Events > uint64(acked)+1 {
		t.Fatalf("after a power loss Fsck = %+v, %v; %d events were acknowledged", rep, err, acked)
	}
	l := open(t, "log", Options{fs: fs})
	defer l.Close()
	for r, err := range l.ReadAll(t.Context(), 0, events.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		if _, err := l.Staged(t.Context(), [32]byte(r.Data[:32])); err != nil {
			t.Fatalf("blob of event %d: %v", r.Pos, err)
		}
	}
	if _, err := l.Append(t.Context(), "s", events.Any, events.Draft{ID: events.ID{9}, Type: "T"}); err != nil {
		t.Fatalf("append after a power loss: %v", err)
	}
}

// TestManifestWriteMayFail fails writes to Pebble's manifest while flushes and compactions run
// concurrently. Without guardedFS, Pebble would continue with a partly updated list of tables and
// panic.
func TestManifestWriteMayFail(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for at := range soaktest.Size[int64](4, 4, 16) {
		t.Run(fmt.Sprint(at), func(t *testing.T) {
			t.Parallel()
			disk := &faultyDisk{mem: vfs.NewCrashableMem(), at: at}
			disk.fs = errorfs.Wrap(disk.mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if !strings.Contains(op.Path, "MANIFEST") || op.Kind.ReadOrWrite() != errorfs.OpIsWrite || op.Kind == errorfs.OpFileClose {
					return nil
				}
				if disk.writes.Add(1) > 12+at {
					return errDisk
				}
				return nil
			}))
			// Append until the fault occurs. On a busy machine there are fewer, larger flushes.
			if !fillAndCrash(t, disk, 20*appendsPerRun) {
				t.Error("the failure did not stop the log")
			}
		})
	}
}

// TestPendingAppendsFailWhenLogFails checks that every concurrent appender receives the cause of a
// failed write, and that none blocks forever.
func TestPendingAppendsFailWhenLogFails(t *testing.T) {
	t.Parallel()
	var stuck atomic.Bool
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if stuck.Load() && isSegment(op.Path) && op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			return errDisk
		}
		return nil
	}))
	l := open(t, "log", Options{fs: fs, groupEvents: 8})
	defer l.Close()
	ctx := t.Context()
	ended := make(chan error, 64)
	for g := range cap(ended) {
		go func() {
			for i := 0; ; i++ {
				_, err := l.Append(ctx, fmt.Sprint("s", g), events.Any, events.Draft{ID: events.ID{1, byte(g), byte(i >> 8), byte(i)}, Type: "T"})
				if err != nil {
					ended <- err
					return
				}
				if i == 20 {
					stuck.Store(true)
				}
			}
		}()
	}
	for range cap(ended) {
		if err := <-ended; !errors.Is(err, events.ErrUnavailable) || !errors.Is(err, errDisk) {
			t.Errorf("got %v, want ErrUnavailable with the disk error", err)
		}
	}
	select {
	case <-l.Failed():
	default:
		t.Error("the Failed channel is not closed")
	}
	head, err := l.Head(ctx)
	n := events.Position(0)
	for _, err := range l.ReadAll(ctx, 0, events.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		n++
	}
	if err != nil || n != head {
		t.Errorf("read %d events, but Head = %d, %v", n, head, err)
	}
}
