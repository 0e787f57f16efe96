package operator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/projections/tenants"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxUsageRows limits the response of GetUsage to about 10 MiB.
const maxUsageRows = 100_000

var errNoUsage = errors.New("this API keeps no usage of tenants")

// ListTenants lists the tenants that the caller may see.
func (svc *tenantService) ListTenants(
	ctx context.Context, req *operatorv1.ListTenantsRequest,
) (*operatorv1.ListTenantsResponse, error) {
	cursor, page, err := openPage(req.PageSize, req.PageToken, "tenants")
	if err != nil {
		return nil, err
	}
	names, err := svc.tenantNames(ctx, "")
	if err != nil {
		return nil, err
	}
	res := new(operatorv1.ListTenantsResponse)
	for i, name := range names {
		if name <= page.After {
			continue
		}
		if len(res.Tenants) == page.Limit {
			res.NextPageToken = cursor.token(names[i-1])
			break
		}
		t, err := svc.describeTenant(ctx, name)
		if err != nil {
			return nil, err
		}
		res.Tenants = append(res.Tenants, t)
	}
	return res, nil
}

// tenantNames brings the usage up to date, and returns the requested tenant or else all that the caller may see, in
// order.
func (svc *tenantService) tenantNames(ctx context.Context, asked string) ([]string, error) {
	names, err := callerOf(ctx).tenantFilter(asked)
	switch {
	case err != nil:
		return nil, err
	case svc.quotas == nil:
		return nil, errNoUsage
	}
	if err := svc.quotas.CatchUp(ctx); err != nil {
		return nil, err
	}
	if names == nil {
		stored, err := svc.quotas.Storage.AllStoredBytes(ctx)
		if err != nil {
			return nil, err
		}
		names = slices.Collect(maps.Keys(stored))
		for _, s := range svc.quotas.Usage.All() {
			names = append(names, s.Name)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names))), nil
}

// GetTenant returns a tenant's settings and its use of the quotas.
func (svc *tenantService) GetTenant(
	ctx context.Context, req *operatorv1.GetTenantRequest,
) (*operatorv1.GetTenantResponse, error) {
	asked := req.Name
	if asked == tenant.Defaults && !callerOf(ctx).Is(access.Client) {
		asked = DefaultTenant
	}
	if asked == tenant.Defaults {
		return nil, errTenant
	}
	if err := checkTenant(asked); err != nil {
		return nil, err
	}
	if _, err := svc.tenantNames(ctx, asked); err != nil {
		return nil, err
	}
	t, err := svc.describeTenant(ctx, req.Name)
	return &operatorv1.GetTenantResponse{Tenant: t}, err
}

func (svc *tenantService) describeTenant(ctx context.Context, name string) (t *operatorv1.Tenant, err error) {
	q := svc.quotas
	s := q.Usage.Status(name)
	latest := q.Usage.Latest(name)
	t = &operatorv1.Tenant{
		Name:      name,
		Settings:  s.Settings.Message(),
		Own:       latest.GetSettings(),
		OpenJobs:  s.OpenJobs,
		FuelToday: s.Today.Fuel(),
		ChangedBy: latest.GetBy(),
		Reason:    latest.GetReason(),
		ChangedUs: latest.GetAtUs(),
	}
	if name != tenant.Defaults {
		t.StoredBytes, err = q.Storage.StoredBytes(ctx, name)
		t.Waiting = s.Waiting(t.StoredBytes)
	}
	return t, err
}

// GetUsage reports the usage of the tenants that the caller may see.
func (svc *tenantService) GetUsage(
	ctx context.Context, req *operatorv1.GetUsageRequest,
) (*operatorv1.GetUsageResponse, error) {
	first, last, err := usagePeriod(req)
	if err != nil {
		return nil, err
	}
	names, err := svc.tenantNames(ctx, req.Tenant)
	if err != nil {
		return nil, err
	}
	res := &operatorv1.GetUsageResponse{From: first.String(), To: last.String()}
	for _, name := range names {
		stored, err := svc.quotas.Storage.StoredBytes(ctx, name)
		if err != nil {
			return nil, err
		}
		days, total := svc.quotas.Usage.Days(name, first, last)
		if len(days) == 0 && stored > 0 {
			days[max(first, min(last, tenants.Today()))] = tenants.Counts{}
		}
		if req.Total && len(days) > 0 {
			res.Usage = append(res.Usage, usageRow(name, "", total, stored))
		} else {
			for _, day := range slices.Sorted(maps.Keys(days)) {
				res.Usage = append(res.Usage, usageRow(name, day.String(), days[day], stored))
			}
		}
		if len(res.Usage) > maxUsageRows {
			return nil, invalidField("from",
				"the report has more than 100,000 rows: choose a shorter period, one tenant, or totals")
		}
	}
	return res, nil
}

func usagePeriod(req *operatorv1.GetUsageRequest) (first, last tenants.Day, err error) {
	parse := func(field, text string, otherwise tenants.Day) (tenants.Day, error) {
		day, err := tenants.ParseDay(text)
		switch {
		case text == "":
			return otherwise, nil
		case err != nil:
			return 0, invalidField(field, fmt.Sprintf("%.32q is not a date of the form YYYY-MM-DD", text))
		}
		return day, nil
	}
	if last, err = parse("to", req.To, tenants.Today()); err != nil {
		return 0, 0, err
	}
	if first, err = parse("from", req.From, last-tenants.Day(last.Time().Day()-1)); err == nil && first > last {
		err = invalidField("from", fmt.Sprintf("%s is after the last day, %s", first, last))
	}
	return first, last, err
}

func usageRow(name, day string, c tenants.Counts, stored uint64) *operatorv1.Usage {
	return &operatorv1.Usage{
		Tenant: name, Day: day, JobsSubmitted: c.Submitted, JobsVerified: c.Verified, JobsDeadLettered: c.DeadLettered,
		JobsCancelled: c.Cancelled, ChunksReused: c.Reused, VerifiedFuel: c.VerifiedFuel, FailedFuel: c.FailedFuel,
		ReplicaFuel: c.ReplicaFuel, BytesIn: c.BytesIn, BytesOut: c.BytesOut, StoredBytesNow: stored,
	}
}

// ViewTenants returns a context in which ListTenants, GetTenant and GetUsage show the given tenants, or all if that is
// nil. It is for the dashboard, whose pages are rendered for permissions and not for a particular caller.
func (svc *tenantService) ViewTenants(ctx context.Context, visible []string) context.Context {
	return withCaller(ctx, &caller{Principal: access.Reader(visible)})
}
