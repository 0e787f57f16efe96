package operator

import (
	"context"
	"net/http"
	"slices"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

var pipelineInputServiceDecl = service{
	name: op.PipelineInputServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewPipelineInputServiceHandler(a.pipelineInputService, opts)
	},
	procedures: map[string]procedure{
		op.PipelineInputServiceAddChunksProcedure: {roles: access.Submitters},
	},
	limits: fieldLimits{
		"shardy.operator.v1.AddChunksRequest.inputs": MaxInputs,
	},
}

// pipelineInputService extends the input of running pipelines.
type pipelineInputService struct {
	orchestrator Orchestrator
	quotas       *tenants.Quotas // may be nil
	policies     *policyCache
	content      *contentStore
	uploads      *uploader
}

func newPipelineInputService(c *components) *pipelineInputService {
	return &pipelineInputService{
		orchestrator: c.deps.Orchestrator,
		quotas:       c.deps.Quotas,
		policies:     c.policies,
		content:      c.content,
		uploads:      c.uploads,
	}
}

// AddChunks appends chunks to the input of a running pipeline, or ends its input.
func (svc *pipelineInputService) AddChunks(
	ctx context.Context, req *operatorv1.AddChunksRequest,
) (*operatorv1.AddChunksResponse, error) {
	if len(req.Inputs) == 0 && req.More {
		return nil, invalidField("inputs", "must not be empty if more is set")
	}
	if err := events.CheckEntityID(req.Id); err != nil { // beginUpload would accept an empty one.
		return nil, err
	}
	u, err := svc.uploads.beginUpload(ctx, req.Id)
	if err != nil {
		return nil, err
	}
	if len(req.Inputs) == 0 {
		return &operatorv1.AddChunksResponse{}, svc.addPart(ctx, req, nil)
	}
	current, err := svc.policies.current(ctx)
	if err != nil {
		return nil, err
	}
	limit, err := svc.chunkLimit(ctx, req, current.policy)
	if err != nil {
		return nil, err
	}
	release, err := svc.admitInputs(ctx, u.tenant, req.Inputs)
	defer release()
	if err != nil {
		return nil, err
	}
	ctx, cancel := uninterrupted(ctx)
	defer cancel()
	ctx, stored := trackPayloads(ctx)
	part, err := svc.content.storeInputs(ctx, u.tenant, req.Inputs, limit)
	if err == nil {
		err = svc.addPart(ctx, req, part)
	}
	return &operatorv1.AddChunksResponse{}, svc.uploads.claimIfRefused(ctx, u, stored.refs(), err)
}

// chunkLimit returns the size of the largest chunk. It reads the pipeline's spec only if that can matter.
func (svc *pipelineInputService) chunkLimit(ctx context.Context, req *operatorv1.AddChunksRequest, p *eventv1.Policy) (uint64, error) {
	if !slices.ContainsFunc(req.Inputs, func(in *operatorv1.ChunkInput) bool { return in.GetRef().GetSize() > blocks.MaxWhole }) {
		return p.GetMaxInputBytes(), nil
	}
	submitted, err := firstFact[*eventv1.PipelineSubmitted](ctx, svc.uploads.entities, actors.PipelineAddress(req.Id))
	return inputLimit(templateOf(submitted.GetSpec(), 0), p), err
}

func (svc *pipelineInputService) addPart(
	ctx context.Context, req *operatorv1.AddChunksRequest, part *eventv1.ChunkPart,
) error {
	add := &eventv1.Command_AddChunks{AddChunks: &eventv1.AddChunks{First: req.First, More: req.More, Part: part}}
	_, err := svc.orchestrator.Do(ctx, actors.PipelineAddress(req.Id), &eventv1.Command{Kind: add})
	return err
}
