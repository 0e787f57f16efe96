package operator

import (
	"context"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// WithMemory calls withMemory as the holder of a token.
func (a *API) WithMemory(ctx context.Context, token, tenant string, module []byte, memory uint64) (*eventv1.ModuleAdmitted, error) {
	c, err := a.auth.identify(ctx, map[string][]string{"Authorization": {"Bearer " + token}})
	if err != nil {
		return nil, err
	}
	return a.shared.admitter.withMemory(context.WithValue(ctx, callerKey{}, c), &eventv1.JobSpec{Tenant: tenant, Module: module}, memory)
}

var IsUnrepeatable = isUnrepeatable
