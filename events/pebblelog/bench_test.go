package pebblelog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/cputime"
	"github.com/shardy-network/orchestrator/events/eventstest"
)

func dirSize(t testing.TB, dir string) (n int64) {
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		i, err := d.Info()
		if err == nil {
			n += i.Size()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func report(b *testing.B, n int, start time.Time, used time.Duration) {
	b.ReportMetric(float64(n)/time.Since(start).Seconds(), "events/s")
	b.ReportMetric(float64(used.Microseconds())/float64(n), "cpu-µs/event")
}

// BenchmarkAppend measures appends of single events by concurrent goroutines, each with its own
// stream.
func BenchmarkAppend(b *testing.B) {
	for _, appenders := range []int{1, 16, 256, 1000} {
		b.Run(fmt.Sprint(appenders), func(b *testing.B) {
			l := open(b, b.TempDir(), Options{})
			defer l.Close()
			var left atomic.Int64
			left.Store(int64(b.N))
			var waited atomic.Int64
			b.ReportAllocs()
			b.ResetTimer()
			start, used := time.Now(), cputime.Used()
			var wg sync.WaitGroup
			for a := range appenders {
				wg.Go(func() {
					d := events.Draft{Type: "ReplicaReturned", Data: make([]byte, 125), Meta: make([]byte, 125)}
					stream, want := fmt.Sprintf("job-01kq3x5t6a7r8e9n0m1d2%06d", a), events.Absent
					for left.Add(-1) >= 0 {
						binary.BigEndian.PutUint64(d.ID[:], uint64(left.Load())+1)
						d.ID[15] = byte(a)
						t0 := time.Now()
						got, err := l.Append(context.Background(), stream, want, d)
						if err != nil {
							b.Error(err)
							return
						}
						waited.Add(int64(time.Since(t0)))
						want = events.At(got.Rev)
					}
				})
			}
			wg.Wait()
			b.StopTimer()
			report(b, b.N, start, cputime.Used()-used)
			b.ReportMetric(float64(waited.Load())/float64(b.N)/1e3, "wait-µs/event")
		})
	}
}

// writeJob writes the data of one verified job: its payload, and ten records in three streams with
// nine appends.
func writeJob(ctx context.Context, l *Log, n uint64, rng *rand.Rand) error {
	id := events.NewEntityID(time.UnixMilli(1_800_000_000_000+int64(n)), [10]byte(binary.BigEndian.AppendUint64([]byte{byte(n), 1}, rng.Uint64())))
	payload := make([]byte, 1024)
	fillRandom(rng, payload)
	if err := l.Stage(ctx, events.NewBlob(payload)); err != nil {
		return err
	}
	type step struct {
		stream string
		want   events.Expect
		typs   []string
	}
	job := "job-" + id
	slots := []string{"assignment-" + id + "-0", "assignment-" + id + "-1"}
	steps := []step{{job, events.Absent, []string{"JobSubmitted"}}}
	for _, s := range slots {
		steps = append(steps, step{s, events.Absent, []string{"AssignmentDispatched"}}, step{s, events.At(0), []string{"TaskAcked"}},
			step{s, events.At(1), []string{"ResultReturned"}})
	}
	steps = append(steps, step{job, events.At(0), []string{"ReplicaReturned"}}, step{job, events.At(1), []string{"ReplicaReturned", "TaskVerified"}})
	for _, s := range steps {
		cmd := events.NewCommandID([]byte(s.stream), []byte(s.typs[0]), []byte(s.want.String()))
		evs := make([]events.Draft, len(s.typs))
		for i, typ := range s.typs {
			// Half of a fact and of its envelope consists of digests, keys and signatures, which do
			// not compress.
			data, meta := make([]byte, 100+rng.IntN(50)), make([]byte, 100+rng.IntN(50))
			fillRandom(rng, data[:len(data)/2])
			fillRandom(rng, meta[:len(meta)/2])
			evs[i] = events.Draft{ID: cmd.Event(i), Type: typ, Data: data, Meta: meta}
		}
		if _, err := l.Append(ctx, s.stream, s.want, evs...); err != nil {
			return err
		}
	}
	return nil
}

func fillRandom(rng *rand.Rand, b []byte) {
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
}

// BenchmarkJob writes complete jobs from 512 goroutines and reports the cost per job.
func BenchmarkJob(b *testing.B) {
	dir := b.TempDir()
	l := open(b, dir, Options{})
	var n atomic.Uint64
	b.ReportAllocs()
	b.ResetTimer()
	start, used := time.Now(), cputime.Used()
	var wg sync.WaitGroup
	for w := range 512 {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(w), 1))
			for {
				i := n.Add(1)
				if i > uint64(b.N) {
					return
				}
				if err := writeJob(context.Background(), l, i, rng); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	b.StopTimer()
	report(b, b.N*10, start, cputime.Used()-used)
	b.ReportMetric(float64(b.N)/time.Since(start).Seconds(), "jobs/s")
	m := l.index.db.Metrics()
	b.ReportMetric(float64(dirSize(b, dir))/float64(b.N), "B/job-live")
	b.ReportMetric(float64(m.WAL.PhysicalSize+m.WAL.ObsoletePhysicalSize)/float64(b.N), "B/job-wal")
	t := m.Total() // The flushed bytes of the total include the write-ahead log.
	b.ReportMetric(float64(t.TableBytesCompacted+t.TableBytesFlushed)/float64(b.N), "written-B/job")
	if err := l.Close(); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(dirSize(b, dir))/float64(b.N), "B/job-closed")
}

// BenchmarkReadAll replays a log from disk.
func BenchmarkReadAll(b *testing.B) {
	l := open(b, b.TempDir(), Options{})
	defer l.Close()
	rng := rand.New(rand.NewPCG(1, 1))
	for i := range uint64(2000) {
		if err := writeJob(context.Background(), l, i, rng); err != nil {
			b.Fatal(err)
		}
	}
	n := 0
	b.ReportAllocs()
	b.ResetTimer()
	start, used := time.Now(), cputime.Used()
	for b.Loop() {
		for _, err := range l.ReadAll(context.Background(), 0, events.Filter{}) {
			if err != nil {
				b.Fatal(err)
			}
			n++
		}
	}
	b.StopTimer()
	report(b, n, start, cputime.Used()-used)
}

// BenchmarkErase erases 100,000 of 200,000 blobs of 1 KiB in one call, while another goroutine appends.
func BenchmarkErase(b *testing.B) {
	var slowest time.Duration
	for b.Loop() {
		b.StopTimer()
		l, rng := open(b, b.TempDir(), Options{}), rand.New(rand.NewPCG(1, 1))
		var sums [][32]byte
		for i := range 200_000 {
			content := randomBlob(rng, 1<<10)
			if must(b, l.Stage(b.Context(), content)); i%2 == 0 {
				sums = append(sums, content.Sum())
			}
		}
		b.StartTimer()
		erased := make(chan error, 1)
		go func() { erased <- l.EraseStaged(b.Context(), sums) }()
		for len(erased) == 0 {
			begin := time.Now()
			_, err := l.Append(b.Context(), "s", events.Any, eventstest.Draft("A"))
			must(b, err)
			slowest = max(slowest, time.Since(begin))
		}
		must(b, errors.Join(<-erased, l.Close()))
	}
	b.ReportMetric(float64(slowest.Milliseconds()), "ms/slowest-append")
}
