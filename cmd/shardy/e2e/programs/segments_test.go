package programs

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/resumetest"
	"github.com/shardy-network/orchestrator/gateway/client/toolchain"
)

// resumable returns the job of runJob, with its files as shared data.
func (w workload) resumable(t testing.TB) resumetest.Job {
	s := link.Settings{Args: strings.Fields(w.args), Memory: 256 << 20, OKStatuses: []uint8{10, 20}}
	s.OutputFiles = w.result != ""
	var shared []byte
	for name := range strings.FieldsSeq(output(t, w.dir, "", "ls")) {
		content := readFile(t, w.dir, name)
		s.Files = append(s.Files, link.File{Name: name, Shared: uint32(len(content))})
		shared = append(shared, content...)
	}
	job := resumetest.NewJob(t, toolchain.WithoutLauncher([]byte(readFile(t, w.job[0]))), s)
	job.Shared = shared
	job.Chunk = []byte(w.input)
	return job
}

func checkSegments(t *testing.T, job resumetest.Job, segments uint64) {
	c := job.Compare(t, segments, resumetest.Fastest(t))
	t.Logf("%v; the module grows from %d to %d KiB", c, len(job.Ordinary)>>10, len(job.Resumable)>>10)
	if c.Status != sandbox.OK || c.Delay > c.FuelUsed/100 {
		t.Error("the program has failed, or has stopped late")
	}
}

func TestDebianProgramsInSegments(t *testing.T) {
	needTools(t)
	for _, p := range catalog() {
		t.Run(p.name, func(t *testing.T) { checkSegments(t, p.workload(t).resumable(t), 10) })
	}
}

func TestExceptionsInFlightSurviveStops(t *testing.T) {
	needTools(t)
	path := filepath.Join(t.TempDir(), "program.wasm")
	for _, level := range []string{"-O0", "-O2"} {
		output(t, "", "", site.Binary, "c++", level, "-o", path, "testdata/same/unwinding.cpp")
		checkSegments(t, resumetest.NewJob(t, []byte(readFile(t, path)), link.Settings{Memory: 16 << 20}), 100)
	}
}

// BenchmarkResumable reports the CPU time of each resumable module as a multiple of the ordinary module's. The two run
// alternately, and the fastest run of each counts. Resumed calls are slower than new ones, so most of the run continues
// from a state. The time for saving that state is left out, because real segments are a hundred times as long.
func BenchmarkResumable(b *testing.B) {
	const firstSegment = 500_000_000
	needTools(b)
	for _, engine := range sandbox.Engines() {
		var logSum, count float64
		for _, p := range catalog() {
			b.Run(engine+"/"+p.name, func(b *testing.B) {
				job := p.workload(b).resumable(b)
				box := resumetest.Open(b, engine)
				run := resumetest.EngineOf(b, box)
				measure := func(module, input []byte, fuel uint64) float64 {
					before := box.TimeUsed()
					run(module, slices.Concat(job.Shared, input), fuel)
					return (box.TimeUsed() - before).Seconds()
				}
				compileOrdinary := measure(job.Ordinary, nil, 1)
				compileResumable := measure(job.Resumable, nil, 1)
				state, in, _ := framing.CutTrailer(job.Segment(b, resumetest.Start(firstSegment), job.Chunk, run).Output)
				in.MinLength = framing.Endless
				ordinary, resumable := math.Inf(1), math.Inf(1)
				for b.Loop() {
					ordinary = min(ordinary, measure(job.Ordinary, job.Chunk, resumetest.Fuel))
					first := measure(job.Resumable, job.Chunk, in.Used)
					resumable = min(resumable, first+measure(job.Resumable, in.After(state), resumetest.Fuel))
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(resumable/ordinary, "times-ordinary")
				b.ReportMetric(compileOrdinary, "s-compile-ordinary")
				b.ReportMetric(compileResumable, "s-compile-resumable")
				logSum += math.Log(resumable / ordinary)
				count++
			})
		}
		if count > 0 {
			fmt.Printf("%s: the geometric mean of %.0f programs is %.2f\n", engine, count, math.Exp(logSum/count))
		}
	}
}
