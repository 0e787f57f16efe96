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
)

// errDisk is what the injected faults say.
var errDisk = errors.New("no space left on device (injected)")

// faulty is a disk in memory whose writes fail from the n-th on, or only the n-th.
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
			return nil // these do not fail for want of space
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

// work appends until the log stops or it has appended enough, with a blob for each event.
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

// TestEveryWriteMayFail lets each write of a log's life fail in turn, once or for good. The log must stop cleanly or
// go on; after a loss of power every acknowledged event and its blob must be there.
func TestEveryWriteMayFail(t *testing.T) {
	step := int64(23)
	if testing.Short() {
		step = 197
	}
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

// oneLife fills a log, and tells whether it was stopped.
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
	if seen != acked && (err == nil || seen != acked+1) { // one may be durable whose answer was overtaken by the failure
		t.Fatalf("%d events to be read, %d acknowledged", seen, acked)
	}
	left := disk.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rand.New(rand.NewPCG(uint64(disk.at), 1))})
	afterPowerLoss(t, left, acked)
	_ = l.Close() // tells the failure again
	return err != nil
}

func afterPowerLoss(t *testing.T, fs vfs.FS, acked int) {
	t.Helper()
	rep, err := fsck("log", fs)
	if err != nil || rep.Events < uint64(acked) || rep.Events > uint64(acked)+1 {
		t.Fatalf("after the loss of power %+v, %v; acknowledged %d", rep, err, acked)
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
		t.Fatalf("append after the loss of power: %v", err)
	}
}

// TestTheListOfTablesMayFail fails the engine's manifest while flushes and compactions run side by side. The engine
// would go on with a half-changed list of its tables, and panic.
func TestManifestWriteMayFail(t *testing.T) {
	for at := range int64(16) {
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
			if !fillAndCrash(t, disk, 20*appendsPerRun) { // until it fails: on a busy machine flushes are fewer, and larger
				t.Error("the failure did not stop the log")
			}
		})
	}
}

// TestFailureAnswersAllWhoWait: one failed sync, many appenders; each gets the cause, and none waits for ever.
func TestPendingAppendsFailWhenLogFails(t *testing.T) {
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
			t.Errorf("got %v", err)
		}
	}
	select {
	case <-l.Failed():
	default:
		t.Error("the log does not say that it failed")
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
		t.Errorf("%d events, head %d, %v", n, head, err)
	}
}
