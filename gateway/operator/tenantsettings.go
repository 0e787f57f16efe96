package operator

import (
	"context"
	"errors"
	"net/http"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

var tenantServiceDecl = service{
	name: op.TenantServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewTenantServiceHandler(a.tenantService, opts)
	},
	procedures: map[string]procedure{
		op.TenantServiceListTenantsProcedure:  {roles: access.Everyone},
		op.TenantServiceGetTenantProcedure:    {roles: access.Everyone},
		op.TenantServiceGetUsageProcedure:     {roles: access.Everyone},
		op.TenantServiceChangeTenantProcedure: {roles: access.Admin},
	},
	limits: fieldLimits{
		"shardy.operator.v1.ChangeTenantRequest.unset": maxParts,
	},
	errors: []mapping{
		{err: tenant.ErrInvalid, code: connect.CodeInvalidArgument, reason: "TENANT_INVALID"},
		{err: tenants.ErrBehind, code: connect.CodeUnavailable, reason: "USAGE_BUILDING"},
		{err: errNoUsage, code: connect.CodeUnimplemented, reason: "NO_USAGE"},
	},
}

// tenantService manages the settings of tenants and reports their usage.
type tenantService struct {
	orchestrator Orchestrator
	tenants      *tenants.Directory
	quotas       *tenants.Quotas // may be nil
	poolResolver *poolResolver
}

func newTenantService(c *components) *tenantService {
	return &tenantService{
		orchestrator: c.deps.Orchestrator,
		tenants:      c.deps.Tenants,
		quotas:       c.deps.Quotas,
		poolResolver: c.poolResolver,
	}
}

// TenantSettings returns the settings that are in effect for a tenant. They include every change that any member has
// acknowledged, and usually come from memory.
func (svc *tenantService) TenantSettings(ctx context.Context, name string) (tenant.Settings, error) {
	return svc.tenants.Lookup(ctx, name)
}

// ChangeTenant changes the settings that the request names, and leaves the others as they are.
func (svc *tenantService) ChangeTenant(
	ctx context.Context, req *operatorv1.ChangeTenantRequest,
) (*operatorv1.ChangeTenantResponse, error) {
	if req.Name != tenant.Defaults {
		if err := checkTenant(req.Name); err != nil {
			return nil, err
		}
	}
	if proto.Size(req.Set) == 0 && len(req.Unset) == 0 {
		return nil, invalidField("set", "name at least one setting in set or unset")
	}
	if err := checkReason(req.Reason, true); err != nil {
		return nil, err
	}
	if name := req.Set.GetPool(); name != "" {
		// The default pool need not be open to every tenant, since a tenant can have a setting of its own.
		err := svc.poolResolver.checkPool(ctx, req.Name, name, true)
		restrictedDefault := req.Name == tenant.Defaults && errors.Is(err, errPoolRefused)
		if err != nil && !restrictedDefault {
			return nil, err
		}
	}
	_, err := svc.orchestrator.Do(ctx, tenant.Address(req.Name), &eventv1.Command{Kind: &eventv1.Command_ChangeTenant{
		ChangeTenant: &eventv1.ChangeTenant{
			Tenant: req.Name,
			Set:    req.Set,
			Unset:  req.Unset,
			By:     callerOf(ctx).name,
			Reason: req.Reason,
		},
	}})
	if err != nil {
		return nil, err
	}
	if err := svc.tenants.Publish(ctx, req.Name); err != nil {
		return nil, err
	}
	settings, err := svc.TenantSettings(ctx, req.Name)
	return &operatorv1.ChangeTenantResponse{Settings: settings.Message()}, err
}
