// Package localplan runs the plans of neural networks on this machine, in the sandbox that workers
// use and with the same results. The planner needs that for the constant parts of a network.
package localplan

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/bits"
	"slices"

	"github.com/shardy-network/orchestrator/actors/admission/link"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/actors/network/kernel"
	"github.com/shardy-network/orchestrator/actors/network/plan"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

const (
	minMemory  = 64 << 20 // bytes; most plans need less, and so share one compiled program
	maxPayload = 256 << 20
	maxFuel    = 1 << 40 // a few minutes
)

// A Runner runs plans. The zero value is ready for use, and starts a sandbox when it first needs
// one. The program's main function must call [sandbox.Child]. A Runner is not safe for concurrent
// use.
type Runner struct {
	box       *sandbox.Sandbox
	programs  map[int64][32]byte  // names of the loaded programs, by their memory
	evaluated map[[32]byte][]byte // outputs of Evaluate, by the hash of the plan
}

// A SampleError reports a sample that a plan cannot compute.
type SampleError struct {
	kernel.Failure
}

func (e *SampleError) Error() string { return e.Message }

// Evaluate runs a plan without inputs, for [plan.Options]. It remembers the output, because a
// network is often planned several times.
func (r *Runner) Evaluate(p *plan.Plan) ([]byte, error) {
	key := sha256.Sum256(p.Bytes)
	if out, ok := r.evaluated[key]; ok {
		return out, nil
	}
	out, err := r.Run(context.Background(), p, nil)
	if err != nil {
		return nil, err
	}
	if r.evaluated == nil {
		r.evaluated = map[[32]byte][]byte{}
	}
	r.evaluated[key] = out
	return out, nil
}

// Run runs a plan on the encoded samples and returns their results. If the fault is in a sample,
// the error is a [*SampleError].
func (r *Runner) Run(ctx context.Context, p *plan.Plan, samples []byte) ([]byte, error) {
	needs := p.MemoryBytes + int64(len(p.Bytes)+len(samples))
	for _, out := range p.Outputs {
		needs += int64(out.Bytes())
	}
	name, err := r.load(ctx, max(minMemory, int64(1)<<bits.Len64(uint64(needs))))
	if err != nil {
		return nil, err
	}
	res, err := r.box.Run(ctx, sandbox.Task{Module: name, Input: slices.Concat(p.Bytes, samples), FuelLimit: maxFuel, MaxOutput: maxPayload})
	switch {
	case err != nil:
		return nil, fmt.Errorf("running the plan locally: %w", err)
	case res.Status == sandbox.OK:
		return res.Output, nil
	}
	if f, ok := kernel.ParseFailure(res.Errors); ok {
		return nil, &SampleError{f}
	}
	return nil, fmt.Errorf("the plan failed locally: %s", res.Detail)
}

// load returns the name of a loaded program that has the given number of bytes for a plan, and as
// many for its input and output.
func (r *Runner) load(ctx context.Context, needs int64) (name [32]byte, err error) {
	if r.box == nil {
		if r.box, err = sandbox.New(sandbox.Config{MaxPayload: maxPayload, MaxModuleMemory: 2 << 30}); err != nil {
			return name, err
		}
		r.programs = map[int64][32]byte{}
	}
	if name, ok := r.programs[needs]; ok {
		return name, nil
	}
	program, memory := kernel.Interpreter(needs)
	if program, err = link.Bind(program, link.Settings{Memory: memory + uint64(needs)}); err != nil {
		return name, err
	}
	form, err := link.Prepare(program, false)
	if err != nil {
		return name, err
	}
	name = wasm.Name(form.Metered)
	if err := r.box.Load(ctx, name, form.Metered); err != nil {
		return name, err
	}
	r.programs[needs] = name
	return name, nil
}

// Close stops the sandbox. The runner can still be used, and keeps the outputs of Evaluate.
func (r *Runner) Close() error {
	if r.box == nil {
		return nil
	}
	box := r.box
	r.box = nil
	return box.Close()
}
