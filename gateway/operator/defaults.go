package operator

import (
	"context"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// These are the fuel limits of work that sets none. The policy's max_fuel caps them.
	defaultModuleFuel  = 1_000_000_000
	defaultProgramFuel = 100_000_000_000
	// baseWorkerMemory is the memory that every worker has, in bytes.
	baseWorkerMemory = 64 << 20
)

// completeSpec validates a job's spec or a stage's template, except for its content, and fills in the limits that
// depend on its module. The spec's tenant must be resolved.
func (mr *moduleRegistry) completeSpec(ctx context.Context, c *caller, spec *eventv1.JobSpec, p *eventv1.Policy) error {
	noFuel := spec.FuelLimit == 0
	if noFuel {
		spec.FuelLimit = min(defaultModuleFuel, p.GetMaxFuel())
	}
	if err := c.checkSpec(spec, p); err != nil {
		return err
	}
	if err := mr.checkModule(ctx, spec.Tenant, spec.Module); err != nil {
		return err
	}
	// A program that an earlier release admitted has no source. Its specs stay as they are, so that they still match those
	// that the release has stored under a request ID.
	m := mr.find(spec.Module)
	if m.GetSource() == nil {
		return nil
	}
	if noFuel {
		spec.FuelLimit = min(defaultProgramFuel, p.GetMaxFuel())
	}
	if spec.MinMemoryBytes == 0 {
		spec.MinMemoryBytes = workerMemory(m)
	}
	return nil
}

// workerMemory returns the min_memory_bytes for a program's jobs, which is 0 if every worker has enough.
func workerMemory(m *eventv1.ModuleAdmitted) uint64 {
	if m.MemoryBytes <= baseWorkerMemory {
		return 0
	}
	return m.MemoryBytes
}

// repeatJobFuel gives a job without a fuel limit that of the job with its request ID, if there is one. The default may
// have changed with the policy since then, and the request must still match.
func (er *entityReader) repeatJobFuel(ctx context.Context, spec *eventv1.JobSpec) error {
	if spec.FuelLimit != 0 || spec.RequestId == "" {
		return nil
	}
	earlier, err := firstFact[*eventv1.JobSubmitted](ctx, er,
		actors.JobAddress(repeatableID("job", spec.Tenant, spec.RequestId)))
	spec.FuelLimit = earlier.GetSpec().GetFuelLimit()
	return err
}

// earlierSpec returns the spec of the pipeline that has the same request ID, or nil.
func (er *entityReader) earlierSpec(ctx context.Context, spec *eventv1.PipelineSpec) (*eventv1.PipelineSpec, error) {
	if spec.RequestId == "" {
		return nil, nil
	}
	id := repeatableID("pipeline", spec.Tenant, spec.RequestId)
	earlier, err := firstFact[*eventv1.PipelineSubmitted](ctx, er, actors.PipelineAddress(id))
	return earlier.GetSpec(), err
}

// repeatStageFuel is like repeatJobFuel for the stages of a pipeline. earlier may be nil.
func repeatStageFuel(spec, earlier *eventv1.PipelineSpec) {
	for i, stage := range earlier.GetStages() {
		if i < len(spec.Stages) && spec.Stages[i].GetTemplate() != nil && spec.Stages[i].Template.FuelLimit == 0 {
			spec.Stages[i].Template.FuelLimit = stage.GetTemplate().GetFuelLimit()
		}
	}
}
