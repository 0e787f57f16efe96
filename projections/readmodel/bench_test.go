package readmodel

import (
	"fmt"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/cputime"
)

// stream returns the records of verified jobs, interleaved as they are with inFlight jobs running
// at a time.
func stream(jobs, inFlight int) []events.Record { return streamOf(jobs, inFlight, "") }

// streamOf is like stream for the jobs of a pipeline, if it is not empty.
func streamOf(jobs, inFlight int, pipeline string) []events.Record {
	n := uint64(1)
	w := newWorld(func(k int) int { // This is a cheap, deterministic random number generator.
		n = n*6364136223846793005 + 1442695040888963407
		return int(n>>33) % k
	})
	w.tenants = []string{"acme", "umbrella", "initech"}
	for len(w.jobs) < jobs {
		for len(w.jobs)%inFlight != 0 || len(w.tasks)+len(w.waiting) == 0 {
			spec := w.spec()
			id := events.DeriveEntityID(fmt.Append(nil, len(w.jobs)))
			if pipeline != "" {
				spec.Pipeline, spec.Chunk, spec.Input = pipeline, uint32(len(w.jobs)), blob(id)
			}
			w.jobs = append(w.jobs, id)
			w.submitJob(id, spec, 2)
			if len(w.jobs)%inFlight == 0 {
				break
			}
		}
		w.dispatch()
		for _, t := range w.tasks {
			w.ack(t)
		}
		for len(w.tasks) > 0 {
			t := w.popTask(0)
			w.returnResult(t, "out of "+t.Job, nil)
		}
	}
	return w.records
}

// BenchmarkApply measures the rate at which verified jobs are applied, for several batch sizes.
func BenchmarkApply(b *testing.B) { benchmarkApply(b, stream(40_000, 500)) }

// BenchmarkApplyChunks is like BenchmarkApply for the jobs of a pipeline, which are indexed for reuse.
func BenchmarkApplyChunks(b *testing.B) {
	benchmarkApply(b, streamOf(40_000, 500, events.DeriveEntityID([]byte("pipeline"))))
}

func benchmarkApply(b *testing.B, all []events.Record) {
	for _, size := range []int{1000, 5000, 25_000} {
		b.Run(fmt.Sprintf("batch=%d", size), func(b *testing.B) {
			var worked, wall time.Duration
			records := 0
			for b.Loop() {
				m, err := Open(b.Context(), filepath.Join(b.TempDir(), "rows.db"), recordsOf(nil), Options{})
				if err != nil {
					b.Fatal(err)
				}
				runtime.GC()
				begin, used := time.Now(), cputime.Used()
				for i := 0; i < len(all); i += size {
					apply(b, m, all[i:min(i+size, len(all))])
				}
				wall += time.Since(begin)
				worked += cputime.Used() - used
				records += len(all)
				if err := m.Close(); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(records)/wall.Seconds(), "events/s")
			b.ReportMetric(float64(worked.Nanoseconds())/float64(records), "cpu-ns/event")
			b.ReportMetric(float64(len(all))/40_000, "events/job")
		})
	}
}
