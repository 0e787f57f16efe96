package pebblelog

import (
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

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// A dropModel compares a log on a simulated disk with one in memory that gets the same appends and drops.
type dropModel struct {
	*erasureModel
	oracle *memlog.Log
	drops  uint64
}

func newDropModel(t *testing.T, seed uint64) *dropModel {
	m := &dropModel{erasureModel: newErasureModel(t, seed, seed%4 == 3), oracle: memlog.New()}
	for _, r := range m.records {
		_, err := m.oracle.Append(t.Context(), r.Stream, events.Any, r.Draft)
		must(t, err)
	}
	return m
}

func (m *dropModel) append() {
	b := randomBlob(m.rng, 32+m.rng.IntN(300))
	must(m.t, m.log.Stage(m.t.Context(), b))
	m.kept = append(m.kept, b)
	for range 1 + m.rng.IntN(4) {
		stream, d := fmt.Sprint("s", m.rng.IntN(12)), eventstest.Draft("A")
		d.Data = randomBlob(m.rng, 1+m.rng.IntN(2000)).Data()
		got, err := m.log.Append(m.t.Context(), stream, events.Any, d)
		want, oracleErr := m.oracle.Append(m.t.Context(), stream, events.Any, d)
		if err != nil || oracleErr != nil || got != want {
			m.t.Fatalf("append to %s: %+v, %v; want %+v, %v", stream, got, err, want, oracleErr)
		}
	}
}

// retireNow retires every segment that only waits for time to pass.
func retireNow(t *testing.T, l *Log) {
	m := l.files
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastDrop = time.Time{}
	for _, u := range m.uses {
		u.touched = time.Time{}
	}
	must(t, m.retireSegments(t.Context()))
}

// drop makes a random drop, and crashes before its nth write unless n is 0.
func (m *dropModel) drop(n int64) (interrupted bool) {
	d := eventstest.DropOf(m.t, m.oracle, m.drops+1, eventstest.RandomCuts(m.t, m.oracle, m.rng)...)
	do := func() {
		must(m.t, m.log.Drop(m.t.Context(), d))
		retireNow(m.t, m.log)
	}
	if n == 0 {
		do()
	} else {
		interrupted = m.crashDuring(n, do)
	}
	if interrupted && m.log.index.drops == m.drops {
		return true
	}
	m.drops++
	must(m.t, m.oracle.Drop(m.t.Context(), d))
	return interrupted
}

// contents returns what every kind of read yields, without the times.
func contents(t *testing.T, l interface {
	events.Log
	events.Backward
},
) map[string][]events.Record {
	all := map[string][]events.Record{}
	add := func(name string, r events.Record, err error) {
		if !errors.Is(err, events.ErrNotFound) {
			must(t, err)
			r.Time = time.Time{}
			all[name] = append(all[name], r)
		}
	}
	streams := map[string]bool{events.BaseStream: true, "drops": true}
	for i := range 12 {
		streams[fmt.Sprint("s", i)] = true
	}
	for stream := range streams {
		for r, err := range l.Read(t.Context(), stream, events.Span{}) {
			add(stream, r, err)
		}
	}
	head, err := l.Head(t.Context())
	must(t, err)
	for _, from := range []events.Position{0, head / 3, head / 2, math.MaxUint64} {
		for r, err := range l.ReadAll(t.Context(), from, events.Filter{}) {
			add(fmt.Sprint("after ", from), r, err)
		}
		for r, err := range l.ReadAllBack(t.Context(), from, events.Filter{}) {
			add(fmt.Sprint("before ", from), r, err)
		}
	}
	return all
}

func (m *dropModel) check() {
	m.t.Helper()
	wantErased(m.t, m.log, m.erased...)
	wantStaged(m.t, m.log, m.kept...)
	got, want := contents(m.t, m.log), contents(m.t, m.oracle)
	for name := range want {
		if len(got) != len(want) || !reflect.DeepEqual(got[name], want[name]) {
			m.t.Fatalf("the read %q yields %d records that differ from the expected %d", name, len(got[name]), len(want[name]))
		}
	}
}

func TestDropModel(t *testing.T) {
	t.Parallel()
	var retired atomic.Int64
	t.Cleanup(func() {
		if retired.Load() == 0 {
			t.Error("no segment was retired")
		}
	})
	for seed := range soaktest.Size[uint64](2, 8, 200) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := newDropModel(t, seed)
			for range 80 {
				switch m.rng.IntN(24) {
				case 0, 1:
					m.drop(0)
				case 2, 3:
					m.drop(1 + m.rng.Int64N(60))
				case 4, 5:
					m.erase(m.choose())
				case 6:
					m.restartOn(m.disk)
				case 7:
					if seed%2 == 1 {
						archiveAll(t, m.log)
					}
				default:
					m.append()
					continue
				}
				m.check()
			}
			retired.Add(int64(len(*m.log.segments.retired.Load())))
		})
	}
}

func TestDropSurvivesACrashAtEveryWrite(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	step := soaktest.Size[int64](11, 3, 1)
	for n, interrupted := int64(1), true; interrupted && !t.Failed(); n += step {
		t.Run(fmt.Sprint("write=", n), func(t *testing.T) {
			m := newDropModel(t, 0)
			for range 16 {
				m.append()
			}
			interrupted = m.drop(n)
			m.check()
			m.append()
			m.drop(0)
			m.erase(m.choose())
			m.check()
		})
	}
}

// The stream "live" has an event and a blob in every segment, and is read and extended during the drops.
func TestDropFreesSegmentsWhileAStreamInThemIsLive(t *testing.T) {
	t.Parallel()
	ctx, rng, disk := t.Context(), rand.New(rand.NewPCG(1, 1)), vfs.NewMem()
	l := open(t, "log", Options{segmentBytes: 64 << 10, generationEntries: 50, fs: disk})
	defer func() { must(t, l.Close()) }()
	_, err := l.Append(ctx, "live", events.Absent, eventstest.Draft("L"))
	must(t, err)
	var stop atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop.Store(true)
	readers.Go(func() {
		for !stop.Load() {
			var inStream, inLog uint64
			for _, err := range l.Read(ctx, "live", events.Span{}) {
				if inStream++; err != nil {
					t.Error(err)
				}
			}
			for r, err := range l.ReadAll(ctx, 0, events.Filter{Streams: []string{"live"}}) {
				if err != nil || r.Rev != inLog {
					t.Errorf("revision %d of the live stream: %d, %v", inLog, r.Rev, err)
				}
				inLog++
			}
			if inLog < inStream {
				t.Errorf("the log has %d of the stream's %d events", inLog, inStream)
			}
		}
	})
	var blobs []events.Blob
	for round := range uint64(20) {
		var cuts []events.Cut
		for i := range 40 {
			d := eventstest.Draft("J")
			d.Data = randomBlob(rng, 4000).Data()
			cuts = append(cuts, events.Cut{Stream: fmt.Sprint("job-", round, "-", i), Keep: 1, Whole: true})
			_, err := l.Append(ctx, cuts[i].Stream, events.Absent, d)
			must(t, err)
			if i%10 == 0 {
				blobs = append(blobs, randomBlob(rng, 20))
				must(t, l.Stage(ctx, blobs[len(blobs)-1]))
				_, err = l.Append(ctx, "live", events.Exists, eventstest.Draft("L"))
				must(t, err)
			}
		}
		must(t, l.Drop(ctx, eventstest.DropOf(t, l, round+1, cuts...)))
	}
	retireNow(t, l)
	wantStaged(t, l, blobs...)
	files, err := disk.List("log/segments")
	if err != nil || len(files) > 3 {
		t.Errorf("%d of about 50 segments remain: %v", len(files), err)
	}
	last, _, err := logread.Required(l, "live").Last(ctx)
	if err != nil || last.Rev != 80 {
		t.Errorf("the live stream ends at revision %d: %v", last.Rev, err)
	}
}

func TestEarlierReleasesRefuseALogOnlyAfterADrop(t *testing.T) {
	t.Parallel()
	m := newDropModel(t, 0)
	for _, want := range []string{format, formatWithGaps} {
		m.append()
		m.erase(m.choose()) // The first erasure writes the format.
		if got, err := get(m.log.index.db, keyFormat); string(got) != want {
			t.Fatalf("the format is %q (%v), want %q", got, err, want)
		}
		m.drop(0)
		must(t, m.disk.RemoveAll("log/"+summaryDir))
	}
}

func FuzzDropEntries(f *testing.F) {
	f.Add(keptKey(9), (&kept{first: 3, number: 1, data: []byte("gap")}).gapValue())
	f.Add(retiredKey(2), retiredRun{last: 4, end: 9}.value())
	f.Add(keyPending, pendingDrop{stream: "drops", batch: []byte("batch")}.encode())
	f.Fuzz(func(t *testing.T, k, v []byte) {
		if e, err := parseKept(k, v); err == nil && e.record == nil && !slices.Equal(e.gapValue(), v) {
			t.Error("a gap is encoded differently")
		}
		if r, err := parseRetiredRun(k, v); err == nil && !slices.Equal(r.value(), v) {
			t.Error("a run is encoded differently")
		}
		if p, err := parsePendingDrop(v); err == nil && !slices.Equal(p.encode(), v) {
			t.Error("a pending drop is encoded differently")
		}
	})
}
