package narrate

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Action describes an administrative action, for example "cancelled by alice (wrong input)". It
// omits by and reason if they are empty.
func Action(verb, by, reason string) string {
	if by != "" {
		verb += " by " + by
	}
	return verb + parenthesis(reason)
}

// WaveOpened describes the start of a wave on the named slots. The reason may be empty.
func WaveOpened(wave uint32, slots, reason string) string {
	return fmt.Sprintf("wave %d opened %s%s", wave, slots, parenthesis(reason))
}

// SpareOpened describes a spare and the measurement that led to it.
func SpareOpened(f *eventv1.SpareOpened) string {
	late := f.GetLateness()
	if late.GetAbsent() {
		return fmt.Sprintf("slot %d was opened as a spare for slot %d, whose worker had been absent for %s", f.Slot, f.LateSlot,
			Duration(time.Duration(late.GetElapsedMs())*time.Millisecond))
	}
	return fmt.Sprintf("slot %d was opened as a spare for slot %d, which had run for %s; similar tasks take %s", f.Slot, f.LateSlot,
		Duration(time.Duration(late.GetElapsedMs())*time.Millisecond), Duration(time.Duration(late.GetUsualMs())*time.Millisecond))
}

var stripReasons = map[eventv1.StripReason]string{
	eventv1.StripReason_STRIP_REASON_ACK_TIMEOUT:       "the worker did not acknowledge the task in time",
	eventv1.StripReason_STRIP_REASON_EXECUTION_TIMEOUT: "the worker did not return a result in time",
	eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED:    "the worker's connection dropped",
	eventv1.StripReason_STRIP_REASON_WORKER_FAILED:     "the worker reported that it could not run the task",
	eventv1.StripReason_STRIP_REASON_RESULT_REJECTED:   "the worker's result was rejected",
	eventv1.StripReason_STRIP_REASON_PROTOCOL:          "the worker violated the wire protocol",
	eventv1.StripReason_STRIP_REASON_BANNED:            "the worker was banned",
	eventv1.StripReason_STRIP_REASON_DRAINED:           "the worker was drained",
	eventv1.StripReason_STRIP_REASON_NOT_RESUMED:       "the worker did not resume the task after the orchestrator restarted",
	eventv1.StripReason_STRIP_REASON_UNDELIVERED:       "the task did not reach the worker",
	eventv1.StripReason_STRIP_REASON_TAKEN_BACK:        "the worker was slow and had not started the task",
	eventv1.StripReason_STRIP_REASON_CONTENT_LOST:      "the blob store has lost content that the task needs",
	eventv1.StripReason_STRIP_REASON_LATE_RESULT:       "an earlier attempt returned a result after all",
	eventv1.StripReason_STRIP_REASON_OUTPUT_TOO_LARGE:  "the output was larger than the worker can return",
}

// Revoked describes an attempt that was taken from its worker. If counts is false, the text adds
// that the attempt does not count towards the slot's attempt limit.
func Revoked(reason eventv1.StripReason, detail string, counts bool) string {
	cause, ok := stripReasons[reason]
	if !ok {
		cause = phrase.Of(reason)
	}
	s := "revoked: " + cause + parenthesis(detail)
	if !counts {
		s += "; this does not count towards the attempt limit"
	}
	return s
}

// Rejected describes a result that failed one of the gateway's checks.
func Rejected(reason eventv1.RejectReason, detail string) string {
	return "rejected: " + phrase.Of(reason) + parenthesis(detail)
}

// Abandoned describes a slot that ended without a result.
func Abandoned(reason eventv1.SlotFailure) string {
	switch reason {
	case eventv1.SlotFailure_SLOT_FAILURE_ATTEMPTS_EXHAUSTED:
		return "abandoned: it reached the attempt limit"
	case eventv1.SlotFailure_SLOT_FAILURE_NO_ELIGIBLE_WORKER:
		return "abandoned: no connected worker was eligible"
	case eventv1.SlotFailure_SLOT_FAILURE_WORKERS_CRASHED:
		return "abandoned: the task seems to crash its workers"
	case eventv1.SlotFailure_SLOT_FAILURE_OUTPUT_TOO_LARGE:
		return "abandoned: the output was larger than its workers can return"
	case eventv1.SlotFailure_SLOT_FAILURE_WORKERS_LEFT:
		return "abandoned: no worker stayed connected long enough"
	case eventv1.SlotFailure_SLOT_FAILURE_SUPERSEDED:
		return "superseded: of a slot and its spares only one votes"
	}
	return "abandoned: " + phrase.Of(reason)
}

// DeadLettered describes a job that became a dead letter.
func DeadLettered(reason eventv1.DeadLetterReason, detail string) string {
	return "dead-lettered: " + phrase.Of(reason) + parenthesis(detail)
}

// RefereeRequested describes a request to the referee.
func RefereeRequested(reason string) string { return "the referee was called" + colon(reason) }

// Referee describes the outcome of a request to the referee. For a run of the whole chunk, the
// caller adds the result.
func Referee(outcome eventv1.RefereeOutcome, detail string, refutedSlots []uint32) string {
	switch outcome {
	case eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED:
		return "the referee ran the whole chunk"
	case eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED:
		return fmt.Sprintf("the referee ran part of the chunk%s and found wrong results in %s", parenthesis(detail), Slots(refutedSlots))
	case eventv1.RefereeOutcome_REFEREE_OUTCOME_PART_RIGHT:
		return fmt.Sprintf("the referee ran part of the chunk%s and found that part correct", parenthesis(detail))
	case eventv1.RefereeOutcome_REFEREE_OUTCOME_SPARED:
		return "the check was skipped, because other verdicts had made it unnecessary while it was queued"
	}
	return "the referee produced no result: " + phrase.Of(outcome) + parenthesis(detail)
}

// RunStatus describes how a run of a module ended. If the output violates the job's output
// specification, it describes the violation instead.
func RunStatus(status eventv1.ResultStatus, misfit eventv1.OutputMisfit) string {
	switch misfit {
	case eventv1.OutputMisfit_OUTPUT_MISFIT_UNSPECIFIED:
		return phrase.Of(status)
	case eventv1.OutputMisfit_OUTPUT_MISFIT_LENGTH:
		return "output of the wrong length"
	case eventv1.OutputMisfit_OUTPUT_MISFIT_NON_FINITE:
		return "output with disallowed NaN or infinity"
	}
	return "invalid output: " + phrase.Of(misfit)
}

// Agreement states how many results agree with a verdict and how many it contradicts.
func Agreement(agreeing, contradicted int) string {
	s := fmt.Sprintf("%d agree", agreeing)
	if contradicted > 0 {
		s += fmt.Sprintf(", %d contradicted", contradicted)
	}
	return s
}

// Slots lists slots in ascending order: "slot 3", "slots 0 and 1", "slots 0, 1 and 2".
func Slots(slots []uint32) string { return listSlots(slots, len(slots)) }

// FirstSlots is like [Slots], but lists at most eight slots and counts the rest.
func FirstSlots(slots []uint32) string { return listSlots(slots, maxListedSlots) }

func listSlots(slots []uint32, limit int) string {
	switch len(slots) {
	case 0:
		return "no slots"
	case 1:
		return fmt.Sprintf("slot %d", slots[0])
	}
	var names []string
	for i, s := range slices.Sorted(slices.Values(slots)) {
		if i == limit {
			names = append(names, fmt.Sprintf("%d more", len(slots)-i))
			break
		}
		names = append(names, fmt.Sprint(s))
	}
	last := len(names) - 1
	return "slots " + strings.Join(names[:last], ", ") + " and " + names[last]
}

// parenthesis returns detail in parentheses after a space, or "" if detail is empty.
func parenthesis(detail string) string {
	if detail == "" {
		return ""
	}
	return " (" + detail + ")"
}
