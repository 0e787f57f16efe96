package job

import (
	"fmt"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxRoundSlots is an upper bound on the slots of one round, which Decide never reaches: every wave
// but the last yields a result, there are at most [policy.MaxReplicas] results, and a wave opens at
// most as many slots as results are missing. Spares add fewer than maxSlotsForSpare.
const maxRoundSlots = policy.MaxReplicas * (policy.MaxReplicas + 1)

// Evolve applies a fact to the state. The log may be untrusted, so Evolve rejects facts of other
// entity types and facts that Decide cannot have produced.
func Evolve(s State, fact events.Fact) (State, error) {
	if f, ok := fact.(*eventv1.JobSubmitted); ok {
		return s.submitted(f)
	}
	if s.Phase == Absent {
		if !isJobFact(fact) {
			return s, fmt.Errorf("job %s: %w: %s", s.ID, actors.ErrUnknownFact, events.TypeOf(fact))
		}
		return s, fmt.Errorf("job %s: %s: %w", s.ID, events.TypeOf(fact), ErrNotFound)
	}
	switch f := fact.(type) {
	case *eventv1.ReplicaReturned:
		return s.withSlotClosed(f.Slot, Slot{Phase: SlotReturned, Result: quorum.Result{
			Slot: f.Slot, Attempt: f.Attempt, Worker: f.Worker, Group: f.Group, Status: f.Status, Fuel: f.Fuel,
			Output: f.Output, Checksum: quorum.Checksum(f.Status, f.Fuel, f.Output), RunMs: f.RunMs, Misfit: f.Misfit,
			Diagnosis: f.Diagnosis,
		}})
	case *eventv1.ReplicaFailed:
		return s.withSlotClosed(f.Slot, Slot{Phase: SlotFailed, Failure: f.Reason})
	case *eventv1.ConsensusMismatch, *eventv1.JobRestricted:
		// These facts only repeat what is already in the state.
	case *eventv1.WaveOpened:
		return s.openWave(f)
	case *eventv1.SpareOpened:
		return s.withSpare(f)
	case *eventv1.RefereeRequested:
		s.applyRequest(f)
	case *eventv1.RefereeDecided:
		s.applyFinding(f)
	case *eventv1.TaskVerified:
		s.Phase = Verified
		s.DecidedUs = f.AtUs
		s.Verdict = f
		s.misled = len(s.Reuses)
		if f.AwaitsDelivery {
			s.addCorrection()
		}
	case *eventv1.SegmentsRecorded, *eventv1.SegmentsDropped, *eventv1.SegmentsConfirmed:
		if s.chain == nil {
			return s, fmt.Errorf("job %s: %s without segment_fuel: %w", s.ID, events.TypeOf(f), ErrInvalid)
		}
		if f, ok := f.(*eventv1.SegmentsRecorded); ok && checkSegments(f.Segments) != nil {
			return s, fmt.Errorf("job %s: %w", s.ID, checkSegments(f.Segments))
		}
		s.chain = new(s.chain.Apply(f))
	case *eventv1.CorrectionDelivered:
		s.undelivered = nil
	case *eventv1.VerdictReused:
		if s.Phase != Verified || len(s.Reuses) >= MaxReuses {
			return s, fmt.Errorf("job %s: a verdict is reused that it lacks, or too often: %w", s.ID, ErrInvalid)
		}
		s.Reuses = append(slices.Clip(s.Reuses), f)
	case *eventv1.JobDeadLettered:
		s.Phase = DeadLettered
		s.DecidedUs = f.AtUs
		s.DeadLetter = f
		s.Verdict = nil
		s.misled = len(s.Reuses)
		if f.AwaitsDelivery {
			s.addCorrection()
		}
	case *eventv1.JobRequeued:
		s.Phase = Open
		s.DecidedUs = 0
		s.DeadLetter = nil
		s.Reuses = nil
		s.misled = 0
		return s.openRound(f.Round, f.FirstSlot, f.Slots)
	case *eventv1.JobDiscarded:
		s.Phase = Discarded
		s.DecidedUs = f.AtUs
		s.By = f.By
		s.Reason = f.Reason
		s.ReplacedBy = f.ReplacedBy
	case *eventv1.JobCancelled:
		s.Phase = Cancelled
		s.DecidedUs = f.AtUs
		s.By = f.By
		s.Reason = f.Reason
		s.Refereeing = false
	case *eventv1.ContentDeleted:
		s.Deleted = f
		s.Refereeing = false
		s.undelivered = nil
	default:
		return s, fmt.Errorf("job %s: %w: %s", s.ID, actors.ErrUnknownFact, events.TypeOf(fact))
	}
	return s, nil
}

// isJobFact reports whether the fact is one that can follow JobSubmitted in a job's stream.
func isJobFact(fact events.Fact) bool {
	switch fact.(type) {
	case *eventv1.ReplicaReturned, *eventv1.ReplicaFailed, *eventv1.ConsensusMismatch, *eventv1.WaveOpened,
		*eventv1.RefereeRequested, *eventv1.RefereeDecided, *eventv1.TaskVerified, *eventv1.JobDeadLettered,
		*eventv1.JobRequeued, *eventv1.JobDiscarded, *eventv1.JobCancelled, *eventv1.SpareOpened, *eventv1.VerdictReused,
		*eventv1.ContentDeleted, *eventv1.JobRestricted, *eventv1.CorrectionDelivered, *eventv1.SegmentsRecorded,
		*eventv1.SegmentsDropped, *eventv1.SegmentsConfirmed:
		return true
	}
	return false
}

func (s State) submitted(f *eventv1.JobSubmitted) (State, error) {
	if s.Phase != Absent || f.Spec == nil || f.Policy == nil {
		return s, fmt.Errorf("job %s: submitted twice, or without spec and policy: %w", s.ID, ErrInvalid)
	}
	s.Phase = Open
	s.Spec = f.Spec
	s.Policy = f.Policy
	s.SubmittedUs = f.AtUs
	if segment.Chained(f.Spec) {
		s.chain = &segment.Chain{Job: s.ID, Spec: f.Spec, Policy: f.Policy}
	}
	return s.openRound(1, f.FirstSlot, f.Slots)
}

func (s State) openRound(round, first, slots uint32) (State, error) {
	if slots > maxRoundSlots || first < s.First || first > math.MaxUint32-2*maxRoundSlots {
		return s, fmt.Errorf("job %s: round of %d slots from %d: %w", s.ID, slots, first, ErrInvalid)
	}
	s.Round = round
	s.Wave = 1
	s.First = first
	s.WaveFirst = first
	s.Pending = slots
	s.Slots = make([]Slot, slots)
	s.Spares = nil
	s.Refuted = nil
	s.setReferee(refereeState{})
	return s, nil
}

func (s State) openWave(f *eventv1.WaveOpened) (State, error) {
	if f.FirstSlot != s.round().nextSlot() || f.Slots > maxRoundSlots || len(s.Slots)+int(f.Slots) > maxRoundSlots {
		return s, fmt.Errorf("job %s: wave of %d slots from %d: %w", s.ID, f.Slots, f.FirstSlot, ErrInvalid)
	}
	s.Wave = f.Wave
	s.WaveFirst = f.FirstSlot
	s.Pending = f.Slots
	slots := make([]Slot, len(s.Slots)+int(f.Slots))
	copy(slots, s.Slots)
	s.Slots = slots
	return s, nil
}

// withSlotClosed returns the state with the slot's outcome set. It copies the slots, because an
// older State may still be in use.
func (s State) withSlotClosed(n uint32, outcome Slot) (State, error) {
	if at := s.round().slot(n); at == nil || at.Phase != SlotOpen {
		return s, fmt.Errorf("job %s: slot %d: %w", s.ID, n, ErrNoSlot)
	}
	slots := make([]Slot, len(s.Slots))
	copy(slots, s.Slots)
	slots[n-s.First] = outcome
	s.Slots = slots
	if s.Pending > 0 {
		s.Pending--
	}
	return s, nil
}
