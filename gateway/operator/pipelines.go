package operator

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/apischema"
	"github.com/shardy-network/orchestrator/projections/pools"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	"github.com/shardy-network/orchestrator/projections/tasktable"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

var pipelineServiceDecl = service{
	name: op.PipelineServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewPipelineServiceHandler(a.pipelineService, opts)
	},
	procedures: map[string]procedure{
		op.PipelineServiceSubmitPipelineProcedure: {roles: access.Submitters},
		op.PipelineServiceGetPipelineProcedure:    {roles: access.Everyone},
		op.PipelineServiceListPipelinesProcedure:  {roles: access.Everyone},
		op.PipelineServiceWatchPipelineProcedure:  {roles: access.Everyone, heartbeat: repeatLast},
		op.PipelineServiceCancelPipelineProcedure: {roles: access.Submitters},
		op.PipelineServiceDownloadOutputProcedure: {roles: access.Submitters, heartbeat: outputHeartbeat},
	},
	limits: fieldLimits{
		"shardy.operator.v1.SubmitPipelineRequest.chunks": MaxChunks,
		"shardy.operator.v1.SubmitPipelineRequest.inputs": MaxInputs,
		"shardy.operator.v1.ListPipelinesRequest.states":  maxStates,
		"shardy.event.v1.PipelineSpec.stages":             MaxStages,
		"shardy.event.v1.PipelineSpec.table":              tasktable.MaxParts,
		"shardy.event.v1.ChunkManifest.chunks":            MaxChunks,
		"shardy.event.v1.ChunkManifest.origins":           MaxChunks,
	},
	errors: []mapping{
		{err: errCorrected, code: connect.CodeAborted, reason: "OUTPUT_CORRECTED"},
		{err: errNotCompleted, code: connect.CodeFailedPrecondition, reason: "UNENDED"},
		{err: pipeline.ErrNotFound, code: connect.CodeNotFound, reason: "NOT_FOUND"},
		{err: pipeline.ErrInvalid, code: connect.CodeInvalidArgument, reason: "PIPELINE_INVALID"},
		{err: pipeline.ErrRequestConflict, code: connect.CodeAlreadyExists, reason: "REQUEST_CONFLICT"},
		{err: pipeline.ErrInputConflict, code: connect.CodeAlreadyExists, reason: "INPUT_CONFLICT"},
		{err: pipeline.ErrEnded, code: connect.CodeFailedPrecondition, reason: "PIPELINE_ENDED"},
		{err: pipeline.ErrNotResumable, code: connect.CodeFailedPrecondition, reason: "PIPELINE_NOT_RESUMABLE"},
	},
}

// pipelineService submits, shows, watches and cancels pipelines, and sends their output.
type pipelineService struct {
	orchestrator Orchestrator
	catalogue    Catalogue
	quotas       *tenants.Quotas // may be nil
	counts       Counts          // may be nil
	referees     int
	pools        *pools.Directory // may be nil
	hub          *hub
	policies     *policyCache
	entities     *entityReader
	content      *contentStore
	uploads      *uploader
	modules      *moduleRegistry
	admitter     *moduleAdmitter
	poolResolver *poolResolver
	describer    *pipelineDescriber
}

func newPipelineService(c *components) *pipelineService {
	return &pipelineService{
		orchestrator: c.deps.Orchestrator,
		catalogue:    c.deps.Catalogue,
		quotas:       c.deps.Quotas,
		counts:       c.deps.Counts,
		referees:     c.deps.Referees,
		pools:        c.deps.Pools,
		hub:          c.hub,
		policies:     c.policies,
		entities:     c.entities,
		content:      c.content,
		uploads:      c.uploads,
		modules:      c.modules,
		admitter:     c.admitter,
		poolResolver: c.poolResolver,
		describer:    c.describer,
	}
}

// SubmitPipeline validates all stages, stores the manifest and submits the pipeline. A stage's
// policy in the request is treated as a set of overrides.
func (svc *pipelineService) SubmitPipeline(
	ctx context.Context, req *operatorv1.SubmitPipelineRequest,
) (*operatorv1.SubmitPipelineResponse, error) {
	c, spec := callerOf(ctx), req.Spec
	if spec == nil {
		return nil, invalidField("spec", "is required")
	}
	current, err := svc.policies.current(ctx)
	if err != nil {
		return nil, err
	}
	tenant, err := c.resolveTenant(spec.Tenant)
	if err != nil {
		return nil, err
	}
	spec.Tenant = tenant
	spec.PrefixedJobs = true
	if err := checkText("name", spec.Name, maxName); err != nil {
		return nil, err
	}
	if err := checkText("request_id", spec.RequestId, maxName); err != nil {
		return nil, err
	}
	if len(spec.Stages) == 0 || len(spec.Stages) > MaxStages {
		return nil, invalidField("stages", "must have 1 to 16 entries")
	}
	if err := svc.poolResolver.resolvePipelinePool(ctx, spec); err != nil {
		return nil, err
	}
	if err := svc.prepareStages(ctx, c, current, spec); err != nil {
		return nil, err
	}
	if err := svc.content.checkTable(ctx, spec); err != nil {
		return nil, err
	}
	release, err := svc.admitPipeline(ctx, req)
	defer release()
	if err != nil {
		return nil, err
	}
	ctx, stored := trackPayloads(ctx)
	res, err := svc.storeAndSubmit(ctx, req, inputLimit(templateOf(spec, 0), current.policy))
	return res, svc.uploads.claimIfRefused(ctx, upload{owner: tenant}, stored.refs(), err)
}

// storeAndSubmit stores the input of an admitted pipeline and submits it. limit is the maximum size of a chunk.
func (svc *pipelineService) storeAndSubmit(
	ctx context.Context, req *operatorv1.SubmitPipelineRequest, limit uint64,
) (*operatorv1.SubmitPipelineResponse, error) {
	c, spec := callerOf(ctx), req.Spec
	if err := svc.content.prepareManifest(ctx, req, limit); err != nil {
		return nil, err
	}
	id := idFor(svc.orchestrator, "pipeline", spec.Tenant, spec.RequestId, actors.PipelineAddress)
	parts, err := svc.submitOrContinue(ctx, c, id, spec)
	if err != nil {
		return nil, err
	}
	return &operatorv1.SubmitPipelineResponse{Id: id, Parts: parts}, nil
}

func (svc *pipelineService) submitPipeline(ctx context.Context, id string, spec *eventv1.PipelineSpec) error {
	_, err := svc.orchestrator.Do(ctx, actors.PipelineAddress(id), &eventv1.Command{Kind: &eventv1.Command_SubmitPipeline{
		SubmitPipeline: &eventv1.SubmitPipeline{Spec: spec},
	}})
	return err
}

// prepareStages validates the stages, resolves their policies and sets the pipeline's sample.
func (svc *pipelineService) prepareStages(
	ctx context.Context, c *caller, current versionedPolicy, spec *eventv1.PipelineSpec,
) error {
	earlier, err := svc.entities.earlierSpec(ctx, spec)
	if err != nil {
		return err
	}
	bound, err := requestedBound(spec)
	if err != nil {
		return err
	}
	for i, stage := range spec.Stages {
		if err := svc.prepareStage(ctx, c, current, spec.Tenant, stage, templateOf(earlier, i), bound > 0); err != nil {
			return fmt.Errorf("stage %d: %w", i, err)
		}
	}
	if earlier != nil { // The policy may have changed since then. The pipeline checks that it has the bound.
		spec.Sample = &eventv1.SampleSpec{MaxWrongPerMillion: bound}
		return nil
	}
	spec.Sample, err = svc.chooseSample(spec, current.policy, bound)
	return err
}

// prepareStage validates a stage's template and resolves its policy.
func (svc *pipelineService) prepareStage(
	ctx context.Context, c *caller, current versionedPolicy, tenant string, stage *eventv1.StageSpec,
	earlier *eventv1.JobSpec, bounded bool,
) error {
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
	if err := svc.modules.completeSpec(ctx, c, work, earlier, current.policy); err != nil {
		return err
	}
	if err := svc.content.checkVerificationKey(ctx, tenant, work.Proof); err != nil {
		return err
	}
	if err := svc.content.checkShared(ctx, tenant, work.Shared); err != nil {
		return err
	}
	stage.OrdinaryModule = svc.admitter.ordinaryForm(ctx, tenant, work.Module)
	policy, err := current.resolveStage(work.Kind, apischema.Overrides(stage.Policy), bounded)
	stage.Policy = policy
	return err
}

// GetPipeline returns a pipeline's current state.
func (svc *pipelineService) GetPipeline(
	ctx context.Context, req *operatorv1.GetPipelineRequest,
) (*operatorv1.GetPipelineResponse, error) {
	v, err := svc.entities.readPipeline(ctx, callerOf(ctx), req.Id)
	if err != nil {
		return nil, err
	}
	p, err := svc.describer.describePipeline(ctx, v)
	if err != nil {
		return nil, err
	}
	limits, err := svc.changedLimits(ctx, v)
	return &operatorv1.GetPipelineResponse{Pipeline: p, ChangedLimits: limits, MaxFailures: v.maxFailures}, err
}

// CancelPipeline cancels a pipeline and its open jobs.
func (svc *pipelineService) CancelPipeline(
	ctx context.Context, req *operatorv1.CancelPipelineRequest,
) (*operatorv1.CancelPipelineResponse, error) {
	c := callerOf(ctx)
	if err := checkReason(req.Reason, false); err != nil {
		return nil, err
	}
	if _, err := svc.entities.pipelineTenant(ctx, c, req.Id); err != nil {
		return nil, err
	}
	_, err := svc.orchestrator.Do(ctx, actors.PipelineAddress(req.Id), &eventv1.Command{
		Kind: &eventv1.Command_CancelPipeline{
			CancelPipeline: &eventv1.CancelPipeline{By: c.name, Reason: req.Reason},
		},
	})
	return &operatorv1.CancelPipelineResponse{}, err
}

// ListPipelines lists pipelines.
func (svc *pipelineService) ListPipelines(
	ctx context.Context, req *operatorv1.ListPipelinesRequest,
) (*operatorv1.ListPipelinesResponse, error) {
	tenants, err := callerOf(ctx).tenantFilter(req.Tenant)
	if err != nil {
		return nil, err
	}
	states, err := statesOf(req.State, req.States, operatorv1.PipelineState_name)
	if err == nil {
		err = checkTimes(req.FromUs, req.UntilUs)
	}
	if err != nil {
		return nil, err
	}
	cursor, page, err := openPage(req.PageSize, req.PageToken, "pipelines", states, tenants, req.FromUs, req.UntilUs)
	if err != nil {
		return nil, err
	}
	q := readmodel.PipelineQuery{
		Page:    page,
		States:  states,
		Tenants: tenants,
		Since:   timeBound(req.FromUs),
		Until:   timeBound(req.UntilUs),
	}
	rows, next, err := svc.catalogue.Pipelines(ctx, q)
	if err != nil {
		return nil, err
	}
	res := &operatorv1.ListPipelinesResponse{Pipelines: rows, NextPageToken: cursor.token(next)}
	if req.Counts && svc.counts != nil {
		res.Counts, err = svc.counts.CountPipelines(ctx, q)
	}
	return res, err
}

// WatchPipeline sends a pipeline's state at once and after every change, until the pipeline has
// ended.
func (svc *pipelineService) WatchPipeline(
	ctx context.Context, req *operatorv1.WatchPipelineRequest, out *connect.ServerStream[operatorv1.WatchPipelineResponse],
) error {
	if err := events.CheckEntityID(req.Id); err != nil {
		return err
	}
	c := callerOf(ctx)
	w, end := svc.hub.watchPipeline(req.Id)
	defer end()
	v := newPipelineView(req.Id)
	pause := time.NewTicker(50 * time.Millisecond)
	defer pause.Stop()
	var sent *operatorv1.Pipeline
	for {
		if err := svc.entities.foldPipeline(ctx, c, v); err != nil {
			return err
		}
		p, err := svc.describer.describePipeline(ctx, v)
		if err != nil {
			return err
		}
		if !proto.Equal(p, sent) {
			if err := out.Send(&operatorv1.WatchPipelineResponse{Pipeline: p}); err != nil {
				return err
			}
			sent = p
		}
		if v.p.State != operatorv1.PipelineState_PIPELINE_STATE_RUNNING {
			return nil
		}
		select { // Twenty updates a second are enough for a progress bar.
		case <-pause.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		select {
		case <-w.ch:
		case <-v.progressDue():
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
