package operator

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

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
// depend on its module. The spec's tenant must be resolved. If the request repeats an earlier one, it takes the limits
// of that spec.
func (mr *moduleRegistry) completeSpec(ctx context.Context, c *caller, spec, earlier *eventv1.JobSpec, p *eventv1.Policy) error {
	spec.FuelLimit = cmp.Or(spec.FuelLimit, earlier.GetFuelLimit())
	keepDefaultOutput(spec, earlier)
	noFuel := spec.FuelLimit == 0
	if noFuel {
		spec.FuelLimit = min(defaultModuleFuel, p.GetMaxFuel())
	}
	if err := c.checkSpec(spec, p); err != nil {
		return err
	}
	check := mr.checkForNewWork
	if earlier != nil {
		check = mr.checkModule
	}
	if err := check(ctx, spec.Tenant, spec.Module); err != nil {
		return err
	}
	m := mr.find(spec.Module)
	if err := mr.completeSegments(ctx, spec, earlier, m, p); err != nil {
		return err
	}
	// A program that an earlier release admitted has no source. Its specs stay as they are, so that they still match those
	// that the release has stored under a request ID.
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

// keepDefaultOutput gives a repeated request the output limit of the earlier one, if no user has chosen either. The default
// depends on the client's release and on the policy, and the request must still match.
func keepDefaultOutput(spec, earlier *eventv1.JobSpec) {
	if earlier == nil || !spec.Output.GetMaxBytesIsDefault() && !earlier.Output.GetMaxBytesIsDefault() {
		return
	}
	chosen := func(output *eventv1.OutputSpec) *eventv1.OutputSpec {
		output = proto.CloneOf(cmp.Or(output, new(eventv1.OutputSpec)))
		if output.MaxBytesIsDefault {
			output.MaxBytes = 0
			output.MaxBytesIsDefault = false
		}
		return output
	}
	if proto.Equal(chosen(spec.Output), chosen(earlier.Output)) {
		spec.Output = proto.CloneOf(earlier.Output)
	}
}

// workerMemory returns the min_memory_bytes for a program's jobs, which is 0 if every worker has enough.
func workerMemory(m *eventv1.ModuleAdmitted) uint64 {
	if m.MemoryBytes <= baseWorkerMemory {
		return 0
	}
	return m.MemoryBytes
}

// earlierJobSpec returns the spec of the job that has the same request ID, if there is one and the policy completes
// the new spec. The policy may have changed since then, and the request must still match.
func (er *entityReader) earlierJobSpec(ctx context.Context, spec *eventv1.JobSpec) (*eventv1.JobSpec, error) {
	if spec.FuelLimit != 0 && spec.SegmentFuel == 0 && !spec.Output.GetMaxBytesIsDefault() || spec.RequestId == "" {
		return nil, nil
	}
	earlier, err := firstFact[*eventv1.JobSubmitted](ctx, er,
		actors.JobAddress(repeatableID("job", spec.Tenant, spec.RequestId)))
	return earlier.GetSpec(), err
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

// templateOf returns the template of a stage, or nil if there is no such stage.
func templateOf(spec *eventv1.PipelineSpec, stage int) *eventv1.JobSpec {
	if stage >= len(spec.GetStages()) {
		return nil
	}
	return spec.Stages[stage].GetTemplate()
}
