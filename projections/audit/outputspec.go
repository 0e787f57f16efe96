package audit

import (
	"context"
	"io"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// verifyOutputSpec checks that an output was classified correctly against the job's output
// specification. It always checks the length. It scans for NaN and infinity only if the output was
// flagged for them, because reading every output would be slow.
func (x *evidenceVerifier) verifyOutputSpec(ctx context.Context, r *events.Record, e *jobEvidence, f *eventv1.ResultReturned) error {
	if f.GetStatus() != eventv1.ResultStatus_RESULT_STATUS_OK || e.spec == nil {
		return nil
	}
	want := e.spec.GetOutput()
	wrongLength := f.GetMisfit() == eventv1.OutputMisfit_OUTPUT_MISFIT_LENGTH
	if job.FitsLength(want, f.GetOutput().GetSize()) == wrongLength {
		x.found.add(r, Fit, "the length of the output (%d bytes) contradicts the recorded output violation (%s)", f.GetOutput().GetSize(), phrase.Of(f.GetMisfit()))
		return nil
	}
	var sum [32]byte
	if x.blobs == nil || f.GetMisfit() != eventv1.OutputMisfit_OUTPUT_MISFIT_NON_FINITE || !copyHash(&sum, f.GetOutput().GetSha256()) {
		return nil
	}
	var misfit eventv1.OutputMisfit
	stored, err := x.readContent(ctx, f.GetOutput(), func(output io.Reader, size uint64) (err error) {
		misfit, err = job.ScanMisfit(want, output, size)
		return err
	})
	if stored && misfit != f.GetMisfit() {
		x.found.add(r, Fit, "the output was flagged for NaN or infinity, but all its numbers are finite")
	}
	return err
}
