package assignment

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Decide handles a command under rules version 1.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	if s.Job == "" {
		return actors.Decision{}, malformed("the entity's ID is not a slot ID")
	}
	if cmd.AtUs < 0 || cmd.AtUs > math.MaxInt64/2 {
		return actors.Decision{}, malformed("at_us %d is out of range", cmd.AtUs)
	}
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_DispatchSlot:
		return s.dispatch(k.DispatchSlot, cmd.AtUs)
	case *eventv1.Command_AckTask:
		return s.ack(k.AckTask, cmd.AtUs)
	case *eventv1.Command_ExtendDeadline:
		return s.extendDeadline(k.ExtendDeadline, cmd.AtUs)
	case *eventv1.Command_RecordSave:
		return s.recordSave(k.RecordSave, cmd.AtUs)
	case *eventv1.Command_AnnounceResult:
		return s.announceResult(k.AnnounceResult)
	case *eventv1.Command_ReturnResult:
		return s.returnResult(k.ReturnResult, cmd.AtUs)
	case *eventv1.Command_ExpireAck:
		return s.expireAck(k.ExpireAck, cmd.AtUs)
	case *eventv1.Command_ExpireExecution:
		return s.expireExecution(k.ExpireExecution, cmd.AtUs)
	case *eventv1.Command_StripSlot:
		return s.strip(k.StripSlot, cmd.AtUs)
	case *eventv1.Command_TakeBackSlot:
		return s.takeBack(k.TakeBackSlot.GetLateness(), cmd.AtUs)
	case *eventv1.Command_CancelSlot:
		return s.cancel(k.CancelSlot)
	case *eventv1.Command_AbandonSlot:
		return s.abandon(k.AbandonSlot)
	case *eventv1.Command_OpenSlot:
		return actors.Decision{Effects: s.pendingEffects()}, nil
	default:
		return actors.Decision{}, fmt.Errorf("assignment: %w: %T", actors.ErrUnknownCommand, cmd.Kind)
	}
}

func (s State) dispatch(c *eventv1.DispatchSlot, atUs int64) (actors.Decision, error) {
	if Done(s) {
		return actors.Decision{}, ErrClosed
	}
	if s.Phase != Waiting {
		return actors.Decision{}, ErrNotWaiting
	}
	if err := checkDispatch(c); err != nil {
		return actors.Decision{}, err
	}
	attempt := s.Attempt + 1
	return decideFact(&eventv1.AssignmentDispatched{
		Attempt: attempt, Worker: c.Worker, Group: c.Group, Token: Token(c.Seed, attempt),
		AckDeadlineUs: atUs + int64(c.AckTimeoutMs)*1000, ExecutionTimeoutMs: c.ExecutionTimeoutMs,
		MaxAttempts: c.MaxAttempts, Candidates: c.Candidates, Seed: c.Seed, Head: c.Head, Opening: c.Opening,
	}), nil
}

func checkDispatch(c *eventv1.DispatchSlot) error {
	switch {
	case len(c.Worker) != ed25519.PublicKeySize:
		return malformed("worker: want %d bytes, got %d", ed25519.PublicKeySize, len(c.Worker))
	case len(c.Group) > MaxGroup || !utf8.ValidString(c.Group):
		return malformed("group: want at most %d bytes of UTF-8", MaxGroup)
	case c.AckTimeoutMs == 0 || c.AckTimeoutMs > policy.MaxTimeoutMs:
		return malformed("ack_timeout_ms %d: want 1 to %d", c.AckTimeoutMs, policy.MaxTimeoutMs)
	case c.ExecutionTimeoutMs == 0 || c.ExecutionTimeoutMs > policy.MaxTimeoutMs:
		return malformed("execution_timeout_ms %d: want 1 to %d", c.ExecutionTimeoutMs, policy.MaxTimeoutMs)
	case c.MaxAttempts == 0 || c.MaxAttempts > policy.MaxAttempts:
		return malformed("max_attempts %d: want 1 to %d", c.MaxAttempts, policy.MaxAttempts)
	case len(c.Seed) != SeedSize:
		return malformed("seed: want %d bytes, got %d", SeedSize, len(c.Seed))
	case len(c.Candidates) > MaxCandidates:
		return malformed("candidates: want at most %d, got %d", MaxCandidates, len(c.Candidates))
	}
	for _, k := range c.Candidates {
		if len(k) != CandidateSize {
			return malformed("candidates: want %d bytes each, got %d", CandidateSize, len(k))
		}
	}
	return nil
}

// Token derives an attempt's fencing token from the random seed of its dispatch. The token is the
// first eight bytes of the SHA-256 of the seed and the attempt number (four bytes, big-endian). It
// is never 0.
func Token(seed []byte, attempt uint32) uint64 {
	var b [SeedSize + 4]byte
	n := copy(b[:SeedSize], seed)
	binary.BigEndian.PutUint32(b[n:], attempt)
	sum := sha256.Sum256(b[:n+4])
	return max(binary.BigEndian.Uint64(sum[:8]), 1)
}

func (s State) ack(c *eventv1.AckTask, atUs int64) (actors.Decision, error) {
	if err := s.checkToken(c.Token); err != nil {
		return actors.Decision{}, err
	}
	if s.Phase == Running {
		return s.resume(atUs), nil
	}
	return decideFact(&eventv1.TaskAcked{
		Attempt: s.Attempt, ExecutionDeadlineUs: atUs + int64(s.ExecutionTimeoutMs)*1000,
	}), nil
}

// extendDeadline moves the attempt's current deadline. It never brings it forward.
func (s State) extendDeadline(c *eventv1.ExtendDeadline, atUs int64) (actors.Decision, error) {
	if err := s.checkToken(c.Token); err != nil {
		return actors.Decision{}, err
	}
	requestedUs := atUs + int64(c.TimeoutMs)*1000
	originalUs := s.deadlineUs() - s.ExtendedUs
	deadline := min(requestedUs, originalUs+maxExtensionUs+int64(c.LargeContentMs)*1000)
	if deadline <= s.deadlineUs() {
		return actors.Decision{}, nil
	}
	return decideFact(&eventv1.DeadlineExtended{Attempt: s.Attempt, DeadlineUs: deadline}), nil
}

// checkToken returns an error unless token belongs to the attempt that is in flight.
func (s *State) checkToken(token uint64) error {
	switch {
	case s.Phase == Returned && token == s.Token:
		return ErrDuplicate
	case Done(*s):
		return ErrClosed
	case s.Phase == Waiting || token != s.Token:
		return ErrStaleToken
	}
	return nil
}

func (s State) returnResult(c *eventv1.ReturnResult, atUs int64) (actors.Decision, error) {
	switch err := s.checkToken(c.Token); {
	case errors.Is(err, ErrStaleToken):
		return s.returnLate(c)
	case err != nil:
		return actors.Decision{}, err
	}
	if err := checkReturn(c); err != nil {
		return actors.Decision{}, err
	}
	if c.Reject != eventv1.RejectReason_REJECT_REASON_UNSPECIFIED {
		d := s.loseAttempt(&eventv1.ResultRejected{
			Attempt: s.Attempt, Reason: c.Reject, Detail: c.Detail, Status: c.Status, Output: c.Output, Fuel: c.Fuel,
			Attestation: c.Attestation,
		}, eventv1.StripReason_STRIP_REASON_RESULT_REJECTED, "")
		d.Reply = ReturnReply{Reject: c.Reject}
		return d, nil
	}
	if err := s.checkCommitment(s.current, c.Commitment); err != nil {
		return actors.Decision{}, err
	}
	d := decideFact(returned(c, s.Attempt, s.runMs(c, atUs)))
	d.Reply = ReturnReply{Accepted: true}
	return d, nil
}

func returned(c *eventv1.ReturnResult, attempt, runMs uint32) *eventv1.ResultReturned {
	return &eventv1.ResultReturned{
		Attempt: attempt, Status: c.Status, Output: c.Output, Fuel: c.Fuel, Attestation: c.Attestation,
		Proof: c.Proof, ProofSeed: c.ProofSeed, Misfit: c.Misfit, RunMs: runMs, Diagnosis: c.Diagnosis,
	}
}

// runMs returns the time from the attempt's acknowledgement to its result, excluding the transfer
// of the result. If the log has no acknowledgement for the attempt, it uses the gateway's
// measurement, c.SinceAckMs. It returns 0 after an absence, in which the worker may have lost work or continued.
func (s *State) runMs(c *eventv1.ReturnResult, atUs int64) uint32 {
	if s.absences.any {
		return 0
	}
	if s.Phase != Running {
		return c.SinceAckMs - min(c.TransferMs, c.SinceAckMs)
	}
	return uint32(min(s.presentUs(atUs-int64(c.TransferMs)*1000)/1000, math.MaxUint32))
}

func (s State) expireAck(c *eventv1.ExpireAck, atUs int64) (actors.Decision, error) {
	if s.Phase != Dispatched || c.Attempt != s.Attempt {
		return actors.Decision{}, ErrStaleTimer
	}
	if atUs < s.AckDeadlineUs {
		// The timer has fired before the deadline, as it does if the clock was set back. It is set again.
		return actors.Decision{Effects: []actors.Effect{s.armDeadline()}}, nil
	}
	return s.loseAttempt(&eventv1.AckTimedOut{Attempt: s.Attempt}, eventv1.StripReason_STRIP_REASON_ACK_TIMEOUT, ""), nil
}

func (s State) expireExecution(c *eventv1.ExpireExecution, atUs int64) (actors.Decision, error) {
	if s.Phase != Running || c.Attempt != s.Attempt {
		return actors.Decision{}, ErrStaleTimer
	}
	if timer := s.armDeadline(); atUs < timer.AtUs {
		// The timer has fired before the deadline, as it does if the clock was set back. It is set again.
		return actors.Decision{Effects: []actors.Effect{timer}}, nil
	}
	if s.absences.current != nil {
		return s.endSuspension(atUs)
	}
	return s.loseAttempt(
		&eventv1.ExecutionTimedOut{Attempt: s.Attempt}, eventv1.StripReason_STRIP_REASON_EXECUTION_TIMEOUT, "",
	), nil
}

func (s State) strip(c *eventv1.StripSlot, atUs int64) (actors.Decision, error) {
	if err := s.checkToken(c.Token); err != nil {
		return actors.Decision{}, err
	}
	switch c.Reason {
	case eventv1.StripReason_STRIP_REASON_UNSPECIFIED, eventv1.StripReason_STRIP_REASON_ACK_TIMEOUT,
		eventv1.StripReason_STRIP_REASON_EXECUTION_TIMEOUT, eventv1.StripReason_STRIP_REASON_RESULT_REJECTED,
		eventv1.StripReason_STRIP_REASON_LATE_RESULT:
		return actors.Decision{}, malformed("strip reason %v can only be set by the slot itself", c.Reason)
	}
	if eventv1.StripReason_name[int32(c.Reason)] == "" {
		return actors.Decision{}, malformed("strip reason %d is unknown", c.Reason)
	}
	if len(c.Detail) > MaxDetail || !utf8.ValidString(c.Detail) {
		return actors.Decision{}, malformed("detail: want at most %d bytes of UTF-8", MaxDetail)
	}
	if facts, waits := s.suspend(c, atUs); waits {
		return actors.Decision{Facts: facts}, nil
	}
	if c.Departure != nil {
		return s.depart(c)
	}
	if c.Reason == eventv1.StripReason_STRIP_REASON_CONTENT_LOST {
		// The content is missing or damaged in the blob store, so no other worker could get it. The slot fails at once.
		return actors.Decision{Facts: []events.Fact{
			&eventv1.AssignmentStripped{Attempt: s.Attempt, Reason: c.Reason, Detail: c.Detail},
			&eventv1.AssignmentDeadLettered{Reason: eventv1.SlotFailure_SLOT_FAILURE_CONTENT_LOST, Attempts: s.Attempt},
		}}, nil
	}
	return s.loseAttempt(nil, c.Reason, c.Detail), nil
}

// takeBack revokes an attempt that is suspended, or that its worker has not started. The latter is refused if the
// attempt would count towards the slot's limit.
func (s State) takeBack(late *eventv1.Lateness, atUs int64) (actors.Decision, error) {
	if err := policy.CheckLateness(late); err != nil {
		return actors.Decision{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	switch {
	case Done(s):
		return actors.Decision{}, ErrClosed
	case !s.InFlight() || !bytes.Equal(late.Worker, s.Worker):
		return actors.Decision{}, ErrStaleToken
	case late.Absent != (s.absences.current != nil): // The worker has left or returned since.
		return actors.Decision{}, ErrStaleToken
	case late.Absent:
		return s.endSuspension(atUs)
	case s.TakenBack >= MaxTakeBacks || s.Free >= MaxFreeAttempts:
		return actors.Decision{}, ErrTakenBack
	}
	detail := fmt.Sprintf("queued for %d ms; similar tasks take %d ms", late.ElapsedMs, late.UsualMs)
	return s.loseAttempt(nil, eventv1.StripReason_STRIP_REASON_TAKEN_BACK, detail), nil
}

// loseAttempt ends the current attempt without a result. It returns these facts in order: cause,
// unless it is nil; AssignmentStripped, which takes the slot from its worker; and
// AssignmentDeadLettered if this was the last permitted attempt.
func (s *State) loseAttempt(cause events.Fact, reason eventv1.StripReason, detail string) actors.Decision {
	facts := make([]events.Fact, 0, 3)
	if cause != nil {
		facts = append(facts, cause)
	}
	stripped := &eventv1.AssignmentStripped{
		Attempt: s.Attempt, Reason: reason, Counts: countsAsAttempt(reason) || s.Free >= MaxFreeAttempts, Detail: detail,
	}
	facts = append(facts, stripped)
	if stripped.Counts && s.Counted+1 >= s.MaxAttempts {
		failure := eventv1.SlotFailure_SLOT_FAILURE_ATTEMPTS_EXHAUSTED
		if reason == eventv1.StripReason_STRIP_REASON_OUTPUT_TOO_LARGE {
			failure = eventv1.SlotFailure_SLOT_FAILURE_OUTPUT_TOO_LARGE
		}
		facts = append(facts, &eventv1.AssignmentDeadLettered{Reason: failure, Attempts: s.Attempt})
	}
	return actors.Decision{Facts: facts}
}

func (s State) cancel(c *eventv1.CancelSlot) (actors.Decision, error) {
	if c.Superseded && Done(s) {
		// The job supersedes only slots that it regards as open. It has therefore not recorded this slot's report,
		// for example because a rival was still open, and needs it again.
		return actors.Decision{Effects: s.pendingEffects()}, nil
	}
	if s.Phase == Cancelled {
		return actors.Decision{}, nil
	}
	if Done(s) {
		return actors.Decision{}, ErrClosed
	}
	if len(c.Reason) > MaxDetail || !utf8.ValidString(c.Reason) {
		return actors.Decision{}, malformed("reason: want at most %d bytes of UTF-8", MaxDetail)
	}
	return decideFact(&eventv1.AssignmentCancelled{Reason: c.Reason, Superseded: c.Superseded}), nil
}

// abandon dead-letters a waiting slot. The sender of the command must have checked that the job can
// be decided without this slot.
func (s State) abandon(c *eventv1.AbandonSlot) (actors.Decision, error) {
	switch {
	case c.Reason != eventv1.SlotFailure_SLOT_FAILURE_NO_ELIGIBLE_WORKER:
		return actors.Decision{}, malformed("slot failure %v is unknown or can only be set by the slot itself", c.Reason)
	case s.Phase == DeadLettered && s.Failure == c.Reason:
		return actors.Decision{}, nil
	case Done(s):
		return actors.Decision{}, ErrClosed
	case s.InFlight():
		return actors.Decision{}, ErrInFlight
	}
	return decideFact(&eventv1.AssignmentDeadLettered{Reason: c.Reason, Attempts: s.Attempt}), nil
}

func decideFact(f events.Fact) actors.Decision { return actors.Decision{Facts: []events.Fact{f}} }

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrInvalid}, args...)...)
}
