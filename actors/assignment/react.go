package assignment

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// React returns the effects of the facts. Without facts, it returns the pending effects. These must
// be repeated after loading, because the process may have crashed between an append and its
// effects.
func React(s State, facts []events.Fact) []actors.Effect {
	if len(facts) == 0 {
		return s.pendingEffects()
	}
	if Done(s) {
		return s.recallLapsed(s.effectsOf(facts))
	}
	return s.effectsOf(facts)
}

func (s *State) effectsOf(facts []events.Fact) []actors.Effect {
	switch f := facts[len(facts)-1].(type) {
	case *eventv1.AssignmentDispatched:
		return []actors.Effect{actors.Deliver{Task: s.task()}, s.armDeadline()}
	case *eventv1.TaskAcked, *eventv1.DeadlineExtended, *eventv1.ProgressSaved, *eventv1.AttemptSuspended, *eventv1.AttemptResumed:
		return []actors.Effect{s.armDeadline()}
	case *eventv1.ResultReturned:
		if s.current.GetResumes() > 0 {
			return append(s.lateEffects(), s.notifyJob())
		}
		return s.countRedone([]actors.Effect{actors.Disarm{}, s.release(), s.notifyJob()})
	case *eventv1.AssignmentStripped:
		return s.lostAttemptEffects(f.Reason)
	case *eventv1.AssignmentDeadLettered:
		if f.Reason == eventv1.SlotFailure_SLOT_FAILURE_NO_ELIGIBLE_WORKER { // No worker held the slot.
			return []actors.Effect{s.notifyJob()}
		}
		return s.lostAttemptEffects(stripReason(facts))
	case *eventv1.AssignmentCancelled:
		return s.cancelEffects(f.Reason)
	}
	return nil
}

func (s *State) cancelEffects(reason string) []actors.Effect {
	var effects []actors.Effect
	if s.Recalled {
		effects = append(effects, actors.Disarm{}, s.release(), actors.Recall{
			Worker: s.Worker,
			Token:  s.Token,
			Reason: reason,
		})
	}
	switch {
	case s.Superseded:
		return append(effects, s.notifyJob())
	case s.Recalled:
		// The job has already sent Forget to the dispatcher. If the slot was loaded for this
		// command, it has since sent Hold, which made the dispatcher track the job again. The slot
		// therefore sends Forget too.
		return append(effects, actors.Forget{Job: s.Job})
	}
	return nil
}

// stripReason returns the reason why the attempt that led to a dead letter was lost.
func stripReason(facts []events.Fact) eventv1.StripReason {
	for _, f := range slices.Backward(facts) {
		if stripped, ok := f.(*eventv1.AssignmentStripped); ok {
			return stripped.Reason
		}
	}
	return eventv1.StripReason_STRIP_REASON_UNSPECIFIED
}

// lostAttemptEffects returns the effects of a lost attempt. They concern that attempt's worker,
// which is still in s.Worker.
func (s *State) lostAttemptEffects(reason eventv1.StripReason) []actors.Effect {
	effects := append(make([]actors.Effect, 0, 5), actors.Disarm{}, s.release())
	if needsRecall(reason) {
		effects = append(effects, actors.Recall{Worker: s.Worker, Token: s.Token, Reason: RecallText(reason)})
	}
	if delta := tallyFor(reason); delta != nil {
		effects = append(effects, actors.CountWork{Worker: s.Worker, Delta: delta})
	}
	return append(effects, s.notifyJob())
}

// needsRecall reports whether the worker may still be computing an attempt that was lost for this
// reason, and must therefore be asked to stop. That is unnecessary if its result was rejected, if
// it reported a failure itself, or if the task was never delivered.
func needsRecall(reason eventv1.StripReason) bool {
	switch reason {
	case eventv1.StripReason_STRIP_REASON_RESULT_REJECTED, eventv1.StripReason_STRIP_REASON_WORKER_FAILED,
		eventv1.StripReason_STRIP_REASON_UNDELIVERED, eventv1.StripReason_STRIP_REASON_CONTENT_LOST,
		eventv1.StripReason_STRIP_REASON_OUTPUT_TOO_LARGE:
		return false
	}
	return true
}

// OutputOutgrewWorker reports whether a worker has lost the slot because the output was too large for it. It is meant
// for the host, and is not offered to other programs.
func (s *State) OutputOutgrewWorker() bool { return s.outgrown }

// tallyFor returns the counts that a lost attempt adds to its worker's reliability record, or nil
// if the reason is not one for which the worker is blamed.
func tallyFor(reason eventv1.StripReason) *eventv1.Tally {
	switch reason {
	case eventv1.StripReason_STRIP_REASON_ACK_TIMEOUT, eventv1.StripReason_STRIP_REASON_EXECUTION_TIMEOUT:
		return &eventv1.Tally{TimedOut: 1}
	case eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED, eventv1.StripReason_STRIP_REASON_PROTOCOL:
		return &eventv1.Tally{Dropped: 1}
	case eventv1.StripReason_STRIP_REASON_WORKER_FAILED:
		return &eventv1.Tally{Failed: 1}
	case eventv1.StripReason_STRIP_REASON_RESULT_REJECTED:
		return &eventv1.Tally{Rejected: 1}
	}
	return nil
}

// pendingEffects returns the effects that a slot repeats after loading and when its job asks for
// them. The receivers tolerate duplicates; for example, releasing a slot that the worker no longer
// holds does nothing.
func (s *State) pendingEffects() []actors.Effect {
	switch {
	case s.InFlight():
		return []actors.Effect{
			actors.Hold{Job: s.Job, Holder: s.holder()}, actors.Deliver{Task: s.task(), Restored: true}, s.armDeadline(),
		}
	case s.Phase == Cancelled && !s.Superseded && s.Recalled:
		return []actors.Effect{s.release()}
	case s.Phase == Cancelled && !s.Superseded:
		return nil
	case s.Attempt == 0:
		return []actors.Effect{s.notifyJob()}
	}
	return []actors.Effect{s.release(), s.notifyJob()}
}

// armDeadline returns the effect that sets the attempt's timer: to the acknowledgement deadline at
// first, to the execution deadline once the task is acknowledged, and to the end of the wait while it is suspended.
func (s *State) armDeadline() actors.Arm {
	if s.Phase != Running {
		return actors.Arm{AtUs: s.AckDeadlineUs, Command: &eventv1.Command{
			Kind: &eventv1.Command_ExpireAck{ExpireAck: &eventv1.ExpireAck{Attempt: s.Attempt}},
		}}
	}
	expire := &eventv1.Command{
		Kind: &eventv1.Command_ExpireExecution{ExpireExecution: &eventv1.ExpireExecution{Attempt: s.Attempt}},
	}
	if x := s.absences.current; x != nil {
		return actors.Arm{AtUs: x.UntilUs, LongestMs: uint32((x.UntilUs-x.SinceUs)/1000 + 1), Command: expire}
	}
	return actors.Arm{AtUs: s.ExecutionDeadlineUs, LongestMs: s.ExecutionTimeoutMs + uint32(s.ExtendedUs/1000), Command: expire}
}

func (s *State) release() actors.Effect {
	return actors.Release{Job: s.Job, Holder: s.holder(), Returned: s.Phase == Returned}
}

func (s *State) task() actors.Task {
	return actors.Task{
		Job: s.Job, Slot: s.Slot, Attempt: s.Attempt, Token: s.Token, Worker: s.Worker, Group: s.Group,
		AckDeadlineUs: s.AckDeadlineUs, ExecutionTimeoutMs: s.ExecutionTimeoutMs, Acked: s.Phase == Running,
	}
}

// notifyJob returns the command that reports the slot's state to the job: it has a result, it was
// dead-lettered or superseded, or it needs another worker.
func (s *State) notifyJob() actors.Effect {
	cmd := new(eventv1.Command)
	switch s.Phase {
	case Returned:
		r := s.Result
		cmd.Kind = &eventv1.Command_RecordReplica{RecordReplica: &eventv1.RecordReplica{
			Slot: s.Slot, Attempt: s.Attempt, Worker: s.Worker, Group: s.Group,
			Status: r.Status, Output: r.Output, Fuel: r.Fuel, RunMs: r.RunMs, Misfit: r.Misfit, Diagnosis: r.Diagnosis,
		}}
	case DeadLettered:
		cmd.Kind = &eventv1.Command_RecordFailure{RecordFailure: &eventv1.RecordFailure{
			Slot: s.Slot, Reason: s.Failure,
		}}
	case Cancelled:
		cmd.Kind = &eventv1.Command_RecordFailure{RecordFailure: &eventv1.RecordFailure{
			Slot: s.Slot, Reason: eventv1.SlotFailure_SLOT_FAILURE_SUPERSEDED,
		}}
	default:
		cmd.Kind = &eventv1.Command_ReseekSlot{ReseekSlot: &eventv1.ReseekSlot{Slot: s.Slot, Excluded: s.Excluded}}
	}
	return actors.Tell{To: actors.JobAddress(s.Job), Command: cmd}
}
