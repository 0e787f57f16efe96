package operator

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// viewModule returns a module's record as the caller may see it. All tenants share the record, whose canary fuel
// comes from the sample of the first. A client therefore sees ownFuel instead, which is 0 if its request ran no trial.
func (c *caller) viewModule(m *eventv1.ModuleAdmitted, ownFuel uint64) *eventv1.ModuleAdmitted {
	if !c.Is(access.Client) {
		return m
	}
	m = proto.CloneOf(m)
	m.CanaryFuel = ownFuel
	return m
}

// admitForCaller admits a module, and returns the caller's view of its record. A client's first admission always runs
// a trial, because the lack of one would reveal that another tenant has the module.
func (ma *moduleAdmitter) admitForCaller(
	ctx context.Context, req *operatorv1.AdmitModuleRequest,
) (*eventv1.ModuleAdmitted, error) {
	c := callerOf(ctx)
	m, trial, err := ma.admit(ctx, req, ma.runTrial)
	if err != nil || !c.Is(access.Client) {
		return m, err
	}
	if trial != nil {
		return c.viewModule(m, trial.Fuel), nil
	}
	claimed, err := ma.owners.Claimed(ctx, c.owner, [32]byte(m.Name))
	if err != nil {
		return nil, err
	}
	if claimed {
		return c.viewModule(m, 0), nil
	}
	own, err := ma.repeatTrial(ctx, m, req)
	// An admitted module stays usable, even if the current rewriter would refuse it.
	if _, refused := errors.AsType[*ModuleRefusal](err); err != nil && !refused {
		return nil, err
	}
	return c.viewModule(m, own.Fuel), nil
}

// repeatTrial runs an admitted module on the request's sample, and records nothing.
func (ma *moduleAdmitter) repeatTrial(ctx context.Context, m *eventv1.ModuleAdmitted,
	req *operatorv1.AdmitModuleRequest,
) (TrialResult, error) {
	release, err := ma.acquireTrial(ctx)
	if err != nil {
		return TrialResult{}, err
	}
	defer release()
	form, err := link.Prepare(req.Module, wasReviewed(m))
	if err != nil {
		return TrialResult{}, moduleRefusal(err)
	}
	return ma.runTrial(ctx, form, req)
}
