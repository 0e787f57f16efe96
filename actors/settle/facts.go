package settle

import (
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"maps"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Types lists the event types that Hear uses. It ignores all others.
var Types = []string{
	"JobSubmitted", "TaskVerified", "JobDeadLettered", "JobRequeued", "JobDiscarded", "JobCancelled",
	"AssignmentDispatched", "ResultReturned",
	"PipelineSubmitted", "PipelineResumed", "WorkersDistrusted", "PipelineCompleted", "PipelineFailed", "PipelineCancelled",
	"DeploymentRestored", "HorizonMoved",
}

// noVerdict is the reason of a refund for a job that is not a dead letter.
const noVerdict = eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM

// Hear applies a fact that the event log holds at position at in the given stream, and queues the
// ledger operations that follow from it. It ignores positions that it has already processed.
func (s *Settler) Hear(at events.Position, stream string, fact events.Fact) {
	number, ok := s.advance(at, stream, fact)
	if !ok {
		return
	}
	switch f := fact.(type) {
	case *eventv1.DeploymentRestored:
		s.onRestored(f)
		return
	case *eventv1.HorizonMoved:
		s.onHorizonMoved(f)
		return
	}
	if id, ok := strings.CutPrefix(stream, actors.JobType+"-"); ok {
		s.applyJobFact(id, fact)
		return
	}
	if id, ok := strings.CutPrefix(stream, actors.PipelineType+"-"); ok {
		s.applyPipelineFact(id, fact)
		return
	}
	if id, ok := strings.CutPrefix(stream, actors.AssignmentType+"-"); ok {
		if job, slot, err := actors.ParseSlotID(id); err == nil && s.jobs[job] != nil {
			s.applySlotFact(s.jobs[job], slot, fact, number)
			return
		}
	}
	s.void(number)
}

// Pass advances the Settler's position over a fact that must cause no payment.
func (s *Settler) Pass(at events.Position, stream string, fact events.Fact) {
	number, ok := s.advance(at, stream, fact)
	s.void(number)
	_, verdict := fact.(*eventv1.TaskVerified)
	if j := s.jobs[strings.TrimPrefix(stream, actors.JobType+"-")]; j != nil && verdict && ok {
		s.passVerdict(j)
	}
}

// passVerdict ends a verified job without a payment, because it may have been paid before.
func (s *Settler) passVerdict(j *ledgerv1.PendingJob) {
	for _, slot := range j.Slots {
		s.void(slot.Arrival.GetNumber())
	}
	delete(s.jobs, j.Id)
	s.requestRefund(j, noVerdict)
}

// maxSkewUs limits the time by which a verdict is later than one that follows it in the log. A greater
// difference means that the clock was set back.
const maxSkewUs = 60_000_000

// advance moves the position to a fact, and returns false if it has been there before. If the fact is a
// result, advance also returns its number, and otherwise 0.
func (s *Settler) advance(at events.Position, stream string, fact events.Fact) (number uint64, ok bool) {
	if uint64(at) <= s.state.Position {
		return 0, false
	}
	s.state.Position = uint64(at)
	if f, ok := fact.(*eventv1.TaskVerified); ok {
		s.noteVerdictTime(f.AtUs)
	}
	if s.PaysRanges() {
		number = s.numbering().hear(s.config.Resolved, stream, fact)
	}
	return number, true
}

// noteVerdictTime updates SettlerState.verdict_us for the next verdict.
func (s *Settler) noteVerdictTime(atUs int64) {
	if s.state.VerdictUs < atUs || s.state.VerdictUs-atUs > maxSkewUs {
		s.state.VerdictUs = atUs
	}
}

// Skip advances the Settler's log position to the given one without applying any fact, for example
// to pass over records of other types than [Types].
func (s *Settler) Skip(to events.Position) { s.state.Position = max(s.state.Position, uint64(to)) }

// Relocate sets the position to that of the last applied fact in a copy of the log.
func (s *Settler) Relocate(to events.Position) { s.state.Position = uint64(to) }

func (s *Settler) applyJobFact(id string, fact events.Fact) {
	if f, ok := fact.(*eventv1.JobSubmitted); ok {
		s.onSubmitted(id, f)
		return
	}
	j := s.jobs[id]
	if j == nil { // The job is not payable or is already decided.
		if events.Corrects(fact) {
			s.onCorrection(id)
		}
		return
	}
	switch f := fact.(type) {
	case *eventv1.TaskVerified:
		if s.paidUnderOtherNumbers(id, f) {
			s.state.Uncertain++
			s.passVerdict(j)
			return
		}
		delete(s.jobs, id)
		s.onVerdict(j, f)
	case *eventv1.JobDeadLettered:
		s.dropResults(j)
		j.Dead = true
		s.requestRefund(j, f.Reason)
	case *eventv1.JobRequeued:
		s.dropResults(j)
		j.Round, j.FirstSlot, j.Slots = f.Round, f.FirstSlot, nil
		j.Dead = false
	case *eventv1.JobDiscarded, *eventv1.JobCancelled:
		s.discard(j)
	}
}

// discard ends a job that will have no verdict.
func (s *Settler) discard(j *ledgerv1.PendingJob) {
	s.dropResults(j)
	delete(s.jobs, j.Id)
	s.requestRefund(j, noVerdict)
}

// onSubmitted starts tracking a job if it is payable. Stress jobs and ringers are not. Nor are the jobs
// of a pool: the ledger is public, and the hash of a short input or output reveals it. A job in segments is paid
// through them.
func (s *Settler) onSubmitted(id string, f *eventv1.JobSubmitted) {
	spec := f.GetSpec()
	if segment.Chained(spec) {
		return
	}
	pays := spec.GetKind() == eventv1.JobKind_JOB_KIND_UNSPECIFIED || spec.GetKind() == eventv1.JobKind_JOB_KIND_STANDARD
	input, ok := proof.InputOf(spec)
	if !pays || spec.GetPool() != "" || s.jobs[id] != nil || len(spec.GetModule()) != sha256.Size || !ok {
		return
	}
	j := &ledgerv1.PendingJob{
		Id: id, Round: 1, Module: spec.Module, Input: input[:], Interrupted: s.interrupted(spec.Pipeline),
		SubmittedUs: f.AtUs,
	}
	s.jobs[id] = j
	if spec.Sampling == eventv1.Sampling_SAMPLING_BOUNDED {
		// The job gets no escrow ahead. The escrows of a long pipeline would accumulate until they had
		// locked the whole balance, and no other job could be paid.
		j.Pipeline = spec.Pipeline
		return
	}
	// A job that another state has read before is probably paid, so it gets no new escrow.
	exists := s.escrowed(id)
	if !exists && (!s.config.Ahead || s.rereads()) {
		return
	}
	j.Escrowed = true
	j.EscrowedReplicas = max(f.GetPolicy().GetMaxReplicas(), f.GetPolicy().GetRedundancy(), 1)
	if exists {
		s.countEscrow(id, s.config.Escrow(id))
		return
	}
	s.queue(&ledgerv1.Deed{
		Kind: ledgerv1.DeedKind_DEED_KIND_ESCROW, Job: id, Round: 1,
		Escrow: s.escrowAmount(s.config.Prices.Price(spec.FuelLimit), int(j.EscrowedReplicas)),
	})
}

// escrowed reports whether the ledger is known to have an escrow for a job.
func (s *Settler) escrowed(job string) bool {
	return s.config.Escrow != nil && s.config.Escrow(job) > 0
}

// settled reports whether the ledger is known to have paid a job alone.
func (s *Settler) settled(job string) bool { return s.config.Settled != nil && s.config.Settled(job) }

// requestRefund queues a refund of the job's escrow, at most once.
func (s *Settler) requestRefund(j *ledgerv1.PendingJob, why eventv1.DeadLetterReason) {
	if !j.Escrowed {
		return
	}
	j.Escrowed = false
	s.queue(&ledgerv1.Deed{Kind: ledgerv1.DeedKind_DEED_KIND_REFUND, Job: j.Id, Round: j.Round, Reason: max(why, 1)})
}

// applySlotFact records a slot's worker and token when it is dispatched, and its result and
// attestation (the worker's signature) when they are returned. The ledger needs all of them to
// verify that signature. The number is that of a result.
func (s *Settler) applySlotFact(j *ledgerv1.PendingJob, n uint32, fact events.Fact, number uint64) {
	slot := findSlot(j, n)
	switch f := fact.(type) {
	case *eventv1.AssignmentDispatched:
		if len(f.Worker) == ed25519.PublicKeySize {
			s.drop(j, slot)
			putSlot(j, &ledgerv1.PendingSlot{Attempt: f.Attempt, Result: &ledgerv1.Result{Worker: f.Worker, Slot: n, Token: f.Token}})
		}
	case *eventv1.ResultReturned:
		if slot == nil || slot.Attempt != f.Attempt || len(f.GetOutput().GetSha256()) != sha256.Size {
			s.void(number)
			return
		}
		s.void(slot.Arrival.GetNumber())
		r := slot.Result
		r.Status, r.Fuel, r.Output, r.Attestation = f.Status, f.Fuel, f.Output.Sha256, f.Attestation
		slot.Arrival = &ledgerv1.Arrival{Slot: n, Number: number, AfterUs: s.state.VerdictUs}
		if j.Dead || len(r.Attestation) == 0 {
			s.void(number)
			slot.Arrival.Number = 0
		}
	}
}

// putSlot inserts or replaces a slot in j.Slots, a short slice sorted by slot number.
func putSlot(j *ledgerv1.PendingJob, slot *ledgerv1.PendingSlot) {
	i, found := slices.BinarySearchFunc(j.Slots, slot.Result.Slot, bySlot)
	if found {
		j.Slots[i] = slot
		return
	}
	j.Slots = slices.Insert(j.Slots, i, slot)
}

func findSlot(j *ledgerv1.PendingJob, n uint32) *ledgerv1.PendingSlot {
	if i, found := slices.BinarySearchFunc(j.Slots, n, bySlot); found {
		return j.Slots[i]
	}
	return nil
}

func bySlot(s *ledgerv1.PendingSlot, n uint32) int { return cmp.Compare(s.GetResult().GetSlot(), n) }

// sortedJobs returns the open jobs sorted by ID.
func (s *Settler) sortedJobs() []*ledgerv1.PendingJob {
	ids := slices.Sorted(maps.Keys(s.jobs))
	out := make([]*ledgerv1.PendingJob, len(ids))
	for i, id := range ids {
		out[i] = s.jobs[id]
	}
	return out
}
