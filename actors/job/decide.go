package job

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Decide returns the facts, effects and reply for a command under the current rules.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	if c := cmd.GetDiscardJob(); c != nil && c.ReplacedBy == "" && s.Phase == Discarded && s.Deleted != nil {
		return actors.Decision{}, nil // The caller need not know whether the deletion has discarded the job.
	}
	if err := actors.CheckSubmitted(cmd.GetDeleteContent(), s.SubmittedUs); err != nil {
		return actors.Decision{}, err
	}
	d, err := decideV7(s, cmd)
	if c := cmd.GetDeleteContent(); c != nil && err == nil && s.Phase == DeadLettered {
		d.Facts = append([]events.Fact{discardForDeletion(c, cmd.AtUs)}, d.Facts...)
	}
	return d, err
}

// decideV7 decides under rules version 7, in which a deleted dead letter stays one until it is discarded.
func decideV7(s State, cmd *eventv1.Command) (actors.Decision, error) {
	if facts, ok, err := s.decideChain(cmd); ok {
		return actors.Decision{Facts: facts}, err
	}
	d, err := decideV6(s, cmd)
	failed := s.Phase == DeadLettered || s.Phase == Discarded && s.Spec.Segment != nil
	if c := cmd.GetReviewJob(); err == nil && c.GetSample() != "" && failed {
		return s.reviewFailure(c)
	}
	for _, fact := range d.Facts {
		if f, ok := fact.(*eventv1.TaskVerified); ok {
			f.Segmented = s.chain != nil
		}
	}
	return d, err
}

// decideV6 decides under rules version 6, in which a dead letter ignores the checks of a sample.
func decideV6(s State, cmd *eventv1.Command) (actors.Decision, error) {
	d, err := decideV5(s, cmd)
	for _, fact := range d.Facts {
		if f, ok := fact.(*eventv1.RefereeDecided); ok {
			f.Caught = s.round().workers(s.round().refutedBy(f))
		}
	}
	return d, err
}

// decideV5 decides under rules version 5, in which the referee's findings name no workers.
func decideV5(s State, cmd *eventv1.Command) (actors.Decision, error) {
	if c := cmd.GetConfirmCorrection(); c != nil {
		return s.confirmCorrection(c)
	}
	if cmd.GetDeleteContent() != nil && s.owesCorrection() {
		return actors.Decision{}, actors.ErrOpen
	}
	d, err := decideV1(s, cmd)
	if cmd.GetRecordReferee() != nil || cmd.GetReviewJob() != nil {
		s.requireDelivery(d.Facts)
	}
	return d, err
}

// decideV1 decides under rules versions 1 to 4, which do not record the delivery of corrections.
func decideV1(s State, cmd *eventv1.Command) (actors.Decision, error) {
	if s.Deleted != nil && needsContent(cmd) {
		return actors.Decision{}, actors.Deleted(s.Deleted)
	}
	if submit, ok := cmd.Kind.(*eventv1.Command_SubmitJob); ok {
		return s.submit(submit.SubmitJob, cmd.AtUs)
	}
	if s.Phase == Absent {
		return actors.Decision{}, ErrNotFound
	}
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_RecordReplica:
		return s.recordReplica(k.RecordReplica, cmd.AtUs)
	case *eventv1.Command_RecordFailure:
		return s.recordFailure(k.RecordFailure, cmd.AtUs)
	case *eventv1.Command_RecordReferee:
		return s.recordReferee(k.RecordReferee, cmd.AtUs)
	case *eventv1.Command_CancelJob:
		return s.cancel(k.CancelJob, cmd.AtUs)
	case *eventv1.Command_RequeueJob:
		return s.requeue(k.RequeueJob, cmd.AtUs)
	case *eventv1.Command_DiscardJob:
		return s.discard(k.DiscardJob, cmd.AtUs)
	case *eventv1.Command_ReseekSlot:
		return s.reseek(k.ReseekSlot)
	case *eventv1.Command_OpenSpare:
		return s.openSpare(k.OpenSpare)
	case *eventv1.Command_ReopenJob:
		return s.reopenDecision(), nil
	case *eventv1.Command_ReviewJob:
		return s.review(k.ReviewJob, cmd.AtUs)
	case *eventv1.Command_ReuseVerdict:
		return s.reuse(k.ReuseVerdict)
	case *eventv1.Command_DeleteContent:
		return s.deleteContent(k.DeleteContent)
	default:
		return actors.Decision{}, fmt.Errorf("job: %w: %T", actors.ErrUnknownCommand, cmd.Kind)
	}
}

func (s State) submit(c *eventv1.SubmitJob, atUs int64) (actors.Decision, error) {
	if s.Phase != Absent {
		return s.resubmit(c)
	}
	if err := Check(c.Spec, c.Policy); err != nil {
		return actors.Decision{}, err
	}
	spec := recordedSpec(c.Spec, c.Policy)
	if c.Spec.Replaces == s.ID {
		return actors.Decision{}, malformed("replaces: a job cannot replace itself")
	}
	if c.FirstSlot > policy.MaxReplicas {
		return actors.Decision{}, malformed("first_slot %d: want at most %d", c.FirstSlot, policy.MaxReplicas)
	}
	facts := []events.Fact{&eventv1.JobSubmitted{
		Spec: spec, Policy: c.Policy, Slots: firstSlots(spec, c.Policy), FirstSlot: c.FirstSlot, AtUs: atUs,
	}}
	if spec.Pool != "" {
		facts = append(facts, &eventv1.JobRestricted{Pool: spec.Pool})
	}
	return actors.Decision{Facts: facts, Reply: SubmitReply{ID: s.ID}}, nil
}

// firstSlots is like firstWave, but returns 0 for a job that runs in segments.
func firstSlots(spec *eventv1.JobSpec, p *eventv1.JobPolicy) uint32 {
	if segment.Chained(spec) {
		return 0
	}
	return firstWave(p)
}

// firstWave returns the number of slots in the first wave of a round.
func firstWave(p *eventv1.JobPolicy) uint32 {
	if p.InTurn {
		return 1
	}
	return p.Redundancy
}

// resubmit handles a repeated submission. It does not compare policies, because the deployment's
// policy may have changed since and the job keeps its original one.
func (s State) resubmit(c *eventv1.SubmitJob) (actors.Decision, error) {
	// A pipeline submits its open recomputations again when it is loaded, and may have barred further workers by
	// then. The specs then differ, but need no comparison, because the ID of a recomputation determines its work.
	recomputes := s.Spec.Recomputation > 0 && s.Spec.Replaces == "" && c.Spec.GetRecomputation() == s.Spec.Recomputation
	if !recomputes && !proto.Equal(recordedSpec(c.Spec, s.Policy), s.Spec) {
		return actors.Decision{}, ErrRequestConflict
	}
	d := actors.Decision{Reply: SubmitReply{ID: s.ID, Existing: true}}
	if s.Phase > Open {
		d.Effects = s.settleChunk(nil)
	}
	return d, nil
}

func (s State) recordReplica(c *eventv1.RecordReplica, atUs int64) (actors.Decision, error) {
	repeated, err := s.checkClosable(c.Slot, SlotReturned)
	if repeated || err != nil {
		return actors.Decision{}, err
	}
	if err := checkReplica(c); err != nil {
		return actors.Decision{}, err
	}
	if s.round().outranked(c.Slot) {
		return s.closeSlot(&eventv1.ReplicaFailed{
			Slot:   c.Slot,
			Reason: eventv1.SlotFailure_SLOT_FAILURE_SUPERSEDED,
		}, c, atUs)
	}
	if effects := s.round().supersedeEarlier(c.Slot); len(effects) > 0 {
		return actors.Decision{Effects: effects}, nil
	}
	fact := &eventv1.ReplicaReturned{
		Slot: c.Slot, Attempt: c.Attempt, Worker: c.Worker, Group: c.Group, Status: c.Status, Output: c.Output,
		Fuel: c.Fuel, RunMs: c.RunMs, Misfit: c.Misfit, Diagnosis: c.Diagnosis,
	}
	return s.closeSlot(fact, c, atUs)
}

func (s State) recordFailure(c *eventv1.RecordFailure, atUs int64) (actors.Decision, error) {
	repeated, err := s.checkClosable(c.Slot, SlotFailed)
	if repeated || err != nil {
		return actors.Decision{}, err
	}
	if c.Reason == 0 || eventv1.SlotFailure_name[int32(c.Reason)] == "" {
		return actors.Decision{}, fmt.Errorf("%w: slot failure %d is unknown", ErrInvalid, c.Reason)
	}
	return s.closeSlot(&eventv1.ReplicaFailed{Slot: c.Slot, Reason: c.Reason}, c, atUs)
}

// checkClosable returns an error if the slot is not open. If the slot was already closed in the
// same way, the command is a duplicate and repeated is true.
func (s *State) checkClosable(n uint32, as SlotPhase) (repeated bool, err error) {
	if s.Phase != Open {
		return false, ErrDecided
	}
	slot := s.round().slot(n)
	switch {
	case slot == nil:
		return false, ErrNoSlot
	case slot.Phase == as:
		return true, nil
	case slot.Phase != SlotOpen:
		return false, ErrSlotClosed
	}
	return false, nil
}

// checkInputs are the fields of a command with which the host selects the verdict for a check.
type checkInputs interface {
	GetDraw() *eventv1.Draw
	GetFuelThreshold() uint64
}

// closeSlot returns the fact that closes a slot and, if it was the wave's last open slot, the facts
// that conclude the wave.
func (s State) closeSlot(fact events.Fact, c checkInputs, atUs int64) (actors.Decision, error) {
	if s.Pending > 1 {
		return actors.Decision{Facts: []events.Fact{fact}}, nil
	}
	after, err := Evolve(s, fact)
	if err != nil {
		return actors.Decision{}, err
	}
	facts := append(make([]events.Fact, 0, 3), fact)
	b := after.ballot(atUs)
	b.fuelThreshold = c.GetFuelThreshold()
	return actors.Decision{Facts: b.conclude(facts, c.GetDraw())}, nil
}

func (s State) cancel(c *eventv1.CancelJob, atUs int64) (actors.Decision, error) {
	switch s.Phase {
	case Open:
	case DeadLettered:
		return actors.Decision{}, ErrDeadLettered
	default:
		return actors.Decision{}, ErrDecided
	}
	if err := checkReason(c.By, c.Reason); err != nil {
		return actors.Decision{}, err
	}
	return actors.Decision{Facts: []events.Fact{&eventv1.JobCancelled{By: c.By, Reason: c.Reason, AtUs: atUs}}}, nil
}

func (s State) requeue(c *eventv1.RequeueJob, atUs int64) (actors.Decision, error) {
	if err := s.checkDeadLetter(c.Round); err != nil {
		return actors.Decision{}, err
	}
	if of := s.Spec.Segment; of != nil {
		return actors.Decision{}, malformed("a segment cannot be requeued: requeue job %s if that fails", of.Job)
	}
	if s.Round >= MaxRounds {
		return actors.Decision{}, ErrTooManyRounds
	}
	if err := checkReason(c.By, c.Reason); err != nil {
		return actors.Decision{}, err
	}
	var facts []events.Fact
	if s.chain != nil {
		facts = append(facts, s.chain.Drop(s.requeuedSegments()))
	}
	return actors.Decision{Facts: append(facts, &eventv1.JobRequeued{
		Round:     s.Round + 1,
		FirstSlot: s.round().nextSlot(),
		Slots:     firstSlots(s.Spec, s.Policy),
		By:        c.By,
		Reason:    c.Reason,
		AtUs:      atUs,
	})}, nil
}

// discard permanently discards the dead letter. Discarding it again with the same replacement is a
// no-op.
func (s State) discard(c *eventv1.DiscardJob, atUs int64) (actors.Decision, error) {
	if s.Phase == Discarded && c.ReplacedBy != "" && c.ReplacedBy == s.ReplacedBy {
		return actors.Decision{}, nil
	}
	if err := s.checkDeadLetter(c.Round); err != nil {
		return actors.Decision{}, err
	}
	if err := checkReason(c.By, c.Reason); err != nil {
		return actors.Decision{}, err
	}
	if c.ReplacedBy != "" && (events.CheckEntityID(c.ReplacedBy) != nil || c.ReplacedBy == s.ID) {
		return actors.Decision{}, malformed("replaced_by: must be the id of another job")
	}
	return actors.Decision{Facts: []events.Fact{&eventv1.JobDiscarded{
		By: c.By, Reason: c.Reason, AtUs: atUs, ReplacedBy: c.ReplacedBy,
	}}}, nil
}

// checkDeadLetter returns an error unless the job is a dead letter in the given round. Round 0
// matches any round.
func (s *State) checkDeadLetter(round uint32) error {
	switch {
	case s.Phase != DeadLettered:
		return ErrNotDeadLettered
	case round != 0 && round != s.Round:
		return ErrAnotherRound
	}
	return nil
}

// reopenDecision handles ReopenJob. Loading the job has already repeated its effects, so only three
// cases remain. A chain looks at its current segment. A check that the referee had no CPU budget for is requested again. Otherwise a
// decided job reports its outcome to its pipeline again, because the pipeline may have missed it.
func (s *State) reopenDecision() actors.Decision {
	switch {
	case s.advances():
		return actors.Decision{Effects: []actors.Effect{actors.AdvanceChain{Chain: *s.chain}}}
	case s.Refereeing && s.purpose() != forDispute:
		return actors.Decision{Effects: []actors.Effect{s.askReferee()}}
	case s.Phase > Open:
		return actors.Decision{Effects: s.settleChunk(nil)}
	}
	return actors.Decision{}
}

func (s State) reseek(c *eventv1.ReseekSlot) (actors.Decision, error) {
	if s.Phase != Open {
		return actors.Decision{}, ErrDecided
	}
	slot := s.round().slot(c.Slot)
	switch {
	case slot == nil:
		return actors.Decision{}, ErrNoSlot
	case slot.Phase != SlotOpen:
		return actors.Decision{}, ErrSlotClosed
	}
	if err := checkExcluded(c.Excluded); err != nil {
		return actors.Decision{}, err
	}
	return actors.Decision{Effects: []actors.Effect{s.seek([]uint32{c.Slot}, c.Excluded)}}, nil
}
