package readmodel

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

// Outcome is the state or final result of an attempt.
type Outcome uint8

// These are the outcomes. OutcomeReturned and all later values mean that the attempt has ended.
// OutcomeRejected and all later values mean that it was lost.
const (
	OutcomeDispatched Outcome = iota + 1
	OutcomeRunning
	OutcomeReturned
	OutcomeCancelled // The result was no longer needed.
	OutcomeRejected  // The result was rejected.
	OutcomeAckTimeout
	OutcomeExecutionTimeout
	OutcomeSocketDropped
	OutcomeWorkerFailed // The worker reported that it could not run the task.
	OutcomeProtocol     // The session was closed for a protocol violation.
	OutcomeBanned
	OutcomeDrained
	OutcomeNotResumed  // The worker did not have the task after the orchestrator restarted.
	OutcomeUndelivered // The task did not reach the worker.
	OutcomeStripped    // The task was taken from the worker for another reason.
)

var outcomeNames = [...]string{
	OutcomeDispatched: "dispatched", OutcomeRunning: "running", OutcomeReturned: "returned", OutcomeCancelled: "cancelled",
	OutcomeRejected: "rejected", OutcomeAckTimeout: "ack_timeout", OutcomeExecutionTimeout: "execution_timeout",
	OutcomeSocketDropped: "socket_dropped", OutcomeWorkerFailed: "worker_failed", OutcomeProtocol: "protocol",
	OutcomeBanned: "banned", OutcomeDrained: "drained", OutcomeNotResumed: "not_resumed",
	OutcomeUndelivered: "undelivered", OutcomeStripped: "stripped",
}

// Outcomes returns all outcomes.
func Outcomes() []Outcome {
	all := make([]Outcome, 0, len(outcomeNames))
	for o := OutcomeDispatched; o <= OutcomeStripped; o++ {
		all = append(all, o)
	}
	return all
}

// String returns the outcome's machine-readable name, such as "ack_timeout".
func (o Outcome) String() string {
	if o >= OutcomeDispatched && o <= OutcomeStripped {
		return outcomeNames[o]
	}
	return "unknown"
}

// Ended reports whether the worker no longer has the task.
func (o Outcome) Ended() bool { return o >= OutcomeReturned }

// Lost reports whether the attempt failed to produce a usable result. A cancelled attempt is not
// lost.
func (o Outcome) Lost() bool { return o >= OutcomeRejected }

func outcomeOf(r eventv1.StripReason) Outcome {
	switch r {
	case eventv1.StripReason_STRIP_REASON_ACK_TIMEOUT:
		return OutcomeAckTimeout
	case eventv1.StripReason_STRIP_REASON_EXECUTION_TIMEOUT:
		return OutcomeExecutionTimeout
	case eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED:
		return OutcomeSocketDropped
	case eventv1.StripReason_STRIP_REASON_WORKER_FAILED:
		return OutcomeWorkerFailed
	case eventv1.StripReason_STRIP_REASON_RESULT_REJECTED:
		return OutcomeRejected
	case eventv1.StripReason_STRIP_REASON_PROTOCOL:
		return OutcomeProtocol
	case eventv1.StripReason_STRIP_REASON_BANNED:
		return OutcomeBanned
	case eventv1.StripReason_STRIP_REASON_DRAINED:
		return OutcomeDrained
	case eventv1.StripReason_STRIP_REASON_NOT_RESUMED:
		return OutcomeNotResumed
	case eventv1.StripReason_STRIP_REASON_UNDELIVERED, eventv1.StripReason_STRIP_REASON_CONTENT_LOST:
		return OutcomeUndelivered
	case eventv1.StripReason_STRIP_REASON_TAKEN_BACK, eventv1.StripReason_STRIP_REASON_LATE_RESULT,
		eventv1.StripReason_STRIP_REASON_OUTPUT_TOO_LARGE:
		return OutcomeCancelled // The worker did not fail.
	}
	return OutcomeStripped
}
