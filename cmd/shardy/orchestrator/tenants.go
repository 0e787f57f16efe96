package orchestrator

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/metrics"
	"github.com/shardy-network/orchestrator/projections/tenants"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// openUsage opens the projection of the tenants' usage, and prepares the quotas except for their runner.
func (v *views) openUsage(ctx context.Context, _ events.Position) (projections.Projection, error) {
	usage, err := tenants.OpenUsage(ctx, v.cfg.inDataDir(storage.UsageFile), v.storage.log, v.cfg.Logger)
	if err != nil {
		return nil, fmt.Errorf("usage: %w", err)
	}
	v.closers.add(usage.Save)
	v.quotas = &tenants.Quotas{
		Settings: v.tenants,
		Usage:    usage,
		Log:      v.storage.log,
		Storage:  v.holdings,
		DiskFull: v.storage.disk.Err,
	}
	return usage, nil
}

// tenantPages implements dashboard.Tenants.
type tenantPages struct {
	actions
	*tenants.Quotas
}

func (p tenantPages) ListTenants(
	ctx context.Context, visible []string, req *operatorv1.ListTenantsRequest,
) (*operatorv1.ListTenantsResponse, error) {
	res, err := p.api.ListTenants(p.api.ViewTenants(ctx, visible), req)
	return res, dashboardError(err)
}

func (p tenantPages) GetTenant(
	ctx context.Context, visible []string, req *operatorv1.GetTenantRequest,
) (*operatorv1.GetTenantResponse, error) {
	res, err := p.api.GetTenant(p.api.ViewTenants(ctx, visible), req)
	return res, dashboardError(err)
}

func (p tenantPages) GetUsage(
	ctx context.Context, visible []string, req *operatorv1.GetUsageRequest,
) (*operatorv1.GetUsageResponse, error) {
	res, err := p.api.GetUsage(p.api.ViewTenants(ctx, visible), req)
	return res, dashboardError(err)
}

func (p tenantPages) ChangeTenant(ctx context.Context, by string, req *operatorv1.ChangeTenantRequest) error {
	_, err := act(ctx, p.actions, by, op.TenantServiceChangeTenantProcedure, p.api.ChangeTenant, req)
	return err
}

// maxMeteredTenants bounds the values of the label "tenant".
const maxMeteredTenants = 200

// tenantMetrics returns the metrics of the tenants that have a quota and then of those with the most jobs, up to
// maxMeteredTenants. Stored bytes are reported only with their quota, because measuring them builds an index of the
// log.
func (v *views) tenantMetrics(ctx context.Context) []metrics.Figure {
	all := v.quotas.Usage.All()
	refusals := v.quotas.Refusals()
	rank := func(s tenants.Status) int {
		return int(min(s.Settings.MaxStoredBytes|s.Settings.MaxOpenJobs|s.Settings.MaxFuelPerDay, 1))
	}
	slices.SortStableFunc(all, func(a, b tenants.Status) int {
		return cmp.Or(cmp.Compare(rank(b), rank(a)), cmp.Compare(b.Total.Submitted, a.Total.Submitted))
	})
	metered := all[:min(len(all), maxMeteredTenants)]
	figures := []metrics.Figure{
		gauge("tenants_omitted", "Tenants that have no metrics of their own, because there are more than 200.",
			float64(len(all)-len(metered))),
		gauge("tenants_suspended",
			"Tenants whose open jobs do not start, because of their quota of fuel or stored bytes.",
			float64(v.quotas.Suspended())),
	}
	for _, s := range metered {
		own := tenantFigures(s, refusals[s.Name])
		if s.Settings.MaxStoredBytes > 0 {
			if stored, err := v.quotas.Storage.StoredBytes(ctx, s.Name); err == nil {
				own = append(own, metrics.Figure{
					Name:  "tenant_stored_bytes",
					Help:  "Size of the distinct content that a tenant holds, if it has a quota for that.",
					Label: "tenant",
					Value: float64(stored),
				})
			}
		}
		for _, f := range own {
			f.Of = s.Name
			figures = append(figures, f)
		}
	}
	return figures
}

func tenantFigures(s tenants.Status, refusals uint64) []metrics.Figure {
	limits := slices.DeleteFunc([]metrics.Figure{
		{
			Name:  "tenant_max_stored_bytes",
			Help:  "A tenant's quota of stored bytes, if it has one.",
			Label: "tenant",
			Value: float64(s.Settings.MaxStoredBytes),
		},
		{
			Name:  "tenant_max_open_jobs",
			Help:  "A tenant's quota of open jobs, if it has one.",
			Label: "tenant",
			Value: float64(s.Settings.MaxOpenJobs),
		},
		{
			Name:  "tenant_max_fuel_per_day",
			Help:  "A tenant's quota of fuel per UTC day, if it has one.",
			Label: "tenant",
			Value: float64(s.Settings.MaxFuelPerDay),
		},
	}, func(f metrics.Figure) bool { return f.Value == 0 })
	decided := s.Total.Verified + s.Total.DeadLettered + s.Total.Cancelled
	return append(limits, []metrics.Figure{
		{
			Name:  "tenant_weight",
			Help:  "Weight of a tenant's share of the workers.",
			Label: "tenant",
			Value: float64(s.Settings.Weight),
		},
		{Name: "tenant_open_jobs", Help: "Open jobs of a tenant.", Label: "tenant", Value: float64(s.OpenJobs)},
		{
			Name:  "tenant_fuel_today",
			Help:  "Fuel that counts towards a tenant's quota for the current UTC day.",
			Label: "tenant",
			Value: float64(s.Today.Fuel()),
		},
		{
			Name:    "tenant_jobs_decided_total",
			Help:    "Jobs of a tenant that have ended since the log began.",
			Counter: true,
			Label:   "tenant",
			Value:   float64(decided),
		},
		{
			Name:    "tenant_quota_refusals_total",
			Help:    "Requests and jobs of a tenant that this process has refused because of a quota.",
			Counter: true,
			Label:   "tenant",
			Value:   float64(refusals),
		},
	}...)
}
