package agent

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"log/slog"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/gateway/agent/gpu"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// reversed is the function that both the fake CPU and the fake GPU compute.
func reversed(input []byte) []byte {
	out := slices.Clone(input)
	slices.Reverse(out)
	return out
}

type reversingRunner struct{ runs int }

func (r *reversingRunner) Load(context.Context, [32]byte, []byte) error { return nil }

func (r *reversingRunner) Run(_ context.Context, t Task) (Result, error) {
	r.runs++
	return Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Output: reversed(t.Input)}, nil
}

// reversingGPU is a fake GPU. It fails the next failures runs, and applies corrupt, if set, to its
// outputs.
type reversingGPU struct {
	runs, failures int
	corrupt        func([]byte)
	inputs         [][]byte
}

func (c *reversingGPU) Compute(ctx context.Context, _ *gpu.Kernel, input []byte) ([]byte, time.Duration, error) {
	c.runs++
	c.inputs = append(c.inputs, input)
	if c.failures > 0 {
		c.failures--
		return nil, 0, errors.New("the driver crashed")
	}
	out := reversed(input)
	if c.corrupt != nil {
		c.corrupt(out)
	}
	return out, 0, context.Cause(ctx)
}

// newGPUFixture returns a runner with a GPU, and a task whose kernel suits the GPU.
func newGPUFixture(t *testing.T, r *reversingRunner, c *reversingGPU) (*gpuRunner, Task) {
	t.Helper()
	text, err := os.ReadFile("../../actors/workload/wgsl/testdata/matmul.wgsl")
	if err != nil {
		t.Fatal(err)
	}
	k, err := wgsl.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	_, twin, _ := k.Twin()
	g := newGPURunner(Config{Runner: r, Card: c, Log: slog.New(slog.DiscardHandler)})
	task := Task{Module: wasm.Name(twin), Input: bytes.Repeat([]byte{1, 2, 3, 4}, k.Input()/4), FuelLimit: k.Cost()}
	if err := g.Load(t.Context(), task.Module, twin); err != nil {
		t.Fatal(err)
	}
	return g, task
}

// A GPU that fails on the samples, or computes them wrongly, gets no kernels.
func TestGPUSelfTest(t *testing.T) {
	for name, c := range map[string]*reversingGPU{
		"right":   {},
		"wrong":   {corrupt: func(out []byte) { out[len(out)-1]++ }},
		"crashes": {failures: 1},
	} {
		r := &reversingRunner{}
		g, task := newGPUFixture(t, r, c)
		if got := g.selfTest(t.Context()); got != (name == "right") || g.selfTest(t.Context()) != got {
			t.Errorf("%s: selfTest returned %v", name, got)
		}
		before := c.runs
		if got, err := g.Run(t.Context(), task); err != nil || !bytes.Equal(got.Output, reversed(task.Input)) {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := g.runBenchmark(t.Context(), task); (err == nil) != (name == "right") {
			t.Errorf("%s: runBenchmark returned %v", name, err)
		}
		if (c.runs == before) != (name != "right") {
			t.Errorf("%s: the GPU ran %d kernels after %d samples", name, c.runs-before, before)
		}
	}
}

// The CPU runs each kernel on which the GPU fails, and all kernels after three consecutive
// failures.
func TestGPUFailuresFallBackToCPU(t *testing.T) {
	r, c := &reversingRunner{}, &reversingGPU{}
	g, task := newGPUFixture(t, r, c)
	for i, s := range []struct{ failures, gpuRuns, cpuRuns int }{{0, 1, 0}, {2, 3, 2}, {0, 4, 2}, {3, 7, 5}, {0, 7, 6}} {
		c.failures = s.failures
		for range max(1, s.failures) {
			got, err := g.Run(t.Context(), task)
			if err != nil || !bytes.Equal(got.Output, reversed(task.Input)) {
				t.Fatalf("step %d: %v", i, err)
			}
		}
		if c.runs != s.gpuRuns || r.runs != s.cpuRuns {
			t.Errorf("step %d: %d GPU runs and %d CPU runs, want %+v", i, c.runs, r.runs, s)
		}
	}
}

// The CPU runs the tasks that cannot succeed, and all tasks while the GPU has failed the
// orchestrator's benchmark.
func TestUnsuitableTasksRunOnCPU(t *testing.T) {
	r, c := &reversingRunner{}, &reversingGPU{}
	g, task := newGPUFixture(t, r, c)
	for name, spoil := range map[string]func(*Task){
		"short":                func(t *Task) { t.Input = t.Input[4:] },
		"too little fuel":      func(t *Task) { t.FuelLimit-- },
		"output limit too low": func(t *Task) { t.MaxOutput = 1000 },
		"another module":       func(t *Task) { t.Module[0]++ },
		"too much shared data": func(t *Task) { t.Shared = &sandbox.Shared{Size: 1 << 62} },
	} {
		spoiled := task
		spoil(&spoiled)
		if _, err := g.Run(t.Context(), spoiled); err != nil || c.runs > 0 {
			t.Errorf("%s: %d GPU runs, want 0; error %v", name, c.runs, err)
		}
	}
	for i, sound := range []bool{false, true} {
		g.setBenchmarkResult(sound)
		if _, err := g.Run(t.Context(), task); err != nil || c.runs != i {
			t.Errorf("benchmark passed = %v: %d GPU runs, error %v", sound, c.runs, err)
		}
	}
}

// A task that is cancelled on the GPU is not retried on the CPU.
func TestCancelledGPUTaskDoesNotFallBack(t *testing.T) {
	r, c := &reversingRunner{}, &reversingGPU{}
	g, task := newGPUFixture(t, r, c)
	why := errors.New("cancelled")
	ctx, cancel := context.WithCancelCause(t.Context())
	c.corrupt = func([]byte) { cancel(why) }
	if _, err := g.Run(ctx, task); !errors.Is(err, why) || r.runs > 0 {
		t.Errorf("got error %v and %d CPU runs, want the cancellation and none", err, r.runs)
	}
}

// Shared data is loaded once and placed before each input.
func TestGPUReceivesSharedData(t *testing.T) {
	r, c := &reversingRunner{}, &reversingGPU{}
	g, task := newGPUFixture(t, r, c)
	whole, half, loads := task.Input, len(task.Input)/2, 0
	task.Input = whole[half:]
	task.Shared = &sandbox.Shared{Name: [32]byte{1}, Size: uint64(half), Load: func(context.Context) iter.Seq2[[]byte, error] {
		loads++
		return func(yield func([]byte, error) bool) { _ = yield(whole[:100], nil) && yield(whole[100:half], nil) }
	}}
	for range 2 {
		if _, err := g.Run(t.Context(), task); err != nil {
			t.Fatal(err)
		}
	}
	if loads != 1 || len(c.inputs) != 2 || !bytes.Equal(c.inputs[0], whole) || !bytes.Equal(c.inputs[1], whole) {
		t.Errorf("%d loads, %d inputs", loads, len(c.inputs))
	}
	short := *task.Shared
	short.Name[0]++
	short.Load = func(context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) { yield(nil, errors.New("gone")) }
	}
	task.Shared = &short
	if _, err := g.Run(t.Context(), task); err != nil || r.runs != 1 {
		t.Errorf("with unavailable shared data: error %v, %d CPU runs, want 1", err, r.runs)
	}
}
