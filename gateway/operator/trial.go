package operator

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/shardy-network/orchestrator/actors/admission/link"
	"github.com/shardy-network/orchestrator/actors/job"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ErrTrialInconclusive is wrapped by the error of a [ModuleTrial] that its machine could not finish.
var ErrTrialInconclusive = errors.New("the orchestrator could not finish the module's trial run, and has recorded " +
	"no verdict; try again, or use a smaller module if this persists")

// acquireTrial waits until the caller may validate a module.
func (a *API) acquireTrial(ctx context.Context) (release func(), err error) {
	select {
	case a.trials <- struct{}{}:
		return func() { <-a.trials }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// checkTrialData refuses shared data for a trial that is too large, or that the caller has not uploaded.
func (a *API) checkTrialData(ctx context.Context, shared []*eventv1.BlobRef) error {
	if err := a.checkShared(ctx, callerOf(ctx).owner, shared); err != nil {
		return err
	}
	if size := totalSize(shared); size > job.MaxSharedBytes {
		return invalidField("shared", fmt.Sprintf("must have at most %d bytes in total, got %d", job.MaxSharedBytes, size))
	}
	return nil
}

func totalSize(refs []*eventv1.BlobRef) (size uint64) {
	for _, ref := range refs {
		size += ref.GetSize()
	}
	return size
}

// runTrial test-runs a module on the request's shared data and canary. Data that cannot fit into the module's memory
// is left out: the trial's outcome is recorded for the module, and must not depend on one caller's mistake.
func (a *API) runTrial(ctx context.Context, form link.Form, req *operatorv1.AdmitModuleRequest) (TrialResult, error) {
	trial, ok := a.deps.Trial.(SharedTrial)
	size := totalSize(req.Shared)
	if !ok || size == 0 || size > uint64(form.Info.MemoryPages)<<16 {
		return a.deps.Trial.Trial(ctx, form.Plain, form.Metered, req.Canary)
	}
	return trial.TrialWithShared(ctx, form.Plain, form.Metered, req.Canary, size, func(ctx context.Context) iter.Seq2[[]byte, error] {
		return a.readParts(ctx, req.Shared)
	})
}

// readParts yields the contents of blobs in order, in parts.
func (a *API) readParts(ctx context.Context, refs []*eventv1.BlobRef) iter.Seq2[[]byte, error] {
	stopped := errors.New("the reader has stopped")
	return func(yield func([]byte, error) bool) {
		for _, ref := range refs {
			err := a.sendContent(ctx, ref, func(part []byte) error {
				if !yield(part, nil) {
					return stopped
				}
				return nil
			})
			if err != nil {
				if !errors.Is(err, stopped) {
					yield(nil, err)
				}
				return
			}
		}
	}
}
