package readmodel

import (
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// An attempt is the in-memory form of a row of the attempts table.
type attempt struct {
	job           *job
	slot, attempt uint32
	seq           int64
	worker        []byte
	outcome       Outcome
	attemptBody

	stored, touched bool
}

// maxLoadedAttempts limits the attempts of one job that stay in memory between batches.
const maxLoadedAttempts = 128

// attempt returns attempt n of a job's slot, or nil if there is none.
func (b *batch) attempt(j *job, slot, n uint32) *attempt {
	for _, a := range j.loaded {
		if a.slot == slot && a.attempt == n {
			return a
		}
	}
	if !j.stored || int(j.attempts) == len(j.loaded) || b.err != nil {
		return nil
	}
	a, err := b.s.readAttempt(b.ctx, j, slot, n)
	if err != nil {
		b.fail(err)
		return nil
	}
	if a != nil {
		j.loaded = append(j.loaded, a)
	}
	return a
}

// lastAttempt returns the latest attempt of a job's slot, or nil if there is none.
func (b *batch) lastAttempt(j *job, slot uint32) *attempt {
	var n uint32
	if j.stored && b.err == nil {
		var err error
		if n, err = b.s.lastAttempt(b.ctx, j, slot); err != nil {
			b.fail(err)
			return nil
		}
	}
	for _, a := range j.loaded {
		if a.slot == slot {
			n = max(n, a.attempt)
		}
	}
	if n == 0 {
		return nil
	}
	return b.attempt(j, slot, n)
}

// releaseAttempts drops the written attempts that are unlikely to change again from memory.
func (j *job) releaseAttempts() {
	if j.state != open || len(j.loaded) > maxLoadedAttempts {
		j.loaded = nil
		return
	}
	live := j.loaded[:0]
	for _, a := range j.loaded {
		if !a.outcome.Ended() || a.outcome == OutcomeReturned && !a.recorded {
			live = append(live, a)
		}
	}
	clear(j.loaded[len(live):])
	j.loaded = live
}

func (b *batch) touchAttempt(a *attempt) {
	if a.job.packed {
		b.touch(a.job)
	}
	if !a.touched {
		a.touched = true
		b.attempts = append(b.attempts, a)
	}
}

// slotOf splits an assignment ID into its job ID and slot number.
func slotOf(id string) (job string, slot uint32, ok bool) {
	i := strings.LastIndexByte(id, '-')
	if i < 0 {
		return "", 0, false
	}
	n, err := strconv.ParseUint(id[i+1:], 10, 32)
	return id[:i], uint32(n), err == nil
}

func (b *batch) foldSlot(id string, fact events.Fact, p *Point) {
	name, slot, ok := slotOf(id)
	if !ok {
		return
	}
	switch f := fact.(type) {
	case *eventv1.AssignmentDispatched:
		p.Dispatched++
		if j := b.job(name); j != nil {
			b.dispatched(j, slot, f)
		}
		return
	case *eventv1.AssignmentStripped:
		p.Stripped++
	case *eventv1.ResultRejected:
		p.Rejected++
	}
	j := b.job(name)
	if j == nil {
		return
	}
	a := b.attemptOf(j, slot, fact)
	if a != nil && a.evolve(fact, b.at) {
		b.touchAttempt(a)
	}
}

// attemptOf returns the attempt that a fact refers to, or nil.
func (b *batch) attemptOf(j *job, slot uint32, fact events.Fact) *attempt {
	if f, ok := fact.(interface{ GetAttempt() uint32 }); ok {
		return b.attempt(j, slot, f.GetAttempt())
	}
	if _, ok := fact.(*eventv1.AssignmentCancelled); ok {
		return b.lastAttempt(j, slot)
	}
	return nil
}

func (b *batch) dispatched(j *job, slot uint32, f *eventv1.AssignmentDispatched) {
	if b.attempt(j, slot, f.GetAttempt()) != nil {
		return // Ignore a duplicate dispatch, although Decide never produces one.
	}
	a := &attempt{
		job: j, slot: slot, attempt: f.GetAttempt(), seq: b.ordinal, worker: f.GetWorker(), outcome: OutcomeDispatched,
		attemptBody: attemptBody{position: int64(b.rec.Pos), group: f.GetGroup(), dispatched: b.at, ackDeadline: f.GetAckDeadlineUs()},
	}
	j.attempts++
	j.loaded = append(j.loaded, a)
	b.touch(j)
	b.touchAttempt(a)
}

// evolve applies a fact to the attempt and reports whether the attempt must be written.
func (a *attempt) evolve(fact events.Fact, at int64) bool {
	switch f := fact.(type) {
	case *eventv1.TaskAcked:
		if a.outcome.Ended() {
			return false
		}
		a.outcome, a.acked, a.runDeadline = OutcomeRunning, at, f.GetExecutionDeadlineUs()
	case *eventv1.DeadlineExtended:
		if a.acked != 0 {
			a.runDeadline = f.GetDeadlineUs()
		} else {
			a.ackDeadline = f.GetDeadlineUs()
		}
	case *eventv1.AttemptSuspended:
		a.runDeadline = f.GetUntilUs()
	case *eventv1.AttemptResumed:
		a.runDeadline = f.GetExecutionDeadlineUs()
	case *eventv1.AckTimedOut:
		a.outcome = OutcomeAckTimeout
	case *eventv1.ExecutionTimedOut:
		a.outcome = OutcomeExecutionTimeout
	case *eventv1.ResultRejected:
		a.outcome, a.rejected, a.detail = OutcomeRejected, f.GetReason(), clipDetail(f.GetDetail())
		a.result(f.GetStatus(), f.GetOutput(), f.GetFuel(), 0, f.GetAttestation())
	case *eventv1.AssignmentStripped:
		a.outcome, a.ended, a.counts = outcomeOf(f.GetReason()), at, f.GetCounts()
		if f.GetDetail() != "" {
			a.detail = clipDetail(f.GetDetail())
		}
	case *eventv1.ResultReturned:
		a.outcome, a.ended = OutcomeReturned, at
		a.result(f.GetStatus(), f.GetOutput(), f.GetFuel(), f.GetRunMs(), f.GetAttestation())
		a.misfit = f.GetMisfit()
	case *eventv1.AssignmentCancelled:
		if a.outcome.Ended() {
			return false
		}
		a.outcome, a.ended, a.detail = OutcomeCancelled, at, clipDetail(f.GetReason())
	default:
		return false
	}
	return true
}

func (a *attempt) result(s eventv1.ResultStatus, out *eventv1.BlobRef, fuel uint64, runMs uint32, signature []byte) {
	a.status, a.output, a.size = s, out.GetSha256(), out.GetSize()
	a.fuel, a.runMs, a.attested = fuel, runMs, len(signature) > 0
}
