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
type graphics struct {
	Runner
	card GPU
	log  *slog.Logger

	turn   chan struct{} // holds one token; its holder alone uses the card and the next two fields
	shared []byte        // the last shared data: a card gets it with every input
	name   [32]byte      // of it

	mu      sync.Mutex
	kernels map[[32]byte]*gpu.Kernel // by module; guarded by mu
	order   [][32]byte               // oldest first; guarded by mu
	known   bool                     // the card was tested; guarded by mu
	off     string                   // why the card is given nothing; empty: it is; guarded by mu
	slow    bool                     // the orchestrator measured the card, and takes it for none; guarded by mu
	failed  int                      // in a row; guarded by mu
}

const (
	cardPatience = 2 * time.Minute // for a sample, and for what the orchestrator measures by: it has a limit of its own
	cardFailures = 3               // in a row
)

// newGraphics returns nil where there is no card.
func newGraphics(cfg Config) *graphics {
	if cfg.Card == nil {
		return nil
	}
	g := &graphics{Runner: cfg.Runner, card: cfg.Card, log: cfg.Log, turn: make(chan struct{}, 1), kernels: map[[32]byte]*gpu.Kernel{}}
	g.turn <- struct{}{}
	return g
}

// Load implements Runner.
func (g *graphics) Load(ctx context.Context, name [32]byte, module []byte) error {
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
func (g *graphics) Run(ctx context.Context, t Task) (Result, error) {
	g.mu.Lock()
	k := g.kernels[t.Module]
	used := g.off == "" && !g.slow
	g.mu.Unlock()
	if !used || k == nil || !k.Suits() || !ends(k, t) {
		return g.Runner.Run(ctx, t)
	}
	output, err := g.compute(ctx, k, t)
	if ctx.Err() != nil {
		return Result{}, context.Cause(ctx)
	}
	g.note(err)
	if err != nil {
		g.log.Warn("the graphics card did not compute a kernel: the processor does", "job", t.Job, "error", err)
		return g.Runner.Run(ctx, t)
	}
	g.log.Debug("the graphics card computed a kernel", "job", t.Job)
	return Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: k.Cost, Output: output}, nil
}

// ends tells whether a kernel comes to its end with what a task gives it. Otherwise its twin says how it fails.
func ends(k *gpu.Kernel, t Task) bool {
	size, most := uint64(len(t.Input)), t.MaxOutput
	if t.Shared != nil {
		size += t.Shared.Size
	}
	if most == 0 {
		most = sandbox.DefaultMaxOutput
	}
	return size == uint64(k.Input()) && t.FuelLimit >= k.Cost && most >= uint64(k.Output())
}

// compute waits for the card and has it compute. The task's time begins then.
func (g *graphics) compute(ctx context.Context, k *gpu.Kernel, t Task) ([]byte, error) {
	select {
	case <-g.turn:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	defer func() { g.turn <- struct{}{} }()
	input := t.Input
	if t.Shared != nil {
		if err := g.fetch(ctx, t.Shared); err != nil {
			return nil, err
		}
		input = append(g.shared[:len(g.shared):len(g.shared)], input...)
	}
	if t.Timeout == 0 {
		t.Timeout = time.Minute
	}
	ctx, cancel := context.WithTimeoutCause(ctx, t.Timeout, fmt.Errorf("it took longer than %s", t.Timeout))
	defer cancel()
	output, _, err := g.card.Compute(ctx, k, input)
	return output, err
}

// fetch makes sure that shared data is here. The caller has the turn.
func (g *graphics) fetch(ctx context.Context, x *sandbox.Shared) error {
	if g.shared != nil && g.name == x.Name {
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
	g.shared, g.name = data, x.Name
	return nil
}

// note counts failures in a row.
func (g *graphics) note(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err == nil {
		g.failed = 0
		return
	}
	if g.failed++; g.failed == cardFailures {
		g.off = "it failed too often"
		g.log.Warn("the graphics card gets no more kernels", "cause", g.off)
	}
}

// proved takes what the orchestrator found when it measured the card.
func (g *graphics) proved(sound bool) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.slow = !sound
	if g.slow {
		g.log.Warn("the orchestrator got no right answer from the graphics card in time: the processor computes kernels")
	}
}

// measured computes what the orchestrator measures the card by. It fails when kernels are not for the card.
func (g *graphics) measured(ctx context.Context, t Task) (Result, error) {
	if g == nil {
		return Result{}, errors.New("this worker has no graphics card")
	}
	g.mu.Lock()
	k, off := g.kernels[t.Module], g.off
	g.mu.Unlock()
	switch {
	case off != "":
		return Result{}, fmt.Errorf("the graphics card gets no kernels: %s", off)
	case k == nil || !ends(k, t):
		return Result{}, errors.New("no kernel for such an input")
	}
	t.Timeout = cardPatience
	output, err := g.compute(ctx, k, t)
	return Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: k.Cost, Output: output}, err
}

// tested tells whether the card can be given kernels. The first call finds out.
func (g *graphics) tested(ctx context.Context) bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	known, off := g.known, g.off
	g.mu.Unlock()
	if known {
		return off == ""
	}
	err := g.compare(ctx)
	if ctx.Err() != nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.known = true
	if err != nil {
		g.off = err.Error()
		g.log.Warn("the graphics card gets no kernels: the processor computes them", "cause", err)
	}
	return err == nil
}

// compare has card and processor compute the same kernels.
func (g *graphics) compare(ctx context.Context) error {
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
		t.Timeout = cardPatience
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
