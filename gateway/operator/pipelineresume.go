package operator

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ResumePipeline continues a pipeline that has failed or was cancelled, with the limits of its
// current stage changed as the request says.
func (svc *pipelineOutcomeService) ResumePipeline(
	ctx context.Context, req *operatorv1.ResumePipelineRequest,
) (*operatorv1.ResumePipelineResponse, error) {
	c := callerOf(ctx)
	at := actors.PipelineAddress(req.Id)
	if _, err := svc.entities.pipelineTenant(ctx, c, req.Id); err != nil {
		return nil, err
	}
	s, err := foldEntity(ctx, svc.entities, at, &pipeline.EntityType)
	if err != nil {
		return nil, err
	}
	resume := &eventv1.ResumePipeline{
		By:          c.name,
		Resumptions: s.Resumptions,
		MaxFailures: *cmp.Or(req.MaxFailures, &s.MaxFailures),
	}
	if req.Recheck {
		resume.Distrusted, err = svc.workersToRecheck(ctx, &s, req)
	} else {
		err = s.CheckResumable()
	}
	if err == nil && (!req.Recheck || len(resume.Distrusted) > 0) {
		err = svc.resume(ctx, &s, req, resume)
	}
	if err != nil {
		return nil, err
	}
	v, err := svc.entities.readPipeline(ctx, c, req.Id)
	if err != nil {
		return nil, err
	}
	p, err := svc.describer.describePipeline(ctx, v)
	return &operatorv1.ResumePipelineResponse{Pipeline: p}, err
}

func (svc *pipelineOutcomeService) resume(
	ctx context.Context, s *pipeline.State, req *operatorv1.ResumePipelineRequest, resume *eventv1.ResumePipeline,
) error {
	release, err := svc.quotas.Begin().Admit(ctx, tenants.Demand{Tenant: s.Spec.GetTenant(), Work: true})
	defer release()
	if err != nil {
		return err
	}
	resume.Template, err = svc.changeTemplate(ctx, callerOf(ctx), s.Work.GetTemplate(), req)
	if err != nil {
		return err
	}
	_, err = svc.orchestrator.Do(ctx, actors.PipelineAddress(s.ID), &eventv1.Command{
		Kind: &eventv1.Command_ResumePipeline{ResumePipeline: resume},
	})
	return err
}

func (svc *pipelineOutcomeService) workersToRecheck(
	ctx context.Context, s *pipeline.State, req *operatorv1.ResumePipelineRequest,
) ([][]byte, error) {
	switch {
	case !proto.Equal(req, &operatorv1.ResumePipelineRequest{Id: req.Id, Recheck: true}):
		return nil, invalidField("recheck", "cannot be combined with new limits")
	case s.Deleted != nil:
		return nil, actors.Deleted(s.Deleted)
	case s.Phase != pipeline.Completed || s.Spec.GetSample() == nil:
		return nil, fmt.Errorf("%w: only a completed pipeline with a sample can be checked again", pipeline.ErrNotResumable)
	}
	v, err := svc.entities.readPipeline(ctx, callerOf(ctx), req.Id)
	if err != nil {
		return nil, err
	}
	mark, err := svc.describer.suspects(ctx, v, true)
	return mark.Workers, err
}

// changeTemplate returns a stage's template with the request's limits, or nil if it sets none.
func (svc *pipelineOutcomeService) changeTemplate(
	ctx context.Context, c *caller, old *eventv1.JobSpec, req *operatorv1.ResumePipelineRequest,
) (*eventv1.JobSpec, error) {
	if req.FuelLimit == 0 && req.MemoryBytes == 0 && req.MaxOutputBytes == 0 {
		return nil, nil
	}
	current, err := svc.policies.current(ctx)
	if err != nil {
		return nil, err
	}
	most := min(old.SegmentFuel, math.MaxUint64/segment.MaxSegments) * segment.MaxSegments
	if segment.Chained(old) && req.FuelLimit != 0 && (req.FuelLimit < old.FuelLimit || req.FuelLimit/old.SegmentFuel > segment.MaxSegments) {
		return nil, invalidField("fuel_limit", fmt.Sprintf("includes the time already used, and must be from %s to %s with this run's segments",
			longchunk.Time(old.FuelLimit), longchunk.Time(most)))
	}
	work := proto.CloneOf(old)
	work.SmallerModules = nil // checkSpec refuses them.
	work.FuelLimit = cmp.Or(req.FuelLimit, work.FuelLimit)
	if req.MaxOutputBytes > 0 {
		work.Output = cmp.Or(work.Output, new(eventv1.OutputSpec))
		work.Output.MaxBytes = req.MaxOutputBytes
		work.Output.MaxBytesIsDefault = false
	}
	if work.Output.GetMaxBytesIsDefault() { // The default follows the memory and the policy.
		work.Output.MaxBytes = min(max(work.Output.MaxBytes, req.MemoryBytes), current.policy.GetMaxOutputBytes())
	}
	if err := c.checkSpec(work, current.policy); err != nil {
		return nil, err
	}
	work.SmallerModules = old.SmallerModules
	if req.MemoryBytes > 0 {
		admitted, err := svc.admitter.withMemory(ctx, work, req.MemoryBytes)
		if err != nil {
			return nil, err
		}
		if work.MinMemoryBytes <= svc.modules.find(work.Module).GetMemoryBytes() { // Otherwise the client has asked for more.
			work.MinMemoryBytes = 0
		}
		work.Module, work.MinMemoryBytes = admitted.Name, max(work.MinMemoryBytes, workerMemory(admitted))
		work.SmallerModules = svc.modules.smallerModules(old, admitted)
	}
	return work, nil
}

// An amendment holds the limits that a resumption has given a stage.
type amendment struct {
	limits *operatorv1.StageLimits // without the memory, which follows from the module
	module []byte
}

// amend records the limits of a resumption.
func (v *pipelineView) amend(f *eventv1.PipelineResumed) {
	v.maxFailures = f.MaxFailures
	if f.Template == nil {
		return
	}
	limits := &operatorv1.StageLimits{Stage: v.specIndex(), FuelLimit: f.Template.FuelLimit, MaxOutputBytes: f.Template.Output.GetMaxBytes()}
	v.amendments = append(v.amendments, amendment{limits: limits, module: f.Template.Module})
}

// changedLimits returns GetPipelineResponse.changed_limits.
func (svc *pipelineService) changedLimits(ctx context.Context, v *pipelineView) (all []*operatorv1.StageLimits, err error) {
	for _, a := range v.amendments {
		if !bytes.Equal(a.module, templateOf(v.spec, int(a.limits.Stage)).GetModule()) {
			if err := svc.modules.catchUp(ctx, a.module); err != nil {
				return nil, err
			}
			a.limits.MemoryBytes = svc.modules.find(a.module).GetMemoryBytes()
		}
		all = append(all, a.limits)
	}
	return all, nil
}
