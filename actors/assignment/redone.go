package assignment

import (
	"bytes"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A suspect is a worker that lost an attempt, possibly through its own fault. That is established
// only when the next worker and then the referee complete the task without difficulty. A bad module
// makes them fail too, and then no worker is blamed.
type suspect struct {
	worker   []byte // nil if there is no suspect
	atUs     int64  // the attempt's acknowledgement deadline, which is soon after its assignment
	timedOut bool
}

// excusedFailures are words in the failures that a module can cause on some machines and not on
// others, and in those of downloads, as the native and the browser worker report them.
var excusedFailures = []string{
	"memory", "stack", "recursion", "compile", "too large", "killed", "crashed", "fetch", "download",
}

// suspectOf returns the suspect after a lost attempt that counts. Lost connections are not held
// against a worker, because either side may be the cause.
func (s *State) suspectOf(f *eventv1.AssignmentStripped) suspect {
	detail := strings.ToLower(f.Detail)
	excused := slices.ContainsFunc(excusedFailures, func(word string) bool { return strings.Contains(detail, word) })
	// If an earlier attempt has failed too, the task is the more likely cause.
	if s.Counted > 0 || excused {
		return suspect{}
	}
	switch f.Reason {
	case eventv1.StripReason_STRIP_REASON_ACK_TIMEOUT, eventv1.StripReason_STRIP_REASON_EXECUTION_TIMEOUT:
		return suspect{worker: s.Worker, atUs: s.AckDeadlineUs, timedOut: true}
	case eventv1.StripReason_STRIP_REASON_WORKER_FAILED, eventv1.StripReason_STRIP_REASON_RESULT_REJECTED:
		return suspect{worker: s.Worker, atUs: s.AckDeadlineUs, timedOut: false}
	}
	return suspect{}
}

// easyShare is the divisor of its time limit within which a task counts as completed without
// difficulty. A second attempt has twice the time, so this is a quarter of the usual limit.
const easyShare = 8

// countRedone appends the effect that blames the suspect, if the slot's result suggests that the
// task was not the cause. The host asks the referee before it counts the failure.
func (s *State) countRedone(effects []actors.Effect) []actors.Effect {
	easyMs := s.ExecutionTimeoutMs / easyShare
	suspectsAnother := s.suspect.worker != nil && !bytes.Equal(s.suspect.worker, s.Worker)
	easy := s.Result.GetStatus() == eventv1.ResultStatus_RESULT_STATUS_OK && s.Result.GetRunMs() <= easyMs && !s.absences.any
	if !suspectsAnother || !easy {
		return effects
	}
	return append(effects, actors.CountWork{
		Worker: s.suspect.worker, Delta: &eventv1.Tally{Redone: 1}, FailedAtUs: s.suspect.atUs,
		Redo: &actors.Redo{Result: s.Result, EasyMs: easyMs, TimedOut: s.suspect.timedOut},
	})
}
