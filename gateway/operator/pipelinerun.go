package operator

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"net/http"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/segment"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

var pipelineRunServiceDecl = service{
	name: op.PipelineRunServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		svc := pipelineRunService{outcomes: a.pipelineOutcomeService, pools: a.pipelineService.poolResolver, rules: a.systemService.rules}
		return op.NewPipelineRunServiceHandler(svc, opts)
	},
	procedures: map[string]procedure{
		op.PipelineRunServiceFindRunProcedure:  {roles: access.Submitters},
		op.PipelineRunServiceGetTableProcedure: {roles: access.Submitters},
	},
	errors: []mapping{
		{err: errNoTable, code: connect.CodeFailedPrecondition, reason: "NO_TABLE"},
	},
}

// pipelineRunService lets a client use a pipeline that another client has submitted.
type pipelineRunService struct {
	outcomes *pipelineOutcomeService
	pools    *poolResolver
	rules    func() uint32 // may be nil
}

// FindRun needs no index and no lock. The pipelines with one key have request IDs with consecutive numbers, and
// submissions with equal request IDs give one pipeline, on any member.
func (svc pipelineRunService) FindRun(ctx context.Context, req *operatorv1.FindRunRequest) (*operatorv1.FindRunResponse, error) {
	c := callerOf(ctx)
	tenant, err := c.resolveTenant(req.Tenant)
	if err != nil {
		return nil, err
	}
	if len(req.Key) == 0 || len(req.Key) > sha256.Size {
		return nil, invalidField("key", "must have 1 to 32 bytes")
	}
	requestID := func(n int) string { return fmt.Sprintf("run_%x_%d", req.Key, n) }
	last, err := lastUsed(func(n int) (bool, error) {
		return svc.outcomes.entities.isUsed(ctx, actors.PipelineAddress(repeatableID("pipeline", tenant, requestID(n))))
	})
	if err != nil {
		return nil, err
	}
	res := &operatorv1.FindRunResponse{RequestId: requestID(last + 1), StoresTables: svc.rules() >= 8}
	if last == 0 {
		return res, nil
	}
	v, err := svc.outcomes.entities.readPipeline(ctx, c, repeatableID("pipeline", tenant, requestID(last)))
	if errors.Is(err, errNotFound) { // The pipeline was dropped with old history.
		return res, nil
	}
	if err != nil {
		return nil, err
	}
	switch settings, err := svc.pools.tenants.Lookup(ctx, tenant); {
	case err != nil:
		return nil, err
	case settings.Pool != "" && settings.Pool != v.p.Pool: // The tenant was restricted since, and must send it no more input.
	case v.running():
		res.RequestId = requestID(last)
		res.Running = true
	case v.stopped() && v.p.Resumable && segment.Chained(templateOf(v.spec, int(v.specIndex()))):
		res.RequestId = requestID(last)
		res.Stopped = v.p.Id
	}
	return res, nil
}

// lastUsed returns the last of the used numbers, which are consecutive from 1, or 0. It takes logarithmic time.
func lastUsed(isUsed func(n int) (bool, error)) (int, error) {
	last, unused := 0, math.MaxInt32
	for last+1 < unused {
		n := last + min(last+1, (unused-last)/2)
		used, err := isUsed(n)
		if err != nil {
			return 0, err
		}
		if used {
			last = n
		} else {
			unused = n
		}
	}
	return last, nil
}

// GetTable returns one part of a table's description.
func (svc pipelineRunService) GetTable(ctx context.Context, req *operatorv1.GetTableRequest) (*operatorv1.GetTableResponse, error) {
	parts, err := svc.outcomes.tableParts(ctx, callerOf(ctx), req.Id)
	if err != nil {
		return nil, err
	}
	if req.Part >= uint32(len(parts)) {
		return nil, invalidField("part", fmt.Sprint("must be below ", len(parts)))
	}
	part := parts[req.Part]
	rows, err := svc.outcomes.content.readTableRows(ctx, part)
	return &operatorv1.GetTableResponse{Rows: rows, Tasks: part.Tasks, Parts: uint32(len(parts))}, err
}
