package inference

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// This file measures how fast workers compute neural networks, by comparing one replica with onnxruntime. Two scripts
// export typical networks and time a whole run. In this directory:
//
//	python3 testdata/models.py export /tmp/networks
//	SHARDY_NETWORKS=/tmp/networks go test -tags wasmtime -bench . -benchtime 7x
//	python3 testdata/sentences.py "$(command -v shardy)" /tmp/networks/minilm.onnx
//
// GODEBUG=cpu.avx512f=off selects AVX2, and GODEBUG=cpu.avx2=off the module alone. Neither affects onnxruntime.
// ONNX_PYTHON names the benchmark's Python.

const (
	tokens       = 128 // TOKENS in models.py
	extraSamples = 4   // the difference between the two chunks that are timed
)

// BenchmarkNetworks runs the metered module of each network in the directory SHARDY_NETWORKS on
// every engine, in turns with onnxruntime. It reports the medians of the sandbox's CPU time for one more sample, of its
// ratio to onnxruntime's, and of the remaining time of a chunk. All engines must give the same bits.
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
			j.file = file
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

// A benchJob is a network in the form in which a worker receives it.
type benchJob struct {
	file           string
	plan           *plan.Plan
	module         []byte
	shared         *sandbox.Shared
	sample, result []byte // result is nil until the first engine has run
}

func newJob(b *testing.B, p *plan.Plan) *benchJob {
	program, memory, err := interpreter.Program(p.Bytes, p.MemoryBytes)
	if err != nil {
		b.Fatal(err)
	}
	j := &benchJob{plan: p, sample: randomSample(p)}
	settings := link.Settings{Memory: memory + 128<<20}
	if size := len(p.Bytes); size > interpreter.MaxInside {
		settings.Files = []link.File{{Name: interpreter.File, Shared: uint32(size)}}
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

func (j *benchJob) measure(b *testing.B, engine string) {
	box := must(sandbox.New(sandbox.Config{Engine: engine, Nice: -1, RunTimeout: 10 * time.Minute}))(b)
	defer box.Close()
	name := wasm.Name(j.module)
	if err := box.Load(b.Context(), name, j.module); err != nil {
		b.Fatal(err)
	}
	clock := childClock(b)
	run := func(samples int) (time.Duration, uint64) {
		task := sandbox.Task{Module: name, Shared: j.shared, Input: bytes.Repeat(j.sample, samples), FuelLimit: sandbox.MaxFuel}
		task.MaxOutput = 64 << 20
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
	reference := startReference(b, j.file)
	first, _ := run(1)
	run(2)
	var samples, ratios, chunks []float64
	var fuel uint64
	for b.Loop() {
		empty, _ := run(0)
		one, oneFuel := run(1)
		more, moreFuel := run(1 + extraSamples)
		perSample := (more - one).Seconds() / extraSamples
		samples = append(samples, perSample)
		ratios = append(ratios, perSample/reference())
		chunks = append(chunks, max(empty.Seconds(), one.Seconds()-perSample))
		fuel = (moreFuel - oneFuel) / extraSamples
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(1000*first.Seconds(), "ms/first")
	b.ReportMetric(1000*median(samples), "ms/sample")
	b.ReportMetric(1000*median(chunks), "ms/chunk")
	b.ReportMetric(median(ratios), "x-onnxruntime")
	b.ReportMetric(100*float64(fuel)/float64(j.plan.Fuel()), "%-of-estimated-fuel")
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// startReference returns a function that measures onnxruntime's CPU seconds for one sample.
func startReference(b *testing.B, file string) func() float64 {
	cmd := exec.Command(cmp.Or(os.Getenv("ONNX_PYTHON"), "python3"), "models.py", "time", file)
	cmd.Stderr = os.Stderr
	in := must(cmd.StdinPipe())(b)
	out := must(cmd.StdoutPipe())(b)
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := errors.Join(in.Close(), cmd.Wait()); err != nil {
			b.Error(err)
		}
	})
	return func() (seconds float64) {
		must(fmt.Fprintln(in, extraSamples))(b)
		must(fmt.Fscanln(out, &seconds))(b)
		return seconds
	}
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
