package audit

import (
	"context"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// fit measures an output again that was taken to miss what its job asks for, or to have the length that it asks for.
// Finite numbers are only looked for where somebody found others: reading every output takes long.
func (x *evidenceVerifier) verifyOutputSpec(ctx context.Context, r *events.Record, e *jobEvidence, f *eventv1.ResultReturned) error {
	if f.GetStatus() != eventv1.ResultStatus_RESULT_STATUS_OK || e.spec == nil {
		return nil
	}
	want := e.spec.GetOutput()
	wrongLength := f.GetMisfit() == eventv1.OutputMisfit_OUTPUT_MISFIT_LENGTH
	if job.FitsLength(want, f.GetOutput().GetSize()) == wrongLength {
		x.found.add(r, Fit, "an output of %d bytes was taken for %s", f.GetOutput().GetSize(), phrase.Of(f.GetMisfit()))
		return nil
	}
	var sum [32]byte
	if x.blobs == nil || f.GetMisfit() != eventv1.OutputMisfit_OUTPUT_MISFIT_NON_FINITE || !copyHash(&sum, f.GetOutput().GetSha256()) {
		return nil
	}
	data, err := x.blobs.Get(ctx, sum)
	if errors.Is(err, events.ErrNotFound) {
		return nil // whether it should be there is looked at elsewhere
	}
	if err != nil {
		return fmt.Errorf("read output %x: %w", sum, err)
	}
	if job.Misfit(want, data) != f.GetMisfit() {
		x.found.add(r, Fit, "an output of finite numbers was taken for one with others")
	}
	return nil
}
