package inferbench

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shardy-network/orchestrator/actors/admission/link"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/actors/network/kernel"
	"github.com/shardy-network/orchestrator/actors/network/onnx"
	"github.com/shardy-network/orchestrator/actors/network/plan"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

const (
	tokens       = 128 // TOKENS in models.py
	extraSamples = 4   // the difference between the two chunks that are timed
)

func TestMain(m *testing.M) {
	sandbox.ServeChild()
	os.Exit(m.Run())
}

// BenchmarkNetworks runs the metered module of each network in the directory SHARDY_NETWORKS on
// every engine. It reports the sandbox's least CPU time for one more sample, and the remaining time
// of a chunk, which is mostly spent on loading the weights. All engines must give the same bits.
func BenchmarkNetworks(b *testing.B) {
	dir := os.Getenv("SHARDY_NETWORKS")
	if dir == "" {
		b.Skip("SHARDY_NETWORKS is not set")
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*.onnx"))
	if len(files) == 0 {
		b.Fatalf("%s has no ONNX files", dir)
	}
	for _, file := range files {
		b.Run(strings.TrimSuffix(filepath.Base(file), ".onnx"), func(b *testing.B) {
			j := newJob(b, planNetwork(b, file))
			for _, engine := range sandbox.Engines() {
				b.Run(engine, func(b *testing.B) { j.measure(b, engine) })
			}
		})
	}
}

func must[T any](v T, err error) func(*testing.B) T {
	return func(b *testing.B) T {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
		return v
	}
}

// planNetwork plans a network for one sample. Integer inputs are taken to be tokens.
func planNetwork(b *testing.B, file string) *plan.Plan {
	m := must(onnx.Read(must(os.ReadFile(file))(b)))(b)
	sizes := map[string][]int{}
	for _, in := range plan.Inputs(m) {
		if in.Type == onnx.Int64 {
			sizes[in.Name] = []int{1, tokens}
		}
	}
	return must(must(plan.Options{Sizes: sizes}.Prepare(m))(b).Stages(1))(b)[0]
}

func randomSample(p *plan.Plan) (sample []byte) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, in := range p.Inputs {
		for range in.Count() {
			switch {
			case in.Name == "input_ids":
				sample = binary.LittleEndian.AppendUint64(sample, random.Uint64N(1000))
			case in.Type == onnx.Int64:
				sample = binary.LittleEndian.AppendUint64(sample, 1)
			default:
				sample = binary.LittleEndian.AppendUint32(sample, math.Float32bits(float32(random.NormFloat64())))
			}
		}
	}
	return sample
}

// A job is a network in the form in which a worker receives it.
type job struct {
	plan           *plan.Plan
	module         []byte
	shared         *sandbox.Shared
	sample, result []byte // result is nil until the first engine has run
}

func newJob(b *testing.B, p *plan.Plan) *job {
	program, memory, err := kernel.Program(p.Bytes, p.MemoryBytes)
	if err != nil {
		b.Fatal(err)
	}
	j := &job{plan: p, sample: randomSample(p)}
	settings := link.Settings{Memory: memory + 32<<20}
	if size := len(p.Bytes); size > kernel.MaxInside {
		settings.Files = []link.File{{Name: kernel.File, Shared: uint32(size)}}
		settings.Memory += uint64(size)
		j.shared = &sandbox.Shared{Name: sha256.Sum256(p.Bytes), Size: uint64(size), Load: func(context.Context) iter.Seq2[[]byte, error] {
			return func(yield func([]byte, error) bool) {
				for part := range slices.Chunk(p.Bytes, 16<<20) {
					if !yield(part, nil) {
						return
					}
				}
			}
		}}
	}
	j.module = must(link.Prepare(must(link.Bind(program, settings))(b), false))(b).Metered
	return j
}

func (j *job) measure(b *testing.B, engine string) {
	box := must(sandbox.New(sandbox.Config{Engine: engine, Nice: -1, RunTimeout: 10 * time.Minute}))(b)
	defer box.Close()
	name := wasm.Name(j.module)
	if err := box.Load(b.Context(), name, j.module); err != nil {
		b.Fatal(err)
	}
	clock := childClock(b)
	run := func(samples int) (time.Duration, uint64) {
		task := sandbox.Task{Module: name, Shared: j.shared, Input: bytes.Repeat(j.sample, samples), FuelLimit: sandbox.MaxFuel}
		start := clock()
		res := must(box.Run(b.Context(), task))(b)
		took := clock() - start
		if j.result == nil {
			j.result = res.Output
		}
		if res.Status != sandbox.OK || !bytes.Equal(res.Output, bytes.Repeat(j.result, samples)) {
			b.Fatalf("the run ended with status %v (%s), or its results differ from the first", res.Status, res.Detail)
		}
		return took, res.FuelUsed
	}
	short, long, fuel := time.Duration(math.MaxInt64), time.Duration(math.MaxInt64), uint64(0)
	for b.Loop() {
		one, oneFuel := run(1)
		more, moreFuel := run(1 + extraSamples)
		short, long, fuel = min(short, one), min(long, more), (moreFuel-oneFuel)/extraSamples
	}
	perSample := (long - short) / extraSamples
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(1000*perSample.Seconds(), "ms/sample")
	b.ReportMetric(1000*(short-perSample).Seconds(), "ms/chunk")
	b.ReportMetric(100*float64(fuel)/float64(j.plan.Fuel()), "%-of-estimated-fuel")
}

// childClock returns a function that reads the CPU time of this process's only child.
func childClock(b *testing.B) func() time.Duration {
	var children []string
	for _, file := range must(filepath.Glob("/proc/self/task/*/children"))(b) {
		list, _ := os.ReadFile(file) // The thread may have ended.
		children = append(children, strings.Fields(string(list))...)
	}
	if len(children) != 1 {
		b.Fatalf("found the child processes %v, want one", children)
	}
	id := ^int32(must(strconv.Atoi(children[0]))(b))<<3 | 2 // as clock_getcpuclockid computes it
	return func() time.Duration {
		var t unix.Timespec
		if err := unix.ClockGettime(id, &t); err != nil {
			b.Fatal(err)
		}
		return time.Duration(t.Nano())
	}
}
