package operator

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/actors/verification"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A pipelineDescriber completes a pipeline's view with the details that are not in its stream.
type pipelineDescriber struct {
	quotas   *tenants.Quotas // may be nil
	referees int
	policies *policyCache
	entities *entityReader
	progress *progressReader
	caught   func(context.Context, events.Position, bool) ([][]byte, events.Position, error) // may be nil
}

func newPipelineDescriber(c *components) *pipelineDescriber {
	return &pipelineDescriber{
		quotas:   c.deps.Quotas,
		referees: c.deps.Referees,
		policies: c.policies,
		entities: c.entities,
		progress: newProgressReader(c),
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
		if v.offersUnchecked() {
			p.Detail = "waiting for a long check by the referee; the output can be downloaded unchecked"
		}
	}
	pd.progress.addTo(ctx, p, v)
	mark, err := pd.suspects(ctx, v, false)
	if err != nil {
		return nil, err
	}
	p.SuspectChunks = mark.Chunks
	p.Statement = mark.Qualify(p.Statement, p.Id)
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

// PipelineForDashboard is like GetPipeline, for a caller in this process that decides itself what its viewers may see.
// A repeated call reads only the new facts.
func (svc *pipelineOutcomeService) PipelineForDashboard(ctx context.Context, id string) (*operatorv1.Pipeline, error) {
	v, unlock, err := svc.lockView(ctx, internalAdmin, id)
	if err != nil {
		return nil, err
	}
	defer unlock()
	return svc.describer.describePipeline(ctx, v)
}

// A cachedMark is valid while the pipeline's stream and its caught voters stay the same.
type cachedMark struct {
	verification.Mark
	next   uint64
	caught [][]byte
}

// suspects returns the pipeline's mark for the workers that were caught since its submission. With current, it waits for
// the latest catches.
func (pd *pipelineDescriber) suspects(ctx context.Context, v *pipelineView, current bool) (verification.Mark, error) {
	report := v.sample.closed
	if pd.caught == nil || v.p.State != operatorv1.PipelineState_PIPELINE_STATE_COMPLETED ||
		report.GetChecked() == report.GetChunks() && v.p.Failed == 0 {
		return verification.Mark{}, nil
	}
	caught, _, err := pd.caught(ctx, v.submitted, current)
	caught = slices.DeleteFunc(slices.Clone(caught), func(key []byte) bool { return !v.sample.voters[chunkstate.VoterOf(key)] })
	if err != nil || len(caught) == 0 {
		return verification.Mark{}, err
	}
	cached := &v.sample.mark
	if cached.next != v.next || !slices.EqualFunc(cached.caught, caught, bytes.Equal) {
		s, err := foldEntity(ctx, pd.entities, actors.PipelineAddress(v.p.Id), &pipeline.EntityType)
		if err != nil {
			return verification.Mark{}, err
		}
		*cached = cachedMark{Mark: verification.MarkOfPipeline(&s, caught), next: v.next, caught: caught}
	}
	return cached.Mark, nil
}

// verdictWarning applies the rule of suspects to a single job. It returns "" unless the job has a suspect verdict.
func (pd *pipelineDescriber) verdictWarning(ctx context.Context, v *jobView) (string, error) {
	j := v.job
	if pd.caught == nil || j.Verdict == nil {
		return "", nil
	}
	caught, _, err := pd.caught(ctx, v.submitted, false)
	voters := v.chain.Voters()
	for _, r := range j.Replicas {
		if slices.Contains(j.Verdict.Agreeing, r.Slot) {
			voters = append(voters, r.Worker)
		}
	}
	workers := 0
	for _, voter := range voters {
		if slices.ContainsFunc(caught, func(key []byte) bool { return bytes.Equal(key, voter) }) {
			workers++
		}
	}
	if err != nil || workers == 0 {
		return "", err
	}
	s, err := foldEntity(ctx, pd.entities, actors.JobAddress(j.Id), &job.EntityType)
	if err != nil || s.Checked() {
		return "", err
	}
	remedy := "submit the job again"
	if j.Spec.Sampling != eventv1.Sampling_SAMPLING_UNSPECIFIED {
		remedy = "use the pipeline's output instead, after shardy pipeline recheck " + j.Spec.Pipeline
	}
	return fmt.Sprintf("this is an unchecked result of %s caught or banned since then: %s", phrase.Count(workers, "worker"), remedy), nil
}
