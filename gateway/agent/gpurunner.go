package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/gateway/agent/gpu"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// GPU runs kernels on a GPU. An error means that the GPU failed, not that the kernel is faulty.
type GPU interface {
	// Compute runs k on an input of exactly k.Input() bytes. It MUST return soon after ctx has
	// ended.
	Compute(ctx context.Context, k *gpu.Kernel, input []byte) (output []byte, took time.Duration, err error)
}

// gpuRunner is a Runner that runs suitable kernels on a GPU. It passes all other tasks, and every
// kernel on which the GPU fails, to the embedded Runner. A driver that crashes or fails the
// self-test therefore causes no failed tasks.
type gpuRunner struct {
	Runner
	device GPU
	log    *slog.Logger

	// a lock that guards device, shared and sharedName; receive to acquire it, send to release it
	token      chan struct{}
	shared     []byte   // the most recent shared data, which is prepended to each input
	sharedName [32]byte // identifies shared

	mu              sync.Mutex
	kernels         map[[32]byte]*gpu.Kernel // by module hash; guarded by mu
	order           [][32]byte               // keys of kernels, oldest first; guarded by mu
	selfTested      bool                     // guarded by mu
	disabledReason  string                   // empty unless the GPU is disabled; guarded by mu
	benchmarkFailed bool                     // the orchestrator's benchmark credited no GPU speed; guarded by mu
	failures        int                      // consecutive failed runs; guarded by mu
}

const (
	gpuTestTimeout = 2 * time.Minute // for a sample or a benchmark; the orchestrator applies its own limit too
	maxGPUFailures = 3               // consecutive failures that disable the GPU
)

// newGPURunner returns nil if cfg has no GPU.
func newGPURunner(cfg Config) *gpuRunner {
	if cfg.Card == nil {
		return nil
	}
	g := &gpuRunner{
		Runner:  cfg.Runner,
		device:  cfg.Card,
		log:     cfg.Log,
		token:   make(chan struct{}, 1),
		kernels: map[[32]byte]*gpu.Kernel{},
	}
	g.token <- struct{}{}
	return g
}

// Load implements Runner.
func (g *gpuRunner) Load(ctx context.Context, name [32]byte, module []byte) error {
	if k := gpu.Read(module); k != nil {
		g.mu.Lock()
		if _, ok := g.kernels[name]; !ok {
			if len(g.order) == maxPoolModules {
				delete(g.kernels, g.order[0])
				g.order = g.order[1:]
			}
			g.kernels[name] = k
			g.order = append(g.order, name)
		}
		g.mu.Unlock()
	}
	return g.Runner.Load(ctx, name, module)
}

// Run implements Runner.
func (g *gpuRunner) Run(ctx context.Context, t Task) (Result, error) {
	g.mu.Lock()
	k := g.kernels[t.Module]
	enabled := g.disabledReason == "" && !g.benchmarkFailed
	g.mu.Unlock()
	if !enabled || k == nil || !k.Suits() || t.source != nil || !canComplete(k, t) {
		return g.Runner.Run(ctx, t)
	}
	output, err := g.compute(ctx, k, t)
	if ctx.Err() != nil {
		return Result{}, context.Cause(ctx)
	}
	g.recordOutcome(err)
	if err != nil {
		g.log.Warn("GPU failed to run a kernel; running it on the CPU", "job", t.Job, "error", err)
		return g.Runner.Run(ctx, t)
	}
	g.log.Debug("ran a kernel on the GPU", "job", t.Job)
	return Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: k.Cost, Output: output}, nil
}

// canComplete reports whether the task's input size, fuel and output limit let the kernel succeed.
// If not, the kernel's twin (its WebAssembly form) must run to produce the exact failure.
func canComplete(k *gpu.Kernel, t Task) bool {
	size := uint64(len(t.Input))
	maxOutput := t.MaxOutput
	if t.Shared != nil {
		size += t.Shared.Size
	}
	if maxOutput == 0 {
		maxOutput = sandbox.DefaultMaxOutput
	}
	return size == uint64(k.Input()) && t.FuelLimit >= k.Cost && maxOutput >= uint64(k.Output())
}

// compute waits until the GPU is free and runs the kernel. The task's timeout starts after the
// wait.
func (g *gpuRunner) compute(ctx context.Context, k *gpu.Kernel, t Task) ([]byte, error) {
	select {
	case <-g.token:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	defer func() { g.token <- struct{}{} }()
	input := t.Input
	if t.Shared != nil {
		if err := g.loadShared(ctx, t.Shared); err != nil {
			return nil, err
		}
		input = append(g.shared[:len(g.shared):len(g.shared)], input...)
	}
	if t.Timeout == 0 {
		t.Timeout = time.Minute
	}
	ctx, cancel := context.WithTimeoutCause(ctx, t.Timeout, fmt.Errorf("GPU run timed out after %s", t.Timeout))
	defer cancel()
	output, _, err := g.device.Compute(ctx, k, input)
	return output, err
}

// loadShared makes sure that g.shared holds the given shared data. The caller holds g.token.
func (g *gpuRunner) loadShared(ctx context.Context, x *sandbox.Shared) error {
	if g.shared != nil && g.sharedName == x.Name {
		return nil
	}
	g.shared = nil
	data := make([]byte, 0, x.Size)
	for part, err := range x.Load(ctx) {
		if err != nil {
			return fmt.Errorf("shared data: %w", err)
		}
		data = append(data, part...)
		if uint64(len(data)) > x.Size {
			break
		}
	}
	if uint64(len(data)) != x.Size {
		return fmt.Errorf("shared data has %d bytes, want %d", len(data), x.Size)
	}
	g.shared = data
	g.sharedName = x.Name
	return nil
}

// recordOutcome counts consecutive failures, and disables the GPU after maxGPUFailures.
func (g *gpuRunner) recordOutcome(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err == nil {
		g.failures = 0
		return
	}
	g.failures++
	if g.failures == maxGPUFailures {
		g.disabledReason = "too many consecutive failures"
		g.log.Warn("GPU disabled; kernels run on the CPU", "cause", g.disabledReason)
	}
}

// setBenchmarkResult records whether the GPU passed the orchestrator's benchmark.
func (g *gpuRunner) setBenchmarkResult(passed bool) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.benchmarkFailed = !passed
	if g.benchmarkFailed {
		g.log.Warn("GPU did not pass the orchestrator's benchmark in time; kernels run on the CPU")
	}
}

// runBenchmark runs the orchestrator's GPU benchmark. It never falls back to the CPU, and fails if
// the GPU is disabled.
func (g *gpuRunner) runBenchmark(ctx context.Context, t Task) (Result, error) {
	if g == nil {
		return Result{}, errors.New("this worker has no GPU")
	}
	g.mu.Lock()
	k, off := g.kernels[t.Module], g.disabledReason
	g.mu.Unlock()
	switch {
	case off != "":
		return Result{}, fmt.Errorf("the GPU is disabled: %s", off)
	case k == nil || !canComplete(k, t):
		return Result{}, errors.New("the benchmark module is not a kernel that accepts this input")
	}
	t.Timeout = gpuTestTimeout
	output, err := g.compute(ctx, k, t)
	return Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: k.Cost, Output: output}, err
}

// selfTest reports whether the GPU can be given kernels. The first call runs the test.
func (g *gpuRunner) selfTest(ctx context.Context) bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	known, off := g.selfTested, g.disabledReason
	g.mu.Unlock()
	if known {
		return off == ""
	}
	err := g.compareWithCPU(ctx)
	if ctx.Err() != nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.selfTested = true
	if err != nil {
		g.disabledReason = err.Error()
		g.log.Warn("GPU failed its self-test; kernels run on the CPU", "cause", err)
	}
	return err == nil
}

// compareWithCPU runs the sample kernels on the GPU and on the CPU, and returns an error if an
// output differs.
func (g *gpuRunner) compareWithCPU(ctx context.Context) error {
	for k, input := range wgsl.Samples() {
		_, twin, _ := k.Twin()
		t := Task{Module: wasm.Name(twin), Input: input, FuelLimit: k.Cost()}
		if err := g.Runner.Load(ctx, t.Module, twin); err != nil {
			return err
		}
		want, err := g.Runner.Run(ctx, t)
		if err != nil {
			return err
		}
		t.Timeout = gpuTestTimeout
		got, err := g.compute(ctx, gpu.Read(twin), t)
		if err != nil {
			return err
		}
		if !bytes.Equal(got, want.Output) {
			return errors.New("the GPU's output for a sample kernel differs from the CPU's")
		}
	}
	return nil
}
