package audit

import (
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	auditv1 "github.com/shardy-network/orchestrator/proto/shardy/audit/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// addSlotFact applies a fact from one of the job's slots.
func (b *storyBuilder) addSlotFact(s *storySlot, r *events.Record, fact events.Fact, atUs int64) {
	if f, ok := fact.(*eventv1.AssignmentDispatched); ok {
		b.startAttempt(s, r, f, atUs)
		return
	}
	switch f := fact.(type) {
	case *eventv1.AssignmentDeadLettered:
		s.slot.Phase, s.slot.Failure = auditv1.SlotPhase_SLOT_PHASE_DEAD_LETTERED, f.Reason
		return
	case *eventv1.AssignmentCancelled:
		s.slot.Phase = auditv1.SlotPhase_SLOT_PHASE_CANCELLED
	}
	if len(s.slot.Attempts) == 0 {
		return
	}
	a := s.slot.Attempts[len(s.slot.Attempts)-1]
	switch f := fact.(type) {
	case *eventv1.TaskAcked:
		a.AckedUs, s.slot.Phase = atUs, auditv1.SlotPhase_SLOT_PHASE_RUNNING
	case *eventv1.AckTimedOut, *eventv1.ExecutionTimedOut:
		// The AssignmentStripped fact that follows carries the same reason.
	case *eventv1.ResultRejected:
		a.Reject, a.Detail = f.Reason, f.Detail
		a.Result = b.result(s, f.Attempt, f.Status, f.Fuel, f.Output, f.Attestation)
	case *eventv1.AssignmentStripped:
		b.revokeAttempt(s, a, f, atUs)
	case *eventv1.ResultReturned:
		s.slot.Phase = auditv1.SlotPhase_SLOT_PHASE_RETURNED
		a.End, a.EndedUs = auditv1.AttemptEnd_ATTEMPT_END_RETURNED, atUs
		a.Result = b.result(s, f.Attempt, f.Status, f.Fuel, f.Output, f.Attestation)
		a.Result.RunMs, a.Result.Misfit = f.RunMs, f.Misfit
	case *eventv1.AssignmentCancelled:
		if a.EndedUs == 0 {
			a.End, a.EndedUs, a.Detail = auditv1.AttemptEnd_ATTEMPT_END_CANCELLED, atUs, f.Reason
		}
	}
}

func (b *storyBuilder) startAttempt(s *storySlot, r *events.Record, f *eventv1.AssignmentDispatched, atUs int64) {
	s.last = lastAttempt{attempt: f}
	s.slot.Phase = auditv1.SlotPhase_SLOT_PHASE_DISPATCHED
	s.slot.Attempts = append(s.slot.Attempts, &auditv1.Attempt{
		Attempt: f.Attempt, Worker: f.Worker, Group: f.Group, DispatchedUs: atUs,
		Placement: &auditv1.Placement{
			Head: f.Head, Seed: f.Seed, Candidates: uint32(len(f.Candidates)),
			Fault: placementFault(b.story.Job, s.slot.Slot, f, nil),
		},
	})
}

func (b *storyBuilder) revokeAttempt(s *storySlot, a *auditv1.Attempt, f *eventv1.AssignmentStripped, atUs int64) {
	s.slot.Phase = auditv1.SlotPhase_SLOT_PHASE_WAITING
	a.End, a.EndedUs, a.Strip, a.Counts = auditv1.AttemptEnd_ATTEMPT_END_STRIPPED, atUs, f.Reason, f.Counts
	if f.Reason == eventv1.StripReason_STRIP_REASON_RESULT_REJECTED {
		a.End = auditv1.AttemptEnd_ATTEMPT_END_REJECTED
	}
	if f.Detail != "" {
		a.Detail = f.Detail
	}
}

// result describes a worker's result and verifies its signature.
func (b *storyBuilder) result(s *storySlot, attempt uint32, status eventv1.ResultStatus, fuel uint64, out *eventv1.BlobRef, signature []byte) *auditv1.Result {
	sum := quorum.Checksum(status, fuel, out)
	r := &auditv1.Result{Status: status, Fuel: fuel, Checksum: sum[:], Output: out, Signature: auditv1.SignatureState_SIGNATURE_STATE_WRONG}
	if len(signature) == 0 {
		r.Signature = auditv1.SignatureState_SIGNATURE_STATE_ABSENT
		return r
	}
	said, wrong := statement(&b.evidence, &s.last, b.story.Job, s.slot.Slot, attempt, status, fuel, out)
	if wrong == "" && said.Verify(s.last.attempt.GetWorker(), signature) {
		r.Signature = auditv1.SignatureState_SIGNATURE_STATE_VERIFIED
	}
	return r
}

// Withhold removes from s the fields that would give a reader access to results: the hashes of
// outputs and, while the job may still be computed, any checksum that is not already public.
func Withhold(s *auditv1.Story) {
	s.Withheld = true
	for _, f := range s.GetEvidence().GetFaults() {
		f.Detail = "withheld" // the detail may reveal a result
	}
	undecided := s.Phase == auditv1.JobPhase_JOB_PHASE_OPEN || s.Phase == auditv1.JobPhase_JOB_PHASE_DEAD_LETTERED
	for _, round := range s.Rounds {
		if round.Referee != nil {
			round.Referee.Output = nil
			if undecided {
				round.Referee.Checksum = nil
			}
		}
		for v := round.Verdict; v != nil; v = v.Corrects {
			v.Output = nil
			if undecided {
				v.Checksum, v.KnownChecksum = nil, nil
			}
		}
		for _, wave := range round.Waves {
			withholdWave(wave, undecided)
		}
	}
}

func withholdWave(wave *auditv1.Wave, undecided bool) {
	for _, slot := range wave.Slots {
		for _, a := range slot.Attempts {
			if a.Result == nil {
				continue
			}
			a.Result.Output = nil
			if undecided {
				a.Result.Checksum = nil
			}
		}
	}
	if votes := wave.GetTally().GetVotes(); undecided && len(votes) == 1 {
		// Checksums of competing votes stay, because the ConsensusMismatch fact already makes them
		// public.
		votes[0].Checksum = nil
	}
}
