package operator

import (
	"context"
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// SubmitPipeline validates all stages, stores the manifest and submits the pipeline. A stage's
// policy in the request is treated as a set of overrides.
func (a *API) SubmitPipeline(ctx context.Context, req *operatorv1.SubmitPipelineRequest) (*operatorv1.SubmitPipelineResponse, error) {
	c, spec := callerOf(ctx), req.Spec
	if spec == nil {
		return nil, invalidField("spec", "is required")
	}
	current, err := a.policies.current(ctx, a.deps.Log)
	if err != nil {
		return nil, err
	}
	tenant, err := c.resolveTenant(spec.Tenant)
	if err != nil {
		return nil, err
	}
	spec.Tenant, spec.PrefixedJobs = tenant, true
	if err := checkText("name", spec.Name, maxName); err != nil {
		return nil, err
	}
	if err := checkText("request_id", spec.RequestId, maxName); err != nil {
		return nil, err
	}
	if len(spec.Stages) == 0 || len(spec.Stages) > MaxStages {
		return nil, invalidField("stages", "must have 1 to 16 entries")
	}
	if err := a.resolvePipelinePool(ctx, spec); err != nil {
		return nil, err
	}
	if err := a.prepareStages(ctx, c, current, spec); err != nil {
		return nil, err
	}
	release, err := a.admitPipeline(ctx, req)
	defer release()
	if err != nil {
		return nil, err
	}
	if err := a.prepareManifest(ctx, req, current.policy.GetMaxInputBytes()); err != nil {
		return nil, err
	}
	if spec.MaxFailures > spec.Chunks && !spec.MoreChunks {
		return nil, invalidField("max_failures", "must not exceed the number of chunks")
	}
	id := a.idFor("pipeline", tenant, spec.RequestId, actors.PipelineAddress)
	parts, err := a.submitOrContinue(ctx, c, id, spec)
	if err != nil {
		return nil, err
	}
	return &operatorv1.SubmitPipelineResponse{Id: id, Parts: parts}, nil
}

func (a *API) submitPipeline(ctx context.Context, id string, spec *eventv1.PipelineSpec) error {
	_, err := a.deps.Orchestrator.Do(ctx, actors.PipelineAddress(id), &eventv1.Command{Kind: &eventv1.Command_SubmitPipeline{
		SubmitPipeline: &eventv1.SubmitPipeline{Spec: spec},
	}})
	return err
}

// prepareStages validates the stages, resolves their policies and sets the pipeline's sample.
func (a *API) prepareStages(ctx context.Context, c *caller, current versionedPolicy, spec *eventv1.PipelineSpec) error {
	earlier, err := a.earlierSpec(ctx, spec)
	if err != nil {
		return err
	}
	repeatStageFuel(spec, earlier)
	bound, err := requestedBound(spec)
	if err != nil {
		return err
	}
	for i, stage := range spec.Stages {
		if err := a.prepareStage(ctx, c, current, spec.Tenant, stage, bound > 0); err != nil {
			return fmt.Errorf("stage %d: %w", i, err)
		}
	}
	if earlier != nil { // The policy may have changed since then. The pipeline checks that it has the bound.
		spec.Sample = &eventv1.SampleSpec{MaxWrongPerMillion: bound}
		return nil
	}
	spec.Sample, err = a.chooseSample(spec, current.policy, bound)
	return err
}

// prepareStage validates a stage's template and resolves its policy.
func (a *API) prepareStage(ctx context.Context, c *caller, current versionedPolicy, tenant string, stage *eventv1.StageSpec, bounded bool) error {
	work := stage.GetTemplate()
	switch {
	case work == nil:
		return invalidField("template", "is required")
	case work.Input != nil:
		return invalidField("template.input", "must not be set: the orchestrator sets it for each chunk")
	case work.RequestId != "":
		return invalidField("template.request_id", "must not be set: set request_id on the pipeline")
	case work.Tenant != "" && work.Tenant != tenant:
		return invalidField("template.tenant", "must be empty or equal to the pipeline's tenant")
	case work.Kind == eventv1.JobKind_JOB_KIND_LITE_TEST:
		return invalidField("template.kind", "must not be lite_test, because a stage has no known answer")
	case eventv1.StageFeed_name[int32(stage.Feed)] == "":
		return invalidField("feed", "unknown value")
	case stage.ChunkBytes > current.policy.GetMaxInputBytes():
		return invalidField("chunk_bytes", "exceeds the deployment's max_input_bytes")
	}
	if err := checkText("stage.name", stage.Name, maxName); err != nil {
		return err
	}
	work.Tenant = tenant
	if err := a.completeSpec(ctx, c, work, current.policy); err != nil {
		return err
	}
	if err := a.checkVerificationKey(ctx, tenant, work.Proof); err != nil {
		return err
	}
	if err := a.checkShared(ctx, tenant, work.Shared); err != nil {
		return err
	}
	policy, err := current.resolveStage(work.Kind, overridesOf(stage.Policy), bounded)
	stage.Policy = policy
	return err
}

// overridesOf converts a policy that a client supplied to overrides.
func overridesOf(p *eventv1.JobPolicy) *operatorv1.PolicyOverrides {
	if p == nil {
		return nil
	}
	return &operatorv1.PolicyOverrides{
		Redundancy: p.Redundancy, Margin: p.Margin, MaxReplicas: p.MaxReplicas, MaxAttempts: p.MaxAttempts,
		AckTimeoutMs: p.AckTimeoutMs, MaxExecutionTimeoutMs: p.MaxExecutionTimeoutMs,
		MaxWrongPerMillion: p.MaxWrongPerMillion, Value: p.Value, InTurn: p.InTurn,
	}
}

// GetPipeline returns a pipeline's current state.
func (a *API) GetPipeline(ctx context.Context, req *operatorv1.GetPipelineRequest) (*operatorv1.GetPipelineResponse, error) {
	v, err := a.readPipeline(ctx, callerOf(ctx), req.Id)
	if err != nil {
		return nil, err
	}
	p, err := a.describePipeline(ctx, v)
	return &operatorv1.GetPipelineResponse{Pipeline: p}, err
}

// CancelPipeline cancels a pipeline and its open jobs.
func (a *API) CancelPipeline(ctx context.Context, req *operatorv1.CancelPipelineRequest) (*operatorv1.CancelPipelineResponse, error) {
	c := callerOf(ctx)
	if err := checkReason(req.Reason, false); err != nil {
		return nil, err
	}
	if _, err := a.pipelineTenant(ctx, c, req.Id); err != nil {
		return nil, err
	}
	_, err := a.deps.Orchestrator.Do(ctx, actors.PipelineAddress(req.Id), &eventv1.Command{Kind: &eventv1.Command_CancelPipeline{
		CancelPipeline: &eventv1.CancelPipeline{By: c.name, Reason: req.Reason},
	}})
	return &operatorv1.CancelPipelineResponse{}, err
}
