package gateway

import (
	"fmt"
	"math/bits"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// checkOutcome is the outcome of the gateway's own checks of a result. The zero value means that
// the result passed.
type checkOutcome struct {
	reject eventv1.RejectReason
	detail string
	// violation tells how the output breaks the job's requirements, if it does. It is set only if
	// the result is not rejected; the job then decides whether the worker is to blame.
	violation eventv1.OutputMisfit
}

func refuseResult(why eventv1.RejectReason, format string, args ...any) checkOutcome {
	return checkOutcome{reject: why, detail: fmt.Sprintf(format, args...)}
}

// checkResult checks a result's status, size, element type, shape, finite numbers, fuel and
// signature. The payload's length and digest must already have been verified. checkResult has no
// side effects and reads the payload at most once.
func checkResult(
	t *actors.Task, worker []byte, maxOutput uint64, m *workerv1.TaskResult, payload []byte, sum [32]byte,
	attested proof.Attested,
) checkOutcome {
	spec := t.Spec
	violation := eventv1.OutputMisfit_OUTPUT_MISFIT_UNSPECIFIED
	switch m.GetStatus() {
	case eventv1.ResultStatus_RESULT_STATUS_OK:
		if v := checkOutput(spec.GetOutput(), maxOutput, m, uint64(len(payload))); v.reject != 0 {
			return v
		}
		violation = job.Misfit(spec.GetOutput(), payload)
	case eventv1.ResultStatus_RESULT_STATUS_TRAP, eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL,
		eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT:
		if len(payload) > 0 {
			return refuseResult(eventv1.RejectReason_REJECT_REASON_LENGTH,
				"a failed run must have no output, but the result has %d bytes", len(payload))
		}
	default:
		return refuseResult(eventv1.RejectReason_REJECT_REASON_STATUS, "unknown status %d", m.GetStatus())
	}
	v := checkStatement(t, worker, m, sum, attested)
	if v.reject == 0 {
		v.violation = violation
	}
	return v
}

// checkSigned is like checkResult for a result whose output has yet to arrive in blocks.
func checkSigned(t *actors.Task, worker []byte, maxOutput uint64, m *workerv1.TaskResult, attested proof.Attested) checkOutcome {
	switch {
	case m.GetStatus() != eventv1.ResultStatus_RESULT_STATUS_OK:
		return refuseResult(eventv1.RejectReason_REJECT_REASON_LENGTH, "only a successful run can have an output in blocks")
	case t.Spec.GetProof().GetSystem() != eventv1.ProofSystem_PROOF_SYSTEM_UNSPECIFIED:
		return refuseResult(eventv1.RejectReason_REJECT_REASON_PROOF, "the output of a job with a proof must be sent whole")
	}
	if v := checkOutput(t.Spec.GetOutput(), maxOutput, m, m.GetOutputSize()); v.reject != 0 {
		return v
	}
	return checkStatement(t, worker, m, [32]byte(m.GetOutputSha256()), attested)
}

// checkStatement checks a result's fuel and signature.
func checkStatement(t *actors.Task, worker []byte, m *workerv1.TaskResult, sum [32]byte, attested proof.Attested) checkOutcome {
	if limit := t.Spec.GetFuelLimit(); m.GetFuel() > limit {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_FUEL, "the run used %d fuel, but the limit is %d", m.GetFuel(), limit)
	}
	return checkAttestation(t, worker, m, sum, attested)
}

// checkOutput rejects outputs that no honest worker sends: those above the size limit, and those
// with a different element type or shape than the job specifies.
func checkOutput(want *eventv1.OutputSpec, maxOutput uint64, m *workerv1.TaskResult, size uint64) checkOutcome {
	limit := maxOutput
	if want.GetMaxBytes() > 0 {
		limit = want.GetMaxBytes()
	}
	if size > limit {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_TOO_LARGE, "the output has %d bytes, but the limit is %d",
			size, limit)
	}
	if m.GetDtype() != want.GetDtype() {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_SHAPE, "element type %s, want %s",
			m.GetDtype(), want.GetDtype())
	}
	return checkShape(want, m.GetShape(), size)
}

// checkShape compares the reported shape with the job's. If the job leaves the shape to the worker,
// checkShape compares it with the payload's length instead.
func checkShape(want *eventv1.OutputSpec, shape []uint64, size uint64) checkOutcome {
	element, _ := job.ElementSize(want.GetDtype())
	if element == 0 {
		if want.GetDtype() == eventv1.ElementType_ELEMENT_TYPE_UNSPECIFIED && len(shape) == 0 && len(want.GetShape()) == 0 {
			return checkOutcome{}
		}
		return refuseResult(eventv1.RejectReason_REJECT_REASON_SHAPE, "the output has a shape but no valid element type")
	}
	if len(shape) > job.MaxRank {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_SHAPE, "the shape has %d dimensions, but the limit is %d",
			len(shape), job.MaxRank)
	}
	if len(want.GetShape()) > 0 && !slices.Equal(want.GetShape(), shape) {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_SHAPE, "shape %v, want %v", shape, want.GetShape())
	}
	if len(shape) == 0 || len(want.GetShape()) > 0 {
		return checkOutcome{}
	}
	total := element
	for _, dim := range shape {
		if dim == 0 {
			return refuseResult(eventv1.RejectReason_REJECT_REASON_SHAPE, "the shape has a dimension of zero")
		}
		high, low := bits.Mul64(total, dim)
		if high != 0 {
			return refuseResult(eventv1.RejectReason_REJECT_REASON_SHAPE, "shape %v overflows", shape)
		}
		total = low
	}
	if total != size {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_LENGTH,
			"the output has %d bytes, but shape %v requires %d", size, shape, total)
	}
	return checkOutcome{}
}

// checkAttestation verifies the worker's signature over a result. The signature may be absent
// unless the job's policy requires it.
func checkAttestation(
	t *actors.Task, worker []byte, m *workerv1.TaskResult, sum [32]byte, attested proof.Attested,
) checkOutcome {
	if len(m.GetAttestation()) == 0 {
		if t.Policy.GetRequireAttestation() {
			return refuseResult(eventv1.RejectReason_REJECT_REASON_SIGNATURE,
				"the job requires an attestation, but the result has none")
		}
		return checkOutcome{}
	}
	spec := t.Spec
	input, ok := proof.InputOf(spec)
	if !ok || len(spec.GetModule()) != 32 {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_SIGNATURE, "the job specifies no module or no input")
	}
	statement := proof.Statement{
		Job: t.Job, Slot: t.Slot, Token: t.Token,
		Module: [32]byte(spec.GetModule()), Input: input,
		Status: m.GetStatus(), Fuel: m.GetFuel(), Output: sum,
	}
	if !attested(statement, worker, m.GetAttestation()) {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_SIGNATURE,
			"the attestation is not the worker's signature over this result")
	}
	return checkOutcome{}
}
