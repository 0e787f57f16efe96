package operator

import (
	"context"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// GetStatus returns the status of the process and the position of the log's head.
func (a *API) GetStatus(ctx context.Context, _ *operatorv1.GetStatusRequest) (*operatorv1.GetStatusResponse, error) {
	res := &operatorv1.GetStatusResponse{}
	if a.deps.Status != nil {
		var err error
		if res, err = a.deps.Status(ctx); err != nil {
			return nil, err
		}
	}
	head, err := a.deps.Log.Head(ctx)
	if err != nil {
		return nil, err
	}
	res.Head = uint64(head)
	if a.deps.Rules == nil || a.deps.Rules() >= 4 {
		res.MaxPipelineChunks = pipeline.MaxStageChunks
	}
	if c := callerOf(ctx); c.role == Client {
		return res, a.restrictStatus(ctx, res, c.tenants)
	}
	return res, nil
}

// restrictStatus replaces the counts of the deployment's work with those of some tenants, and removes the counts that
// are not kept by tenant.
func (a *API) restrictStatus(ctx context.Context, res *operatorv1.GetStatusResponse, tenants []string) error {
	res.OpenJobs = 0
	res.DeadLetters = 0
	res.WaitingSlots = 0
	res.InFlight = 0
	res.Counters = nil
	if a.deps.Counts == nil {
		return nil
	}
	counts, err := a.deps.Counts.CountJobs(ctx, readmodel.JobQuery{Tenants: tenants})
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
