package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/admission/kernel"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/gateway/agent/gpu"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Card computes kernels on a graphics card. An error says that the card has not done it, and nothing about the kernel.
type GPU interface {
	// Compute is given an input of the kernel's length. It MUST return soon after ctx has ended.
	Compute(ctx context.Context, k *gpu.Kernel, input []byte) (output []byte, took time.Duration, err error)
}

// graphics is a runner that has a card for kernels, and leaves all else to the runner behind it: also every kernel that the card does
// not compute. So a driver that is wrong, or crashes, costs nobody anything.
type gpuRunner struct {
	Runner
	device GPU
	log    *slog.Logger

	token      chan struct{} // holds one token; its holder alone uses the card and the next two fields
	shared     []byte        // the last shared data: a card gets it with every input
	sharedName [32]byte      // of it

	mu              sync.Mutex
	kernels         map[[32]byte]*gpu.Kernel // by module; guarded by mu
	order           [][32]byte               // oldest first; guarded by mu
	selfTested      bool                     // the card was tested; guarded by mu
	disabledReason  string                   // why the card is given nothing; empty: it is; guarded by mu
	benchmarkFailed bool                     // the orchestrator measured the card, and takes it for none; guarded by mu
	failures        int                      // in a row; guarded by mu
}

const (
	gpuTestTimeout = 2 * time.Minute // for a sample, and for what the orchestrator measures by: it has a limit of its own
	maxGPUFailures = 3               // in a row
)

// newGraphics returns nil where there is no card.
func newGPURunner(cfg Config) *gpuRunner {
	if cfg.Card == nil {
		return nil
	}
	g := &gpuRunner{Runner: cfg.Runner, device: cfg.Card, log: cfg.Log, token: make(chan struct{}, 1), kernels: map[[32]byte]*gpu.Kernel{}}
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
	if !enabled || k == nil || !k.Suits() || !canComplete(k, t) {
		return g.Runner.Run(ctx, t)
	}
	output, err := g.compute(ctx, k, t)
	if ctx.Err() != nil {
		return Result{}, context.Cause(ctx)
	}
	g.recordOutcome(err)
	if err != nil {
		g.log.Warn("the graphics card did not compute a kernel: the processor does", "job", t.Job, "error", err)
		return g.Runner.Run(ctx, t)
	}
	g.log.Debug("the graphics card computed a kernel", "job", t.Job)
	return Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: k.Cost, Output: output}, nil
}

// ends tells whether a kernel comes to its end with what a task gives it. Otherwise its twin says how it fails.
func canComplete(k *gpu.Kernel, t Task) bool {
	size, maxOutput := uint64(len(t.Input)), t.MaxOutput
	if t.Shared != nil {
		size += t.Shared.Size
	}
	if maxOutput == 0 {
		maxOutput = sandbox.DefaultMaxOutput
	}
	return size == uint64(k.Input()) && t.FuelLimit >= k.Cost && maxOutput >= uint64(k.Output())
}

// compute waits for the card and has it compute. The task's time begins then.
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
	ctx, cancel := context.WithTimeoutCause(ctx, t.Timeout, fmt.Errorf("it took longer than %s", t.Timeout))
	defer cancel()
	output, _, err := g.device.Compute(ctx, k, input)
	return output, err
}

// fetch makes sure that shared data is here. The caller has the turn.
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
		if data = append(data, part...); uint64(len(data)) > x.Size {
			break
		}
	}
	if uint64(len(data)) != x.Size {
		return fmt.Errorf("shared data of %d bytes, not %d", len(data), x.Size)
	}
	g.shared, g.sharedName = data, x.Name
	return nil
}

// note counts failures in a row.
func (g *gpuRunner) recordOutcome(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err == nil {
		g.failures = 0
		return
	}
	if g.failures++; g.failures == maxGPUFailures {
		g.disabledReason = "it failed too often"
		g.log.Warn("the graphics card gets no more kernels", "cause", g.disabledReason)
	}
}

// proved takes what the orchestrator found when it measured the card.
func (g *gpuRunner) setBenchmarkResult(passed bool) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.benchmarkFailed = !passed
	if g.benchmarkFailed {
		g.log.Warn("the orchestrator got no right answer from the graphics card in time: the processor computes kernels")
	}
}

// measured computes what the orchestrator measures the card by. It fails when kernels are not for the card.
func (g *gpuRunner) runBenchmark(ctx context.Context, t Task) (Result, error) {
	if g == nil {
		return Result{}, errors.New("this worker has no graphics card")
	}
	g.mu.Lock()
	k, off := g.kernels[t.Module], g.disabledReason
	g.mu.Unlock()
	switch {
	case off != "":
		return Result{}, fmt.Errorf("the graphics card gets no kernels: %s", off)
	case k == nil || !canComplete(k, t):
		return Result{}, errors.New("no kernel for such an input")
	}
	t.Timeout = gpuTestTimeout
	output, err := g.compute(ctx, k, t)
	return Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: k.Cost, Output: output}, err
}

// tested tells whether the card can be given kernels. The first call finds out.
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
		g.log.Warn("the graphics card gets no kernels: the processor computes them", "cause", err)
	}
	return err == nil
}

// compare has card and processor compute the same kernels.
func (g *gpuRunner) compareWithCPU(ctx context.Context) error {
	for k, input := range kernel.Samples() {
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
			return errors.New("it computes something else than the processor")
		}
	}
	return nil
}
