package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/actors/tenant"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

var errPoolRefused = errors.New("the tenant may not use this pool")

// SubmitRestrictedJobs is the same as SubmitJobs.
func (a *API) SubmitRestrictedJobs(ctx context.Context, req *operatorv1.SubmitJobsRequest) (*operatorv1.SubmitJobsResponse, error) {
	return a.SubmitJobs(ctx, req)
}

// SubmitRestrictedPipeline is the same as SubmitPipeline.
func (a *API) SubmitRestrictedPipeline(ctx context.Context, req *operatorv1.SubmitPipelineRequest) (*operatorv1.SubmitPipelineResponse, error) {
	return a.SubmitPipeline(ctx, req)
}

// resolvePool returns the pool for a tenant's new work, or "" if the work is unrestricted.
func (a *API) resolvePool(ctx context.Context, tenant, asked string) (string, error) {
	settings, err := a.TenantSettings(ctx, tenant)
	switch {
	case err != nil:
		return "", err
	case settings.Pool == "" && asked == "":
		return "", nil
	case settings.Pool != "" && asked != "" && asked != settings.Pool:
		return "", fmt.Errorf("%w: the work of %s is restricted to pool %s; name that pool or none", errPoolRefused, tenant, settings.Pool)
	}
	name := cmp.Or(asked, settings.Pool)
	return name, a.checkPool(ctx, tenant, name, settings.Pool != "" || callerOf(ctx).role != Client)
}

// resolveRepeatablePool is like resolvePool, but gives a repeated request the pool of the work that it has created. The
// tenant's pool may have changed since then, and the request must still match. stored returns that pool, and whether there
// is such work.
func (a *API) resolveRepeatablePool(ctx context.Context, tenant, asked, requestID string, stored func() (string, bool, error)) (string, error) {
	name, refusal := a.resolvePool(ctx, tenant, asked)
	if requestID == "" || refusal == nil && (asked != "" || a.deps.Pools.Empty() || a.neverConfigured(ctx, tenant)) {
		return name, refusal
	}
	earlier, exists, err := stored()
	if err != nil || exists && (asked == "" || asked == earlier) {
		return earlier, err
	}
	return name, refusal
}

// neverConfigured reports whether a tenant is known never to have had settings, and so never a pool. That saves a read of
// the log for each of its jobs.
func (a *API) neverConfigured(ctx context.Context, name string) bool {
	own, err := a.deps.Tenants.Latest(ctx, name)
	defaults, defaultsErr := a.deps.Tenants.Latest(ctx, tenant.Defaults)
	return own == nil && defaults == nil && err == nil && defaultsErr == nil
}

// resolveJobPool sets the pool of a job whose tenant is resolved.
func (a *API) resolveJobPool(ctx context.Context, spec *eventv1.JobSpec) (err error) {
	spec.Pool, err = a.resolveRepeatablePool(ctx, spec.Tenant, spec.Pool, spec.RequestId, func() (string, bool, error) {
		id := a.idFor("job", spec.Tenant, spec.RequestId, actors.JobAddress)
		f, err := firstFact[*eventv1.JobSubmitted](ctx, a, actors.JobAddress(id))
		return f.GetSpec().GetPool(), f != nil, err
	})
	return err
}

// resolveEditPool sets the pool of the job that replaces a dead letter. That job is new work, so the tenant's current pool
// applies, but an edit never moves data from one pool to another.
func (a *API) resolveEditPool(ctx context.Context, spec *eventv1.JobSpec) error {
	settings, err := a.TenantSettings(ctx, spec.Tenant)
	if err != nil {
		return err
	}
	if spec.Pool != "" && settings.Pool != "" && spec.Pool != settings.Pool {
		return fmt.Errorf("%w: the dead letter belongs to pool %s, but new work of %s is restricted to pool %s; requeue it unchanged, or submit a new job",
			errPoolRefused, spec.Pool, spec.Tenant, settings.Pool)
	}
	spec.Pool, err = a.resolvePool(ctx, spec.Tenant, spec.Pool)
	return err
}

// checkPool returns an error unless the named pool exists and the tenant may use it. Without disclose, a pool of other
// tenants looks as if it did not exist.
func (a *API) checkPool(ctx context.Context, tenant, name string, disclose bool) error {
	allowed := false
	check := func(s *pool.State) { allowed = s.Allows(tenant) }
	if a.deps.Pools.View(name, check); allowed {
		return nil
	}
	if err := a.loadPool(ctx, name); err != nil {
		return err
	}
	switch exists := a.deps.Pools.View(name, check); {
	case allowed:
		return nil
	case !exists || !disclose:
		return unknownPool(name)
	}
	return fmt.Errorf("%w: an operator can add %s to the tenants of pool %s with \"shardy pool set\"", errPoolRefused, tenant, name)
}

// resolvePipelinePool gives a pipeline and all of its stages one pool. Each stage reads what the previous one has written, so
// a pool that is named anywhere applies to all.
func (a *API) resolvePipelinePool(ctx context.Context, spec *eventv1.PipelineSpec) (err error) {
	for i, stage := range spec.Stages {
		switch name := stage.GetTemplate().GetPool(); {
		case spec.Pool == "":
			spec.Pool = name
		case name != "" && name != spec.Pool:
			return invalidField(fmt.Sprintf("stages[%d].template.pool", i), "must be empty or equal to the pipeline's pool")
		}
	}
	spec.Pool, err = a.resolveRepeatablePool(ctx, spec.Tenant, spec.Pool, spec.RequestId, func() (string, bool, error) {
		earlier, err := a.earlierSpec(ctx, spec)
		return earlier.GetPool(), earlier != nil, err
	})
	if err != nil {
		return err
	}
	for _, stage := range spec.Stages {
		if stage.GetTemplate() != nil {
			stage.Template.Pool = spec.Pool
		}
	}
	return nil
}

// mayReadModule reports whether a client may download an admitted module that is not public.
func (a *API) mayReadModule(ctx context.Context, c *caller, sum [32]byte) bool {
	ctx = withCaller(ctx, c)
	for _, tenant := range c.tenants {
		if a.checkOwner(ctx, tenant, sum[:], errModule) == nil {
			return true
		}
	}
	return false
}
