package operator

import (
	"context"
	"errors"
	"sync/atomic"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxTenants is the number of jobs whose tenant is cached.
const maxTenants = 1 << 16

// tenantCache maps job ids to tenants for clients that watch all of their jobs. Without it, every verdict of any tenant
// would cost each such client a read of the log.
type tenantCache struct {
	watchers atomic.Int64 // number of such watches; submissions are cached only while there is one
	byJob    *lru.Cache[string, string]
}

func newTenantCache() *tenantCache { return &tenantCache{byJob: newLRU[string, string](maxTenants)} }

func newLRU[K comparable, V any](size int) *lru.Cache[K, V] {
	cache, _ := lru.New[K, V](size) // fails only for a size below one
	return cache
}

// observe caches the tenant of a newly submitted job.
func (c *tenantCache) observe(job string, facts []events.Fact) {
	if c.watchers.Load() == 0 {
		return
	}
	for _, f := range facts {
		if s, ok := f.(*eventv1.JobSubmitted); ok {
			c.byJob.Add(job, s.GetSpec().GetTenant())
		}
	}
}

// ownsJob reports whether a job belongs to one of the caller's tenants.
func (svc *jobService) ownsJob(ctx context.Context, c *caller, job string) (bool, error) {
	tenant, ok := svc.jobTenants.byJob.Get(job)
	if !ok {
		spec, err := svc.entities.jobSpec(ctx, internalAdmin, job)
		if errors.Is(err, errNotFound) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		tenant = spec.Tenant
		svc.jobTenants.byJob.Add(job, tenant)
	}
	return c.SeesTenant(tenant), nil
}
