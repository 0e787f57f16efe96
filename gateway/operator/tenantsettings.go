package operator

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/tenant"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// TenantSettings returns the settings that are in effect for a tenant. They include every change that any member has
// acknowledged, and usually come from memory.
func (a *API) TenantSettings(ctx context.Context, name string) (tenant.Settings, error) {
	return a.deps.Tenants.Lookup(ctx, name)
}

// ChangeTenant changes the settings that the request names, and leaves the others as they are.
func (a *API) ChangeTenant(ctx context.Context, req *operatorv1.ChangeTenantRequest) (*operatorv1.ChangeTenantResponse, error) {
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
		if err := a.checkPool(ctx, req.Name, name, true); err != nil && (req.Name != tenant.Defaults || !errors.Is(err, errPoolRefused)) {
			return nil, err
		}
	}
	_, err := a.deps.Orchestrator.Do(ctx, tenant.Address(req.Name), &eventv1.Command{Kind: &eventv1.Command_ChangeTenant{
		ChangeTenant: &eventv1.ChangeTenant{Tenant: req.Name, Set: req.Set, Unset: req.Unset, By: callerOf(ctx).name, Reason: req.Reason},
	}})
	if err != nil {
		return nil, err
	}
	if err := a.deps.Tenants.Publish(ctx, req.Name); err != nil {
		return nil, err
	}
	settings, err := a.TenantSettings(ctx, req.Name)
	return &operatorv1.ChangeTenantResponse{Settings: settings.Message()}, err
}
