package operator

import (
	"context"
	"errors"
	"iter"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ErrTrialInconclusive is wrapped by the error of a [ModuleTrial] that its machine could not finish.
var ErrTrialInconclusive = errors.New("the orchestrator could not finish the module's trial run, and has recorded " +
	"no verdict; try again, or use a smaller module if this persists")

// acquireTrial waits until the caller may validate a module.
func (ma *moduleAdmitter) acquireTrial(ctx context.Context) (release func(), err error) {
	select {
	case ma.trials <- struct{}{}:
		return func() { <-ma.trials }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func totalSize(refs []*eventv1.BlobRef) (size uint64) {
	for _, ref := range refs {
		size += ref.GetSize()
	}
	return size
}

// A preparer is a [ModuleTrial] that has a faster way to get the result of link.Prepare.
type preparer interface {
	Prepare(module []byte, reviewed bool) (link.Form, error)
}

func (ma *moduleAdmitter) prepare(module []byte, reviewed bool) (link.Form, error) {
	if p, ok := ma.trial.(preparer); ok {
		return p.Prepare(module, reviewed)
	}
	return link.Prepare(module, reviewed)
}

// A trialFunc is the step of an admission that needs an engine.
type trialFunc func(context.Context, link.Form, *operatorv1.AdmitModuleRequest) (TrialResult, error)

// trialForVariant returns the trial for an admitted program with other settings. The same linker gives it the same
// code, which has passed a trial already, unless it becomes resumable.
func (ma *moduleAdmitter) trialForVariant(base *eventv1.ModuleAdmitted) trialFunc {
	const presentLinker = 9 // the last wasm.RewriterVersion that changed the linker for all programs
	if base.Rewriter < presentLinker || base.Rewriter > wasm.RewriterVersion {
		return ma.runTrial
	}
	return func(ctx context.Context, form link.Form, req *operatorv1.AdmitModuleRequest) (TrialResult, error) {
		if form.Resumable != base.Resumable {
			return ma.runTrial(ctx, form, req)
		}
		return TrialResult{}, nil
	}
}

// runTrial test-runs a module on the request's shared data and canary. Data that cannot fit into the module's memory
// is left out: the trial's outcome is recorded for the module, and must not depend on one caller's mistake.
func (ma *moduleAdmitter) runTrial(
	ctx context.Context, form link.Form, req *operatorv1.AdmitModuleRequest,
) (TrialResult, error) {
	trial, ok := ma.trial.(SharedTrial)
	size := totalSize(req.Shared)
	if !ok || size == 0 || size > uint64(form.Info.MemoryPages)<<16 {
		return ma.trial.Trial(ctx, form.Plain, form.Metered, req.Canary)
	}
	return trial.TrialWithShared(ctx, form.Plain, form.Metered, req.Canary, size,
		func(ctx context.Context) iter.Seq2[[]byte, error] {
			return ma.content.readParts(ctx, req.Shared)
		})
}
