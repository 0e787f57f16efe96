package pebblelog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// An erasureModel is a log on a simulated disk, together with what it must contain.
type erasureModel struct {
	t       *testing.T
	rng     *rand.Rand
	disk    *vfs.MemFS
	log     *Log
	records []events.Record
	kept    []events.Blob
	erased  []events.Blob

	crashIn atomic.Int64 // the number of writes until crashed is set
	mu      sync.Mutex   // guards crashed
	crashed *vfs.MemFS
}

// newErasureModel starts with a log in format 1 if legacy is set. Its blobs are then in tables and in the write-ahead log.
func newErasureModel(t *testing.T, seed uint64, legacy bool) *erasureModel {
	m := &erasureModel{t: t, rng: rand.New(rand.NewPCG(seed, 0)), disk: vfs.NewCrashableMem()}
	if legacy {
		db, err := pebble.Open("log", &pebble.Options{FS: m.disk, Logger: newGuardedFS(nil, quiet), FormatMajorVersion: pebble.FormatNewest})
		must(t, err)
		for rev := range uint64(4) {
			b, d := randomBlob(m.rng, 200), eventstest.Draft("Old")
			record := appendRecord(nil, "s", &d)
			seal(record, rev+1, rev, 1)
			must(t, errors.Join(
				db.Set(eventKey(nil, rev+1), record, nil), db.Set(streamKey(nil, "s", rev), binary.BigEndian.AppendUint64(nil, rev+1), nil),
				db.Set(blobKey(nil, new(b.Sum())), append(binary.BigEndian.AppendUint64(nil, 1), b.Data()...), nil),
			))
			if m.kept = append(m.kept, b); rev == 1 {
				must(t, db.Flush())
			}
		}
		must(t, errors.Join(db.Set(keyFormat, []byte(olderFormats[0]), nil), db.Close()))
	}
	m.open()
	m.records = readEveryWay(t, m.log)
	t.Cleanup(func() { _ = m.log.Close() })
	return m
}

func (m *erasureModel) open() {
	disk, rng := m.disk, rand.New(rand.NewPCG(m.rng.Uint64(), 0))
	m.log = open(m.t, "log", Options{segmentBytes: 8 << 10, generationEntries: 6, MemTableBytes: 256 << 10, fs: errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && m.crashIn.Add(-1) == 0 {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.crashed = crash(disk, rng)
		}
		return nil
	}))})
}

// crash returns what a power loss leaves of a disk, or what a killed process leaves.
func crash(disk *vfs.MemFS, rng *rand.Rand) *vfs.MemFS {
	return disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100 * rng.IntN(2), RNG: rng})
}

// restartOn abandons the log, and continues with the given state of its disk.
func (m *erasureModel) restartOn(disk *vfs.MemFS) {
	must(m.t, m.log.Close())
	if _, err := fsck("log", disk); err != nil {
		m.t.Fatal(err)
	}
	m.disk = disk
	m.open()
}

// crashDuring crashes before the nth write of do, or else afterwards. It reports whether do was interrupted.
func (m *erasureModel) crashDuring(n int64, do func()) (interrupted bool) {
	m.crashIn.Store(n)
	do()
	m.crashIn.Store(0)
	m.mu.Lock()
	disk := m.crashed
	m.crashed = nil
	m.mu.Unlock()
	if interrupted = disk != nil; !interrupted {
		disk = crash(m.disk, m.rng)
	}
	m.restartOn(disk)
	return interrupted
}

// append stages a new blob, and perhaps one that is stored or erased.
func (m *erasureModel) append() {
	all := []events.Blob{randomBlob(m.rng, 32+m.rng.IntN(2*lookupBytes))}
	if known := slices.Concat(m.kept, m.erased); len(known) > 0 {
		all = append(all, known[m.rng.IntN(len(known))])
	}
	appendWith(m.t, m.log, all...)
	m.kept, m.erased = append(without(m.kept, all), all...), without(m.erased, all)
	for r, err := range m.log.ReadAll(m.t.Context(), events.Position(len(m.records)), events.Filter{}) {
		must(m.t, err)
		m.records = append(m.records, r)
	}
}

func without(all, some []events.Blob) []events.Blob {
	return slices.DeleteFunc(slices.Clone(all), func(b events.Blob) bool { return slices.Contains(sumsOf(some...), b.Sum()) })
}

// choose returns every third blob, and expects those to be erased.
func (m *erasureModel) choose() (some []events.Blob) {
	for i := m.rng.IntN(3); i < len(m.kept); i += 3 {
		some = append(some, m.kept[i])
	}
	m.kept, m.erased = without(m.kept, some), append(m.erased, some...)
	return some
}

func (m *erasureModel) erase(some []events.Blob) {
	must(m.t, m.log.EraseStaged(m.t.Context(), sumsOf(some...)))
}

// eraseWithCrash repeats the erasure only if the crash has interrupted it, as a caller would.
func (m *erasureModel) eraseWithCrash(n int64) (interrupted bool) {
	some := m.choose()
	if interrupted = m.crashDuring(n, func() { m.erase(some) }); interrupted {
		m.erase(some)
	}
	return interrupted
}

// eraseInStepsWithCrash removes blobs in two calls and purges them. It repeats only the call that the crash interrupts.
func (m *erasureModel) eraseInStepsWithCrash(step int, n int64) (interrupted bool) {
	ctx, some := m.t.Context(), sumsOf(m.choose()...)
	for i, do := range []func(){
		func() { must(m.t, m.log.RemoveStaged(ctx, 7, some[:len(some)/2])) },
		func() { must(m.t, m.log.RemoveStaged(ctx, 7, some[len(some)/2:])) },
		func() { must(m.t, m.log.PurgeStaged(ctx, 7)) },
	} {
		if i == step {
			interrupted = m.crashDuring(n, do)
		}
		if i != step || interrupted {
			do()
		}
	}
	return interrupted
}

func (m *erasureModel) check() {
	m.t.Helper()
	wantErased(m.t, m.log, m.erased...)
	wantStaged(m.t, m.log, m.kept...)
	if got := readEveryWay(m.t, m.log); !reflect.DeepEqual(got, m.records) {
		m.t.Fatalf("the log's %d events differ from the %d that were appended", len(got), len(m.records))
	}
}

// fill leaves blobs in an archive, in complete segments and in the last one.
func (m *erasureModel) fill() {
	for i := range 8 {
		if m.append(); i == 3 {
			archiveAll(m.t, m.log)
		}
	}
}

func TestErasureModel(t *testing.T) {
	t.Parallel()
	for seed := range soaktest.Size[uint64](2, 6, 100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := newErasureModel(t, seed, seed%2 == 1)
			for range 40 {
				switch m.rng.IntN(12) {
				case 0:
					m.erase(m.choose())
				case 1:
					m.eraseWithCrash(1 + m.rng.Int64N(60))
				case 2:
					archiveAll(t, m.log)
				case 3:
					m.crashDuring(1+m.rng.Int64N(30), func() { archiveAll(t, m.log) })
				case 4:
					m.restartOn(m.disk)
				case 5: // A sweep has removed the blobs from the index, but has left their archived copies.
					some := m.choose()
					for _, b := range some {
						_, err := m.log.Unstage(t.Context(), b.Sum(), time.Now().Add(time.Hour))
						must(t, err)
					}
					must(t, m.log.Reclaim(t.Context()))
					m.erase(some)
				case 6:
					m.eraseInStepsWithCrash(m.rng.IntN(3), 1+m.rng.Int64N(30))
				default:
					m.append()
				}
				m.check()
			}
		})
	}
}

func TestErasureSurvivesACrashAtEveryWrite(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	step := soaktest.Size[int64](23, 5, 1)
	for _, legacy := range []bool{false, true} {
		for n, interrupted := int64(1), true; interrupted && !t.Failed(); n += step {
			t.Run(fmt.Sprint("legacy=", legacy, ",write=", n), func(t *testing.T) {
				m := newErasureModel(t, uint64(n), legacy)
				m.fill()
				interrupted = m.eraseWithCrash(n)
				m.check()
			})
		}
	}
}

func TestErasureInStepsSurvivesACrashAtEveryWrite(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	stride := soaktest.Size[int64](23, 5, 1)
	for step := range 3 {
		for n, interrupted := int64(1), true; interrupted && !t.Failed(); n += stride {
			t.Run(fmt.Sprint("step=", step, ",write=", n), func(t *testing.T) {
				m := newErasureModel(t, uint64(n), n%2 == 0)
				m.fill()
				interrupted = m.eraseInStepsWithCrash(step, n)
				m.check()
			})
		}
	}
}

// TestErasureReportsEveryFailedWrite checks that an erasure which returns nil is complete, and that any other can be repeated.
func TestErasureReportsEveryFailedWrite(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	step := soaktest.Size[int64](23, 5, 1)
	for _, legacy := range []bool{false, true} {
		for n, failed := int64(1), true; failed && !t.Failed(); n += step {
			t.Run(fmt.Sprint("legacy=", legacy, ",write=", n), func(t *testing.T) {
				m := newErasureModel(t, uint64(n), legacy)
				m.fill()
				must(t, m.log.Close())
				disk, some := newFaultyDisk(m.disk, 0, true), m.choose()
				disk.writes.Store(math.MinInt32) // No write fails while the log is opened.
				l := open(t, "log", Options{fs: disk.fs})
				disk.writes.Store(-n)
				err := l.EraseStaged(t.Context(), sumsOf(some...))
				failed = disk.writes.Load() >= 0
				left := crash(m.disk, m.rng)
				_ = l.Close() // It may report the failure again.
				m.disk = left
				if m.open(); err != nil {
					m.erase(some)
				}
				m.check()
			})
		}
	}
}
