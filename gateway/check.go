package gateway

import (
	"fmt"
	"math/bits"
	"slices"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/proof"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// verdict is what the door's own checks say of a result. The zero value means that it is sound.
type checkOutcome struct {
	reject    eventv1.RejectReason
	detail    string
	violation eventv1.OutputMisfit // of a result that is not rejected: others will say whether the worker is to blame
}

func refuseResult(why eventv1.RejectReason, format string, args ...any) checkOutcome {
	return checkOutcome{reject: why, detail: fmt.Sprintf(format, args...)}
}

// checkResult measures a result whose length and digest are already known to be what was announced: status, size, type
// and shape, finite numbers, fuel, signature. It is pure and reads the payload once, if at all.
func checkResult(t *task, worker []byte, maxOutput uint64, m *workerv1.TaskResult, payload []byte, sum [32]byte, attested proof.Attested) checkOutcome {
	spec := t.Spec
	violation := eventv1.OutputMisfit_OUTPUT_MISFIT_UNSPECIFIED
	switch m.GetStatus() {
	case eventv1.ResultStatus_RESULT_STATUS_OK:
		if v := checkOutput(spec.GetOutput(), maxOutput, m, payload); v.reject != 0 {
			return v
		}
		violation = job.Misfit(spec.GetOutput(), payload)
	case eventv1.ResultStatus_RESULT_STATUS_TRAP, eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL,
		eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT:
		if len(payload) > 0 {
			return refuseResult(eventv1.RejectReason_REJECT_REASON_LENGTH, "a failed run has no output, got %d bytes", len(payload))
		}
	default:
		return refuseResult(eventv1.RejectReason_REJECT_REASON_STATUS, "unknown status %d", m.GetStatus())
	}
	if m.GetFuel() > spec.GetFuelLimit() {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_FUEL, "%d used, limit %d", m.GetFuel(), spec.GetFuelLimit())
	}
	v := checkAttestation(t, worker, m, sum, attested)
	if v.reject == 0 {
		v.violation = violation
	}
	return v
}

// checkOutput refuses what no faithful worker sends: more than it may, or a type and shape that it was not asked for.
func checkOutput(want *eventv1.OutputSpec, maxOutput uint64, m *workerv1.TaskResult, payload []byte) checkOutcome {
	limit := maxOutput
	if want.GetMaxBytes() > 0 {
		limit = want.GetMaxBytes()
	}
	if uint64(len(payload)) > limit {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_TOO_LARGE, "%d bytes, limit %d", len(payload), limit)
	}
	if m.GetDtype() != want.GetDtype() {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_SHAPE, "element type %s, want %s", m.GetDtype(), want.GetDtype())
	}
	return checkShape(want, m.GetShape(), uint64(len(payload)))
}

// checkShape holds the claimed shape against the wanted one, and one that the worker chose against the payload's length.
func checkShape(want *eventv1.OutputSpec, shape []uint64, size uint64) checkOutcome {
	element, _ := job.ElementSize(want.GetDtype())
	if element == 0 {
		if want.GetDtype() == eventv1.ElementType_ELEMENT_TYPE_UNSPECIFIED && len(shape) == 0 && len(want.GetShape()) == 0 {
			return checkOutcome{}
		}
		return refuseResult(eventv1.RejectReason_REJECT_REASON_SHAPE, "a shape without an element type")
	}
	if len(shape) > job.MaxRank {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_SHAPE, "rank %d, at most %d", len(shape), job.MaxRank)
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
			return refuseResult(eventv1.RejectReason_REJECT_REASON_SHAPE, "a dimension of zero")
		}
		high, low := bits.Mul64(total, dim)
		if high != 0 {
			return refuseResult(eventv1.RejectReason_REJECT_REASON_SHAPE, "shape %v overflows", shape)
		}
		total = low
	}
	if total != size {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_LENGTH, "%d bytes, shape %v makes %d", size, shape, total)
	}
	return checkOutcome{}
}

// checkAttestation verifies the signature where the policy asks for one, and wherever one is given.
func checkAttestation(t *task, worker []byte, m *workerv1.TaskResult, sum [32]byte, attested proof.Attested) checkOutcome {
	if len(m.GetAttestation()) == 0 {
		if t.Policy.GetRequireAttestation() {
			return refuseResult(eventv1.RejectReason_REJECT_REASON_SIGNATURE, "no attestation")
		}
		return checkOutcome{}
	}
	spec := t.Spec
	input, ok := proof.InputOf(spec)
	if !ok || len(spec.GetModule()) != 32 {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_SIGNATURE, "the job names no module or no input")
	}
	statement := proof.Statement{
		Job: t.Job, Slot: t.Slot, Token: t.Token,
		Module: [32]byte(spec.GetModule()), Input: input,
		Status: m.GetStatus(), Fuel: m.GetFuel(), Output: sum,
	}
	if !attested(statement, worker, m.GetAttestation()) {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_SIGNATURE, "the attestation is not the worker's over this result")
	}
	return checkOutcome{}
}
