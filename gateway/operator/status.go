package operator

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

var systemServiceDecl = service{
	name: op.SystemServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewSystemServiceHandler(a.systemService, opts)
	},
	procedures: map[string]procedure{
		op.SystemServiceGetStatusProcedure:    {roles: access.Everyone},
		op.SystemServiceGetPolicyProcedure:    {roles: access.Everyone},
		op.SystemServiceChangePolicyProcedure: {roles: access.Admin},
	},
	limits: fieldLimits{
		"shardy.event.v1.AdmissionPolicy.tiers": maxParts,
	},
	errors: []mapping{
		{err: policy.ErrInvalid, code: connect.CodeInvalidArgument, reason: "POLICY_INVALID"},
	},
}

// systemService shows the deployment's status and manages its policy.
type systemService struct {
	orchestrator Orchestrator
	log          Log
	counts       Counts                                                           // may be nil
	status       func(ctx context.Context) (*operatorv1.GetStatusResponse, error) // may be nil
	rules        func() uint32                                                    // may be nil
	policies     *policyCache
	storesBlocks bool
	maxShared    uint64 // see Config.MaxSharedBytes
}

func newSystemService(c *components) *systemService {
	_, storesBlocks := c.deps.Blobs.(blockStore)
	return &systemService{
		orchestrator: c.deps.Orchestrator,
		log:          c.deps.Log,
		counts:       c.deps.Counts,
		status:       c.deps.Status,
		rules:        c.deps.Rules,
		policies:     c.policies,
		storesBlocks: storesBlocks,
		maxShared:    c.cfg.MaxSharedBytes,
	}
}

// GetStatus returns the status of the process and the position of the log's head.
func (svc *systemService) GetStatus(
	ctx context.Context, _ *operatorv1.GetStatusRequest,
) (*operatorv1.GetStatusResponse, error) {
	res := &operatorv1.GetStatusResponse{}
	if svc.status != nil {
		var err error
		if res, err = svc.status(ctx); err != nil {
			return nil, err
		}
	}
	head, err := svc.log.Head(ctx)
	if err != nil {
		return nil, err
	}
	res.Head = uint64(head)
	if svc.rules() >= 4 {
		res.MaxPipelineChunks = pipeline.MaxStageChunks
	}
	res.Blocks = svc.storesBlocks && svc.rules() >= blocks.Rules
	res.MaxSharedBytes = svc.maxShared
	restrictHistory(res.History, callerOf(ctx))
	if c := callerOf(ctx); c.Is(access.Client) {
		return res, svc.restrictStatus(ctx, res, c.Tenants)
	}
	return res, nil
}

// restrictStatus replaces the counts of the deployment's work with those of some tenants, and removes the counts that
// are not kept by tenant.
func (svc *systemService) restrictStatus(
	ctx context.Context, res *operatorv1.GetStatusResponse, tenants []string,
) error {
	res.OpenJobs = 0
	res.DeadLetters = 0
	res.WaitingSlots = 0
	res.InFlight = 0
	res.Counters = nil
	res.CertificateWarning = "" // The cause can name private addresses.
	res.DiskForecast = ""
	res.DaysUntilDiskFull = nil
	if svc.counts == nil {
		return nil
	}
	counts, err := svc.counts.CountJobs(ctx, readmodel.JobQuery{Tenants: tenants})
	for _, n := range counts {
		switch n.State {
		case operatorv1.JobState_JOB_STATE_OPEN:
			res.OpenJobs = n.Count
		case operatorv1.JobState_JOB_STATE_DEAD_LETTERED:
			res.DeadLetters = n.Count
		}
	}
	return err
}
