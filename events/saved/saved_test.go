package saved

import (
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A testLog holds its records in order. Revisions are indexes into the slice.
type testLog struct{ records []events.Record }

func (l *testLog) append(stream string, data []byte) events.Record {
	r := events.Record{Stream: stream, Rev: uint64(len(l.records)), Pos: events.Position(len(l.records) + 1)}
	r.ID = events.NewCommandID(fmt.Append(nil, rand.Uint64())).Event(0)
	r.Data = data
	l.records = append(l.records, r)
	return r
}

func (l *testLog) Read(_ context.Context, _ string, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		if span.From < uint64(len(l.records)) {
			yield(l.records[span.From], nil)
		}
	}
}

// A fixture keeps a table of a log whose events set or delete one row each.
type fixture struct {
	t       *testing.T
	cfg     Config
	log     *testLog
	fs      vfs.FS
	table   *Table
	random  *rand.Rand
	want    map[string]string
	applied int // the events that the table has read since it was opened
}

func newFixture(t *testing.T, fs vfs.FS, path string) *fixture {
	f := &fixture{t: t, fs: fs, random: rand.New(rand.NewPCG(1, 2))}
	f.cfg = Config{Path: path, Format: "1", Logger: slog.New(slog.DiscardHandler)}
	f.replaceLog()
	f.open()
	t.Cleanup(func() { f.table.Close() })
	return f
}

func (f *fixture) replaceLog() {
	f.log = new(testLog)
	f.cfg.Log = f.log
	f.want = map[string]string{}
}

func (f *fixture) open() {
	f.table = NewTable(f.cfg)
	f.table.fs = f.fs
	f.applied = 0
}

func (f *fixture) write(n int) {
	for range n {
		key := fmt.Sprint(f.random.IntN(200))
		delete(f.want, key)
		if f.random.IntN(3) > 0 {
			f.want[key] = fmt.Sprintf("%0100d", f.random.Uint64())
		}
		f.log.append(key, []byte(f.want[key]))
	}
}

func (f *fixture) catchUp(tx *Tx) error {
	for _, r := range f.log.records[tx.Position:] {
		if len(r.Data) > 0 {
			tx.Set("k\xff"+r.Stream, string(r.Data))
		} else {
			tx.Delete("k\xff" + r.Stream)
		}
		f.applied++
		if err := tx.Applied(&r); err != nil {
			return err
		}
	}
	return nil
}

func (f *fixture) check() {
	f.t.Helper()
	var keys, rest []string
	var scanned, got map[string]string
	must(f.t, f.table.View(f.t.Context(), f.catchUp, func(rows *Rows) {
		keys = nil
		for key := range rows.Scan("k\xff") {
			keys = append(keys, key)
		}
		rest = slices.Sorted(maps.Keys(maps.Collect(rows.ScanFrom("k\xff", "5"))))
		scanned = maps.Collect(rows.Scan("k\xff"))
		got = map[string]string{}
		for i := range 200 {
			if value, ok := rows.Get(fmt.Sprint("k\xff", i)); ok {
				got[fmt.Sprint(i)] = value
			}
		}
	}))
	if !slices.Equal(keys, slices.Sorted(maps.Keys(f.want))) || !maps.Equal(scanned, f.want) || !maps.Equal(got, f.want) {
		f.t.Fatalf("a scan finds %d rows and lookups %d, which differ from the %d of the log",
			len(keys), len(got), len(f.want))
	}
	if first, _ := slices.BinarySearch(keys, "5"); !slices.Equal(rest, keys[first:]) {
		f.t.Fatalf("a scan from 5 finds %q, want %q", rest, keys[first:])
	}
}

func TestTableResumesAfterCrash(t *testing.T) {
	disk := vfs.NewCrashableMem()
	f := newFixture(t, disk, "table")
	for range 12 {
		f.write(100)
		f.check()
		f.table.schedule.save()
		f.write(30)
		f.check()
		disk = disk.CrashClone(vfs.CrashCloneCfg{})
		must(t, f.table.Close())
		f.fs = disk
		f.open()
		f.check()
		if f.applied != 30 {
			t.Fatalf("the restart read %d events, want the 30 since the save", f.applied)
		}
	}
}

func TestLargeEventIsSavedInParts(t *testing.T) {
	const rows = 1000
	disk := vfs.NewCrashableMem()
	f := newFixture(t, disk, "table")
	f.table.partSize = 4 << 10
	f.write(100)
	f.check()
	var during *vfs.MemFS
	large := f.log.append("large", nil)
	must(t, f.table.Update(t.Context(), func(tx *Tx) error {
		for i := range rows {
			tx.Set(fmt.Sprint("large", i), "value")
			if i > rows/2 && tx.unsavedBytes > f.table.partSize {
				t.Fatalf("%d bytes are in memory", tx.unsavedBytes)
			}
		}
		during = disk.CrashClone(vfs.CrashCloneCfg{})
		return tx.Applied(&large)
	}))
	after := disk.CrashClone(vfs.CrashCloneCfg{})

	for crashed, want := range map[*vfs.MemFS]struct{ position, rows int }{
		during: {position: 0, rows: 0},
		after:  {position: len(f.log.records), rows: rows},
	} {
		must(t, f.table.Close())
		f.fs = crashed
		f.open()
		must(t, f.table.Update(t.Context(), func(tx *Tx) error {
			if got := len(maps.Collect(tx.Scan("large"))); got != want.rows || int(tx.Position) != want.position {
				t.Errorf("the table has %d of the event's rows at position %d, want %+v", got, tx.Position, want)
			}
			return nil
		}))
	}
}

func TestUnusableTableIsRebuilt(t *testing.T) {
	changeFiles := func(pattern string, change func([]byte) []byte) func(*fixture) {
		return func(f *fixture) {
			names, err := filepath.Glob(filepath.Join(f.cfg.Path, pattern))
			must(f.t, err)
			for _, name := range names {
				data, err := os.ReadFile(name)
				must(f.t, err)
				must(f.t, os.Remove(name))
				if change != nil {
					must(f.t, os.WriteFile(name, change(data), 0o600))
				}
			}
		}
	}
	flip := func(data []byte) []byte {
		data[len(data)/2] ^= 1
		return data
	}
	for name, spoil := range map[string]func(*fixture){
		"changed row":      changeFiles("*.sst", flip),
		"missing file":     changeFiles("*.sst", nil),
		"changed manifest": changeFiles("MANIFEST-*", flip),
		"empty files":      changeFiles("*", func([]byte) []byte { return nil }),
		"another format":   func(f *fixture) { f.cfg.Format = "2" },
		"another log": func(f *fixture) {
			f.replaceLog()
			f.write(600)
		},
		"shorter log": func(f *fixture) {
			f.replaceLog()
			f.write(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, vfs.Default, filepath.Join(t.TempDir(), "table"))
			f.write(500)
			f.check()
			must(t, f.table.Close())
			spoil(f)
			for _, want := range []int{len(f.log.records), 0} {
				f.open()
				f.check()
				must(t, f.table.Close())
				if f.applied != want {
					t.Fatalf("the start read %d events, want %d", f.applied, want)
				}
			}
		})
	}
}

func TestTableThatIsRemovedWhileOpenIsNotSavedInPart(t *testing.T) {
	f := newFixture(t, vfs.NewMem(), "table")
	f.write(300)
	f.check()
	f.table.schedule.save()
	must(t, f.fs.RemoveAll("table"))
	for range 3 {
		f.write(1)
		f.check()
		f.table.schedule.save()
	}
	must(t, f.table.Close())
	f.open()
	f.check()
}

// The disk becomes full at each write of a save in turn.
func TestTableAnswersOnFullDisk(t *testing.T) {
	soaktest.SkipShort(t)
	for allowed, filled := int64(0), true; filled; allowed++ {
		var left atomic.Int64
		left.Store(math.MaxInt64)
		f := newFixture(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			writes := op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpFileSync
			if writes && left.Add(-1) < 0 {
				return syscall.ENOSPC
			}
			return nil
		})), "table")
		f.write(100)
		f.check()
		must(t, f.table.Close())
		f.open()
		left.Store(allowed)
		for range 2 {
			f.write(50)
			f.check()
			f.table.schedule.save()
		}
		f.check()
		filled = left.Swap(math.MaxInt64) < 0
		must(t, f.table.Close())
		read := f.applied
		f.open()
		f.check()
		if read != 100 || f.applied != 0 {
			t.Fatalf("after %d writes: read %d of 100 new events, and %d after a restart", allowed, read, f.applied)
		}
	}
}

func TestSnapshotIsSavedWithoutFurtherEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, nil, filepath.Join(t.TempDir(), "snapshot"))
		for _, c := range []struct {
			events int
			delay  time.Duration
		}{{events: 1, delay: longDelay}, {events: manyEvents, delay: shortDelay}} {
			r := f.log.append("s", nil)
			s := NewSnapshot(f.cfg, 0, func() (Anchor, []byte, error) { return AnchorOf(&r), []byte("a\nb"), nil })
			for range c.events {
				s.Changed(1)
			}
			time.Sleep(c.delay)
			synctest.Wait()
			var body string
			anchor, err := s.Load(t.Context(), func(data []byte) error {
				body = string(data)
				return nil
			})
			if anchor != AnchorOf(&r) || body != "a\nb" || err != nil {
				t.Errorf("%v after %d events, the file has %q at %v: %v", c.delay, c.events, body, anchor, err)
			}
		}
	})
}

func FuzzSnapshot(f *testing.F) {
	f.Add(append(header{Format: "1", Anchor: AnchorOf(&events.Record{Stream: "s", Pos: 7})}.encode(), "body"...))
	f.Fuzz(func(t *testing.T, data []byte) {
		sum := sha256.Sum256(data)
		h, _, err := parseSnapshot(slices.Concat(data, sum[:]))
		if err != nil {
			return
		}
		if again, err := parseHeader(h.encode()); again != h || err != nil {
			t.Errorf("%+v became %+v: %v", h, again, err)
		}
	})
}
