package operator

import (
	"context"

	"github.com/shardy-network/orchestrator/projections/tenants"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A pipelineDescriber completes a pipeline's view with the details that are not in its stream.
type pipelineDescriber struct {
	quotas   *tenants.Quotas // may be nil
	referees int
	policies *policyCache
}

func newPipelineDescriber(c *components) *pipelineDescriber {
	return &pipelineDescriber{
		quotas:   c.deps.Quotas,
		referees: c.deps.Referees,
		policies: c.policies,
	}
}

// withWaiting sets the detail of a running pipeline to the quota that makes its chunks wait, if there is one.
func (pd *pipelineDescriber) withWaiting(ctx context.Context, p *operatorv1.Pipeline) *operatorv1.Pipeline {
	if q := pd.quotas; q != nil && p.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING {
		p.Detail = q.WhyChunksWait(ctx, p.Tenant)
	}
	return p
}

// describePipeline returns a pipeline as clients see it, with the cost of its bound and the reason why it waits.
func (pd *pipelineDescriber) describePipeline(ctx context.Context, v *pipelineView) (*operatorv1.Pipeline, error) {
	p := pd.withWaiting(ctx, v.snapshot())
	if v.running() && p.Sample != nil && p.Settled == p.Chunks && !p.MoreChunks && !v.idle && p.Detail == "" {
		p.Detail = "waiting for the referee to check a sample"
		if v.sample.recomputing() {
			p.Detail = "waiting for the chunks of caught workers to be computed again"
		}
	}
	if p.RequestedMaxWrongPerMillion == 0 {
		return p, nil
	}
	current, err := pd.policies.current(ctx)
	if err != nil {
		return nil, err
	}
	cost := v.estimate()
	cost.BudgetMs = current.policy.RefereeCpuMsPerMinute
	cost.Referees = pd.referees
	p.Estimate = cost.String()
	return p, nil
}
