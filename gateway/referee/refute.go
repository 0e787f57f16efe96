package referee

import (
	"context"
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/referee/dispute"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// minRefuteFuel is the cost below which Refute declines a kernel. The sandbox consumes this much
// fuel in about one second. For a cheaper chunk a full run is better than a partial one, because it
// also establishes the correct result.
const minRefuteFuel = 1_000_000_000

// Refute identifies wrong results of a kernel by computing individual workgroups. It returns nil if
// that is not possible for any reason, in which case the whole chunk must be run.
func (r *Referee) Refute(ctx context.Context, spec *eventv1.JobSpec, candidates []actors.Candidate) *eventv1.RecordReferee {
	if _, ok := proof.InputOf(spec); !ok || len(spec.GetModule()) != 32 {
		return nil
	}
	module, err := r.blobs.Get(ctx, [32]byte(spec.Module))
	if err != nil {
		return nil
	}
	k := dispute.Kernel(module, spec)
	if k == nil || k.Cost() < minRefuteFuel {
		return nil
	}
	if len(k.Plan().Passes) > 1 {
		return r.trace(ctx, spec, k, candidates)
	}
	r.sandboxMu.Lock()
	defer r.sandboxMu.Unlock()
	if !r.budget.await(ctx, untilRefilled, 0) {
		return budgetExhausted()
	}
	defer r.budget.meter(r.box)()
	slots, groups, err := dispute.Refute(ctx, k, candidates, partRunner{r, spec})
	if err != nil || len(slots) == 0 {
		return nil
	}
	return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED, RefutedSlots: slots, Detail: describeWorkgroups(groups, k)}
}

// describeWorkgroups describes which part of a single-pass kernel was computed.
func describeWorkgroups(groups int, k *wgsl.Kernel) string {
	all := k.Plan().Passes[0].Groups
	return fmt.Sprintf("%s of %d", phrase.Count(groups, "workgroup"), uint64(all[0])*uint64(all[1])*uint64(all[2]))
}

// partRunner implements dispute.Bench for one job, using the referee's sandbox.
type partRunner struct {
	r    *Referee
	spec *eventv1.JobSpec
}

func (b partRunner) Output(ctx context.Context, of *eventv1.BlobRef) ([]byte, error) {
	return b.r.blobs.Get(ctx, [32]byte(of.Sha256))
}

func (b partRunner) Run(ctx context.Context, module []byte, fuel uint64) ([]byte, error) {
	return b.run(ctx, module, fuel, nil)
}

// run runs a module in the sandbox. The module's input is the job's input followed by the bytes in
// more.
func (b partRunner) run(ctx context.Context, module []byte, fuel uint64, more []byte) ([]byte, error) {
	input, err := b.r.blobs.Get(ctx, [32]byte(b.spec.Input.Sha256))
	if err != nil {
		return nil, err
	}
	input = append(input[:len(input):len(input)], more...)
	name := wasm.Name(module)
	if err := b.r.box.Load(ctx, name, module); err != nil {
		return nil, err
	}
	res, err := b.r.box.Run(ctx, sandbox.Task{Module: name, Shared: b.r.sharedData(b.spec.Shared), Input: input, FuelLimit: fuel})
	if err == nil && res.Status != sandbox.OK {
		err = fmt.Errorf("partial run of the kernel: %s: %s", res.Status, res.Detail)
	}
	return res.Output, err
}
