package dispatch_test

import (
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// populatedMatcher returns a matcher with the given numbers of idle workers and waiting jobs.
func populatedMatcher(workers, jobs int) *dispatch.Matcher {
	m := dispatch.New(dispatch.Config{})
	for i := range jobs {
		s := seek(fmt.Sprintf("%026d", i), 0, 1)
		s.Spec.Tenant, s.SinceUs = fmt.Sprint(i%10), int64(i)
		s.Spec.Input = &eventv1.BlobRef{Size: uint64(i%17) << 10}
		m.Seek(s)
	}
	for i := range workers {
		m.Ready(numberedWorker(i, 4))
	}
	return m
}

func numberedWorker(i int, credits uint32) dispatch.Worker {
	key := make([]byte, 32)
	binary.BigEndian.PutUint64(key, uint64(i)*0x9e3779b97f4a7c15)
	return dispatch.Worker{
		Key: key, Group: fmt.Sprint(i / 3), Tier: uint32(1 + i%3), MemoryBytes: 256 * mib << (i % 3), ChunkBytes: mib << (i % 4),
		FuelPerMs: 1_000_000, Credits: credits,
	}
}

// BenchmarkMatchIdleWorkers measures requesting, placing and finishing a job of two slots with
// 15,000 idle workers.
func BenchmarkMatchIdleWorkers(b *testing.B) {
	m := populatedMatcher(15_000, 0)
	s := seek("00000000000000000000000000", 0, 1)
	placed := 0
	for b.Loop() {
		m.Seek(s)
		for _, p := range m.Match(uint64(placed), 0, 64) {
			m.Release(actors.Release{Job: p.Job, Holder: actors.Holder{Slot: p.Slot, Worker: p.Dispatch.Worker, Group: p.Dispatch.Group}})
			placed++
		}
		m.Forget(s.Job)
	}
	report(b, placed)
}

// BenchmarkMatchSaturated measures refilling the credits of 100 workers while 100,000 jobs are
// waiting.
func BenchmarkMatchSaturated(b *testing.B) { saturated(b, 100) }

// BenchmarkMatchTwoWorkers is like BenchmarkMatchSaturated with two workers, so that each job's
// second slot waits for the other worker.
func BenchmarkMatchTwoWorkers(b *testing.B) { saturated(b, 2) }

// BenchmarkMatchManyWorkers is like BenchmarkMatchSaturated with 15,000 workers.
func BenchmarkMatchManyWorkers(b *testing.B) { saturated(b, 15_000) }

func saturated(b *testing.B, workers int) {
	const jobs = 100_000
	m := populatedMatcher(0, jobs)
	for i := range workers {
		w := numberedWorker(i, 16)
		w.Tier, w.Group = 2, ""
		m.Ready(w)
	}
	open := m.Match(0, 0, jobs)
	next, returned, placed := jobs, map[string]int{}, 0
	for b.Loop() {
		p := open[0]
		open = open[1:]
		m.Release(actors.Release{Job: p.Job, Holder: actors.Holder{Slot: p.Slot, Worker: p.Dispatch.Worker}})
		if returned[p.Job]++; returned[p.Job] == 2 {
			delete(returned, p.Job)
			m.Forget(p.Job)
			s := seek(fmt.Sprintf("%026d", next), 0, 1)
			s.Spec.Tenant, s.SinceUs = fmt.Sprint(next%10), int64(next)
			m.Seek(s)
			next++
		}
		more := m.Match(uint64(placed), 0, 64)
		placed += len(more)
		open = append(open, more...)
	}
	report(b, placed)
}

// BenchmarkMatchNothingFits measures a call to Match when none of 15,000 idle workers can take any
// of 100,000 waiting jobs.
func BenchmarkMatchNothingFits(b *testing.B) {
	m := dispatch.New(dispatch.Config{})
	for i := range 100_000 {
		s := seek(fmt.Sprintf("%026d", i), 0, 1)
		s.Spec.MinMemoryBytes, s.Spec.Priority = 1<<40, int32(i%5)
		m.Seek(s)
	}
	for i := range 15_000 {
		m.Ready(numberedWorker(i, 4))
	}
	for b.Loop() {
		if len(m.Match(0, 0, 64)) > 0 {
			b.Fatal("placed a job for which no worker has enough memory")
		}
	}
}

// BenchmarkReconnect measures the reconnection of one of 15,000 workers while 100,000 jobs wait for
// a higher tier.
func BenchmarkReconnect(b *testing.B) {
	m := populatedMatcher(0, 100_000)
	for i := range 15_000 {
		w := numberedWorker(i, 4)
		w.Tier = 1
		m.Ready(w)
	}
	w := numberedWorker(7, 4)
	w.Tier = 1
	for b.Loop() {
		m.Gone(w.Key)
		m.Ready(w)
		m.Match(0, 0, 64)
	}
}

// report reports the total time per placement, including its share of Seek, Match, Release and
// Forget.
func report(b *testing.B, placed int) {
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(max(placed, 1)), "ns/placement")
}

// BenchmarkAbandoned measures Abandoned with 100,000 waiting jobs, each of which has a result from
// one of 1,000 workers.
func BenchmarkAbandoned(b *testing.B) {
	m := dispatch.New(dispatch.Config{})
	for i := range 1000 {
		m.Ready(numberedWorker(i, 1))
	}
	for i := range 100_000 {
		s := seek(fmt.Sprint("j", i), 1)
		s.Used = []actors.Holder{{Worker: numberedWorker(i%1000, 1).Key}}
		m.Seek(s)
	}
	m.Match(0, 0, 1000)
	b.ReportAllocs()
	for b.Loop() {
		if got := m.Abandoned(0, 0); len(got) > 0 {
			b.Fatal(got)
		}
	}
}
