package operator

import (
	"context"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/x/chunkstate"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/tenants"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A pipelineDescriber completes a pipeline's view with the details that are not in its stream.
type pipelineDescriber struct {
	quotas   *tenants.Quotas // may be nil
	referees int
	policies *policyCache
	entities *entityReader
	caught   func(context.Context, events.Position, bool) ([][]byte, events.Position, error) // may be nil
}

func newPipelineDescriber(c *components) *pipelineDescriber {
	return &pipelineDescriber{
		quotas:   c.deps.Quotas,
		referees: c.deps.Referees,
		policies: c.policies,
		entities: c.entities,
		caught:   c.deps.Caught,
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
	chunks, workers, err := pd.suspects(ctx, v, false)
	if err != nil {
		return nil, err
	}
	p.SuspectChunks = chunks
	if chunks > 0 {
		p.Statement += fmt.Sprintf("; but it has %s of %s caught or banned since then: run shardy pipeline recheck %s",
			phrase.Count(int(chunks), "unchecked result"), phrase.Count(len(workers), "worker"), p.Id)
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

// suspects returns the result of pipeline.State.Suspects for a completed pipeline and the workers that were caught since
// its submission. With current, it waits for the latest catches.
func (pd *pipelineDescriber) suspects(ctx context.Context, v *pipelineView, current bool) (chunks uint32, workers [][]byte, err error) {
	report := v.sample.closed
	if pd.caught == nil || v.p.State != operatorv1.PipelineState_PIPELINE_STATE_COMPLETED || v.p.Deleted != nil ||
		report.GetChecked() == report.GetChunks() && v.p.Failed == 0 {
		return 0, nil, nil
	}
	caught, _, err := pd.caught(ctx, v.submitted, current)
	hasVoted := func(key []byte) bool { return v.sample.voters[chunkstate.VoterOf(key)] }
	if err != nil || !slices.ContainsFunc(caught, hasVoted) {
		return 0, nil, err
	}
	s, err := foldEntity(ctx, pd.entities, actors.PipelineAddress(v.p.Id), &pipeline.EntityType)
	if err != nil {
		return 0, nil, err
	}
	chunks, workers = s.Suspects(caught)
	return chunks, workers, nil
}
