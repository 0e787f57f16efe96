package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/projections/pools"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var errPoolRefused = errors.New("the tenant may not use this pool")

// A poolResolver chooses the pool of new work, and checks that its tenant may use it.
type poolResolver struct {
	tenants  *tenants.Directory
	pools    *pools.Directory // may be nil
	entities *entityReader
}

func newPoolResolver(c *components) *poolResolver {
	return &poolResolver{
		tenants:  c.deps.Tenants,
		pools:    c.deps.Pools,
		entities: c.entities,
	}
}

// resolvePool returns the pool for a tenant's new work, or "" if the work is unrestricted.
func (pr *poolResolver) resolvePool(ctx context.Context, tenant, asked string) (string, error) {
	settings, err := pr.tenants.Lookup(ctx, tenant)
	switch {
	case err != nil:
		return "", err
	case settings.Pool == "" && asked == "":
		return "", nil
	case settings.Pool != "" && asked != "" && asked != settings.Pool:
		return "", fmt.Errorf("%w: the work of %s is restricted to pool %s; name that pool or none",
			errPoolRefused, tenant, settings.Pool)
	}
	name := cmp.Or(asked, settings.Pool)
	return name, pr.checkPool(ctx, tenant, name, settings.Pool != "" || !callerOf(ctx).Is(access.Client))
}

// resolveRepeatablePool is like resolvePool, but gives a repeated request the pool of the work that it has created. The
// tenant's pool may have changed since then, and the request must still match. stored returns that pool, and whether
// there is such work.
func (pr *poolResolver) resolveRepeatablePool(
	ctx context.Context, tenant, asked, requestID string, stored func() (string, bool, error),
) (string, error) {
	name, refusal := pr.resolvePool(ctx, tenant, asked)
	if requestID == "" {
		return name, refusal
	}
	// The earlier work matters only if the request is now refused, or leaves the choice to a setting that may have
	// changed.
	if refusal == nil && (asked != "" || pr.pools.Empty() || pr.neverConfigured(ctx, tenant)) {
		return name, nil
	}
	earlier, exists, err := stored()
	if err != nil || exists && (asked == "" || asked == earlier) {
		return earlier, err
	}
	return name, refusal
}

// neverConfigured reports whether a tenant is known never to have had settings, and so never a pool. That saves a read
// of the log for each of its jobs.
func (pr *poolResolver) neverConfigured(ctx context.Context, name string) bool {
	own, err := pr.tenants.Latest(ctx, name)
	defaults, defaultsErr := pr.tenants.Latest(ctx, tenant.Defaults)
	return own == nil && defaults == nil && err == nil && defaultsErr == nil
}

// resolveJobPool sets the pool of a job whose tenant is resolved.
func (pr *poolResolver) resolveJobPool(ctx context.Context, spec *eventv1.JobSpec) (err error) {
	spec.Pool, err = pr.resolveRepeatablePool(ctx, spec.Tenant, spec.Pool, spec.RequestId, func() (string, bool, error) {
		id := repeatableID("job", spec.Tenant, spec.RequestId)
		f, err := firstFact[*eventv1.JobSubmitted](ctx, pr.entities, actors.JobAddress(id))
		return f.GetSpec().GetPool(), f != nil, err
	})
	return err
}

// resolveEditPool sets the pool of the job that replaces a dead letter. That job is new work, so the tenant's current
// pool applies, but an edit never moves data from one pool to another.
func (pr *poolResolver) resolveEditPool(ctx context.Context, spec *eventv1.JobSpec) error {
	settings, err := pr.tenants.Lookup(ctx, spec.Tenant)
	if err != nil {
		return err
	}
	if spec.Pool != "" && settings.Pool != "" && spec.Pool != settings.Pool {
		return fmt.Errorf("%w: the dead letter belongs to pool %s, but new work of %s is restricted to pool %s; requeue it unchanged, or submit a new job",
			errPoolRefused, spec.Pool, spec.Tenant, settings.Pool)
	}
	spec.Pool, err = pr.resolvePool(ctx, spec.Tenant, spec.Pool)
	return err
}

// checkPool returns an error unless the named pool exists and the tenant may use it. Without disclose, a pool of other
// tenants looks as if it did not exist.
func (pr *poolResolver) checkPool(ctx context.Context, tenant, name string, disclose bool) error {
	allowed := false
	check := func(s *pool.State) { allowed = s.Allows(tenant) }
	pr.pools.View(name, check)
	if allowed {
		return nil
	}
	if err := pr.loadPool(ctx, name); err != nil {
		return err
	}
	switch exists := pr.pools.View(name, check); {
	case allowed:
		return nil
	case !exists || !disclose:
		return unknownPool(name)
	}
	return fmt.Errorf("%w: an operator can add %s to the tenants of pool %s with \"shardy pool set\"",
		errPoolRefused, tenant, name)
}

// resolvePipelinePool gives a pipeline and all of its stages one pool. Each stage reads what the previous one has
// written, so a pool that is named anywhere applies to all.
func (pr *poolResolver) resolvePipelinePool(ctx context.Context, spec *eventv1.PipelineSpec) (err error) {
	for i, stage := range spec.Stages {
		switch name := stage.GetTemplate().GetPool(); {
		case spec.Pool == "":
			spec.Pool = name
		case name != "" && name != spec.Pool:
			return invalidField(fmt.Sprintf("stages[%d].template.pool", i), "must be empty or equal to the pipeline's pool")
		}
	}
	spec.Pool, err = pr.resolveRepeatablePool(ctx, spec.Tenant, spec.Pool, spec.RequestId, func() (string, bool, error) {
		earlier, err := pr.entities.earlierSpec(ctx, spec)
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

// loadPool brings a pool in the directory up to date, because another cluster member may just have changed it.
func (pr *poolResolver) loadPool(ctx context.Context, name string) error {
	if pr.pools == nil {
		return errNoPools
	}
	if err := pool.CheckName(name); err != nil {
		return err
	}
	return pr.pools.Load(ctx, name)
}
