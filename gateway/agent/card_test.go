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

	"github.com/shardy-network/orchestrator/actors/admission/kernel"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/gateway/agent/gpu"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// backwards is what both, processor and card, make of an input here.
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

// backwardsCard has an error for the next runs, or something that it does to its results.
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

// lend returns a runner with a card, and a task for a kernel that suits the card.
func newGPUFixture(t *testing.T, r *reversingRunner, c *reversingGPU) (*gpuRunner, Task) {
	t.Helper()
	text, err := os.ReadFile("../../actors/admission/kernel/testdata/matmul.wgsl")
	if err != nil {
		t.Fatal(err)
	}
	k, err := kernel.Parse(text)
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

// TestCardIsTested: a card that computes samples wrongly, or not at all, is given nothing.
func TestGPUSelfTest(t *testing.T) {
	for name, c := range map[string]*reversingGPU{
		"right":   {},
		"wrong":   {corrupt: func(out []byte) { out[len(out)-1]++ }},
		"crashes": {failures: 1},
	} {
		r := &reversingRunner{}
		g, task := newGPUFixture(t, r, c)
		if got := g.selfTest(t.Context()); got != (name == "right") || g.selfTest(t.Context()) != got {
			t.Errorf("%s: tested: %v", name, got)
		}
		before := c.runs
		if got, err := g.Run(t.Context(), task); err != nil || !bytes.Equal(got.Output, reversed(task.Input)) {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := g.runBenchmark(t.Context(), task); (err == nil) != (name == "right") {
			t.Errorf("%s: measured: %v", name, err)
		}
		if (c.runs == before) != (name != "right") {
			t.Errorf("%s: the card ran %d kernels after %d samples", name, c.runs-before, before)
		}
	}
}

// TestCardFails: the processor computes what the card does not, and everything after three failures in a row.
func TestGPUFailuresFallBackToCPU(t *testing.T) {
	r, c := &reversingRunner{}, &reversingGPU{}
	g, task := newGPUFixture(t, r, c)
	for i, s := range []struct{ failures, card, processor int }{{0, 1, 0}, {2, 3, 2}, {0, 4, 2}, {3, 7, 5}, {0, 7, 6}} {
		c.failures = s.failures
		for range max(1, s.failures) {
			got, err := g.Run(t.Context(), task)
			if err != nil || !bytes.Equal(got.Output, reversed(task.Input)) {
				t.Fatalf("step %d: %v", i, err)
			}
		}
		if c.runs != s.card || r.runs != s.processor {
			t.Errorf("step %d: the card was asked %d times and the processor %d, want %+v", i, c.runs, r.runs, s)
		}
	}
}

// TestCardOfNoUse: what ends at once, and what the orchestrator found too slow, is left to the processor.
func TestUnsuitableTasksRunOnCPU(t *testing.T) {
	r, c := &reversingRunner{}, &reversingGPU{}
	g, task := newGPUFixture(t, r, c)
	for name, spoil := range map[string]func(*Task){
		"short":          func(t *Task) { t.Input = t.Input[4:] },
		"little fuel":    func(t *Task) { t.FuelLimit-- },
		"little output":  func(t *Task) { t.MaxOutput = 1000 },
		"another module": func(t *Task) { t.Module[0]++ },
		"much shared":    func(t *Task) { t.Shared = &sandbox.Shared{Size: 1 << 62} },
	} {
		spoiled := task
		spoil(&spoiled)
		if _, err := g.Run(t.Context(), spoiled); err != nil || c.runs > 0 {
			t.Errorf("%s: the card was asked %d times, %v", name, c.runs, err)
		}
	}
	for i, sound := range []bool{false, true} {
		g.setBenchmarkResult(sound)
		if _, err := g.Run(t.Context(), task); err != nil || c.runs != i {
			t.Errorf("measured as %v: the card was asked %d times, %v", sound, c.runs, err)
		}
	}
}

// TestCardIsStopped: a task that is cancelled goes to nobody else.
func TestCancelledGPUTaskDoesNotFallBack(t *testing.T) {
	r, c := &reversingRunner{}, &reversingGPU{}
	g, task := newGPUFixture(t, r, c)
	why := errors.New("cancelled")
	ctx, cancel := context.WithCancelCause(t.Context())
	c.corrupt = func([]byte) { cancel(why) }
	if _, err := g.Run(ctx, task); !errors.Is(err, why) || r.runs > 0 {
		t.Errorf("%v, the processor was asked %d times", err, r.runs)
	}
}

// TestCardGetsSharedData before each input, and fetches it once.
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
		t.Errorf("data that is gone: %v, the processor was asked %d times", err, r.runs)
	}
}
