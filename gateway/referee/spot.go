package referee

import (
	"context"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/gateway/referee/dispute"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxKinds is the number of modules whose kind is cached.
const maxKinds = 1024

type moduleKind struct {
	kernel    bool
	divisible bool   // its workgroups can be computed individually
	memory    uint64 // in bytes; 0 if it is unknown
}

// HasSpots reports whether [Referee.Spot] can check a job, that is, whether its module is a GPU
// kernel whose workgroups can be computed individually.
func (r *Referee) HasSpots(ctx context.Context, spec *eventv1.JobSpec) bool {
	return r.kindOf(ctx, spec).divisible
}

func (r *Referee) kindOf(ctx context.Context, spec *eventv1.JobSpec) (kind moduleKind) {
	if _, ok := proof.InputOf(spec); !ok || len(spec.GetModule()) != 32 {
		return kind
	}
	name := [32]byte(spec.Module)
	kind, known := r.kinds.Get(name)
	if known {
		return kind
	}
	module, err := r.blobs.Get(ctx, name)
	if err != nil {
		return kind
	}
	kind.memory = link.MaxMemory
	if pages, bounded := wasm.MemoryPages(module); bounded {
		kind.memory = uint64(pages) << 16
	}
	if k := wgsl.Of(module); k != nil {
		kind.kernel = true
		_, kind.divisible = k.Writers(0)
	}
	r.kinds.Add(name, kind)
	return kind
}

// Spot checks the accepted result of a kernel by computing a few workgroups chosen by seed. It does
// not wait for CPU time, and leaves a quarter of the budget for disputes.
func (r *Referee) Spot(ctx context.Context, spec *eventv1.JobSpec, accepted actors.Candidate, seed []byte) *eventv1.RecordReferee {
	module, err := r.blobs.Get(ctx, [32]byte(spec.Module))
	if err != nil {
		return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: "module: " + err.Error()}
	}
	wrong := &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED, RefutedSlots: accepted.Slots}
	k := dispute.Kernel(module, spec)
	if k == nil {
		wrong.Detail = "no run of this job can succeed"
		return wrong
	}
	r.sandboxMu.Lock()
	defer r.sandboxMu.Unlock()
	if !r.budget.await(ctx, 0, r.budget.perMinute()/4) {
		return budgetExhausted()
	}
	defer r.budget.meter(r.box)()
	groups, right, err := dispute.Spot(ctx, k, accepted, seed, partRunner{r, spec})
	switch {
	case err != nil:
		return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: err.Error()}
	case right:
		return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_PART_RIGHT, Detail: describeWorkgroups(groups, k)}
	}
	wrong.Detail = describeWorkgroups(groups, k)
	return wrong
}
