package settle

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"iter"
	"math/bits"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func (s *Settler) queue(d *ledgerv1.Deed) { s.state.Queue = append(s.state.Queue, d) }

// escrowAmount returns an escrow large enough to pay the given number of replicas at the maximum
// stake bonus.
func (s *Settler) escrowAmount(price uint64, replicas int) uint64 {
	n := uint64(max(replicas, 1))
	each := ledger.MaxSupply / n
	if hi, lo := bits.Mul64(price, million+s.config.BonusPpm); hi < million {
		most, _ := bits.Div64(hi, lo, million)
		each = min(each, most)
	}
	return max(each*n, 1)
}

// onVerdict queues the operations for a verdict: a payment to the agreeing workers and possibly a
// slash of the contradicted ones.
func (s *Settler) onVerdict(j *ledgerv1.PendingJob, f *eventv1.TaskVerified) {
	if j.Pipeline != "" && len(f.Agreeing) == 0 { // The referee has refuted all results before they were accepted.
		s.state.Forfeited += uint64(len(f.Contradicted))
		s.dropResults(j)
		return
	}
	d := &ledgerv1.Decision{
		Job: j.Id, Module: j.Module, Input: j.Input, Checksum: f.Checksum, Basis: f.Basis,
		Referee: f.Basis == eventv1.VerdictBasis_VERDICT_BASIS_REFEREE, FirstSlot: j.FirstSlot,
	}
	offer.SetSubmittedUs(d, j.SubmittedUs)
	d.Agreeing = attestedResults(j, f.Agreeing, func(sum [32]byte) bool { return bytes.Equal(sum[:], f.Checksum) })
	if len(d.Agreeing) == 0 || j.Pipeline == "" && !payable(d) {
		s.dropResults(j)
		s.markUnpaid(j)
		return
	}
	slash := slashFor(j, f, d)
	d.Agreeing = withOutrankedResults(j, f, d.Agreeing)
	offer.SetRestoredUs(d, s.state.RestoredUs)
	pay := &ledgerv1.Deed{
		Kind: ledgerv1.DeedKind_DEED_KIND_PAY, Job: j.Id, Round: j.Round, Decision: d, Price: s.config.Prices.Price(f.Fuel),
		Interrupted: j.Interrupted, VerdictUs: f.AtUs,
	}
	for _, slot := range j.Slots {
		if slot.Arrival != nil {
			pay.Arrivals = append(pay.Arrivals, slot.Arrival)
		}
	}
	s.voidOmitted(pay)
	if j.Pipeline != "" {
		if earlier := s.settlementOf(j.Id); earlier != nil && !earlier.Resolved {
			s.removePaid(pay) // The ledger may have forgotten that settlement when the pipeline ends.
		}
		pay.Then = slash
		s.hold(j.Pipeline, pay)
		return
	}
	if !j.Escrowed {
		pay.Escrow = s.escrowAmount(pay.Price, len(d.Agreeing))
	}
	s.pay(pay, slash)
}

// pay makes a payment that has become due, and schedules its slash, which may be nil. It leaves out the
// results that the ledger has paid.
func (s *Settler) pay(pay, slash *ledgerv1.Deed) {
	settled := s.removePaid(pay)
	alone := !pay.PartlyPaid && (slash != nil || s.paysAlone(pay))
	if !alone && !settled && (pay.Escrow == 0 || s.escrowed(pay.Job)) {
		s.requestRefund(&ledgerv1.PendingJob{Id: pay.Job, Round: pay.Round, Escrowed: true}, noVerdict)
	}
	switch {
	case len(pay.Decision.Agreeing) == 0:
		s.state.Paid++
	case alone:
		// A worker may hold a receipt for a result that a restore has lost. Earlier releases do not
		// know the time of the restore, but accuse nobody if the payment has this flag.
		if pay.Interrupted {
			offer.Forfeit.Set(pay.Decision)
		}
		if s.state.HistoryDropped {
			offer.MarkRepeatable(pay.Decision)
		}
		s.queue(pay)
	case !s.PaysRanges():
		s.queueTransfers(pay)
	case s.rangeHasRoom():
		s.addVerdict(pay)
	default:
		s.hold(backlog, pay)
	}
	if slash != nil && (alone || settled) { // The ledger accepts a slash only for a job that was paid alone.
		s.scheduleSlash(slash)
	}
}

// paysAlone reports whether a payment without a slash needs a settlement of its own. With Config.Ahead,
// another state may have an escrow for the job in flight, which only that settlement would use or exclude.
func (s *Settler) paysAlone(pay *ledgerv1.Deed) bool {
	return !s.PaysRanges() || pay.Escrow == 0 || pay.Alone || s.config.Ahead && !pay.Released
}

// payable reports whether the ledger accepts the basis of a decision that has agreeing results.
func payable(d *ledgerv1.Decision) bool {
	return d.Referee || d.Basis == eventv1.VerdictBasis_VERDICT_BASIS_QUORUM && len(d.Agreeing) >= 2
}

// withOutrankedResults returns the agreeing results, followed by the equal results that had no vote
// because a slot and its spare both returned one. Their workers hold receipts, with which they could
// otherwise prove that they were left out.
func withOutrankedResults(j *ledgerv1.PendingJob, f *eventv1.TaskVerified, agreeing []*ledgerv1.Result) []*ledgerv1.Result {
	slots := slices.Clone(f.Agreeing)
	for _, s := range j.Slots {
		if len(s.Result.Output) == sha256.Size && !slices.Contains(f.Agreeing, s.Result.Slot) {
			slots = append(slots, s.Result.Slot)
		}
	}
	if len(slots) == len(f.Agreeing) {
		return agreeing
	}
	all := attestedResults(j, slots, func(sum [32]byte) bool { return bytes.Equal(sum[:], f.Checksum) })
	if j.Escrowed { // The ledger would refuse the whole payment if it exceeded the escrow.
		all = all[:min(len(all), max(len(agreeing), int(j.EscrowedReplicas)))]
	}
	return all
}

// onCorrection cancels the payment and slash for a verdict that was later corrected. A transaction
// in flight may still be executed. It is not reversed, because the ledger has no evidence that the
// paid workers were wrong, but it is neither rebuilt nor followed by its slash.
func (s *Settler) onCorrection(job string) {
	of := func(d *ledgerv1.Deed) bool {
		return d.Job == job && (d.Kind == ledgerv1.DeedKind_DEED_KIND_PAY || d.Kind == ledgerv1.DeedKind_DEED_KIND_SLASH)
	}
	s.noteCorrection(job)
	s.removeVerdict(job)
	s.state.Doubts = slices.DeleteFunc(s.state.Doubts, of)
	for _, t := range s.state.Sent {
		if i := slices.IndexFunc(t.Deeds, of); i >= 0 {
			t.Deeds[i].Withdrawn = true
			t.Deeds[i].Then = nil
		}
	}
	i := slices.IndexFunc(s.state.Queue, of)
	if i < 0 {
		return
	}
	d := s.state.Queue[i]
	s.state.Queue = slices.DeleteFunc(s.state.Queue, of)
	s.markWithdrawn(d)
}

// markWithdrawn accounts for an operation that is dropped because its verdict was corrected.
func (s *Settler) markWithdrawn(d *ledgerv1.Deed) {
	s.voidAll(d)
	if d.Kind == ledgerv1.DeedKind_DEED_KIND_PAY {
		s.markUnpaid(&ledgerv1.PendingJob{Id: d.Job, Round: d.Round, Escrowed: d.Escrow == 0})
	}
}

// markUnpaid counts a verdict that the ledger cannot pay and requests a refund of its escrow.
func (s *Settler) markUnpaid(j *ledgerv1.PendingJob) {
	s.state.Unpaid++
	s.requestRefund(j, noVerdict)
}

// slashFor returns the slash operation for a verdict, or nil if no worker can be slashed.
func slashFor(j *ledgerv1.PendingJob, f *eventv1.TaskVerified, paid *ledgerv1.Decision) *ledgerv1.Deed {
	d := proto.CloneOf(paid)
	d.Contradicted = attestedResults(j, f.Contradicted, func(sum [32]byte) bool { return !bytes.Equal(sum[:], f.Checksum) })
	d.Contradicted = slices.DeleteFunc(d.Contradicted, func(r *ledgerv1.Result) bool {
		return slices.ContainsFunc(d.Agreeing, func(a *ledgerv1.Result) bool { return bytes.Equal(a.Worker, r.Worker) })
	})
	if !slashable(d) {
		return nil
	}
	return &ledgerv1.Deed{Kind: ledgerv1.DeedKind_DEED_KIND_SLASH, Job: j.Id, Round: j.Round, Decision: d}
}

// slashable reports whether a decision contradicts workers by the margin of two that the ledger requires.
func slashable(d *ledgerv1.Decision) bool {
	return len(d.Contradicted) > 0 && len(d.Agreeing)-largestGroup(d.Contradicted) >= 2
}

// scheduleSlash queues a slash to be sent after the job's payment, or holds it until the referee
// confirms the verdict.
func (s *Settler) scheduleSlash(slash *ledgerv1.Deed) {
	if !slash.Decision.Referee && !s.config.SlashOnQuorum {
		if len(s.state.Doubts) >= MaxDoubts {
			s.state.Doubts = slices.Delete(s.state.Doubts, 0, 1)
		}
		s.state.Doubts = append(s.state.Doubts, slash)
		return
	}
	if pay := s.pendingPayment(slash.Job); pay != nil {
		pay.Then = slash
		return
	}
	s.queue(slash)
}

// pendingPayment returns the job's payment if it is not yet in a block, or nil.
func (s *Settler) pendingPayment(job string) *ledgerv1.Deed {
	return s.findPending(func(d *ledgerv1.Deed) bool { return d.Kind == ledgerv1.DeedKind_DEED_KIND_PAY && d.Job == job })
}

// escrowPending reports whether the job has an escrow operation that is not yet in a block.
func (s *Settler) escrowPending(job string) bool {
	return s.findPending(func(d *ledgerv1.Deed) bool { return d.Kind == ledgerv1.DeedKind_DEED_KIND_ESCROW && d.Job == job }) != nil
}

// findPending returns the first operation of s.pending that matches, or nil.
func (s *Settler) findPending(matches func(*ledgerv1.Deed) bool) *ledgerv1.Deed {
	for d := range s.pending() {
		if matches(d) {
			return d
		}
	}
	return nil
}

// pending yields the operations that are not yet in a block: those in the queue, and then those of
// each in-flight transaction, newest first.
func (s *Settler) pending() iter.Seq[*ledgerv1.Deed] {
	return func(yield func(*ledgerv1.Deed) bool) {
		for _, d := range s.state.Queue {
			if !yield(d) {
				return
			}
		}
		for _, t := range slices.Backward(s.state.Sent) {
			for _, d := range t.Deeds {
				if !yield(d) {
					return
				}
			}
		}
	}
}

// attestedResults returns the attested results of the given slots whose checksum satisfies fits, at
// most one per worker and ledger.MaxResults in total.
func attestedResults(j *ledgerv1.PendingJob, slots []uint32, fits func([32]byte) bool) (out []*ledgerv1.Result) {
	workers := map[string]bool{}
	for _, n := range slots {
		slot := findSlot(j, n)
		if slot == nil || len(slot.Result.Attestation) != ed25519.SignatureSize || len(out) == ledger.MaxResults {
			continue
		}
		r := slot.Result
		if workers[string(r.Worker)] || !fits(proof.Checksum(r.Status, r.Fuel, [32]byte(r.Output))) {
			continue
		}
		workers[string(r.Worker)] = true
		out = append(out, r)
	}
	return out
}

// largestGroup returns the size of the largest group of results with the same checksum.
func largestGroup(all []*ledgerv1.Result) (most int) {
	groups := map[[32]byte]int{}
	for _, r := range all {
		sum := proof.Checksum(r.Status, r.Fuel, [32]byte(r.Output))
		groups[sum]++
		most = max(most, groups[sum])
	}
	return most
}

// Doubt is a slash that awaits confirmation. The job's contradicted workers are slashed only after
// the referee has recomputed the job.
type Doubt struct {
	Job      string
	Checksum [32]byte // checksum of the verdict
}

// Doubts returns up to n slashes that await Confirm, oldest first.
func (s *Settler) Doubts(n int) []Doubt {
	out := make([]Doubt, 0, min(n, len(s.state.Doubts)))
	for _, d := range s.state.Doubts[:min(n, len(s.state.Doubts))] {
		out = append(out, Doubt{d.Job, [32]byte(d.Decision.Checksum)})
	}
	return out
}

// Confirm reports the referee's checksum for a job. The pending slash is sent if the checksum
// matches the verdict, and dropped otherwise.
func (s *Settler) Confirm(job string, checksum [32]byte) {
	for i, d := range s.state.Doubts {
		if d.Job != job {
			continue
		}
		s.state.Doubts = slices.Delete(s.state.Doubts, i, i+1)
		if bytes.Equal(d.Decision.Checksum, checksum[:]) {
			d.Decision.Referee = true
			s.scheduleSlash(d)
		}
		return
	}
}

// Anchor schedules a signed checkpoint of the event log to be recorded on the ledger by the next
// call to Seal. It replaces any checkpoint passed since the last Seal, and ignores one that is
// larger than ledger.MaxNoteBytes or is already queued or in flight.
func (s *Settler) Anchor(checkpoint []byte) { s.AnchorAfter("", checkpoint) }

// AnchorAfter is like Anchor for a restored log, which replaces the anchored log with the origin predecessor.
func (s *Settler) AnchorAfter(predecessor string, checkpoint []byte) {
	pending := s.findPending(func(d *ledgerv1.Deed) bool {
		return d.Kind == ledgerv1.DeedKind_DEED_KIND_ANCHOR && bytes.Equal(d.Checkpoint, checkpoint)
	})
	if pending == nil && len(checkpoint) <= ledger.MaxNoteBytes {
		s.state.Checkpoint = checkpoint
		s.state.Predecessor = predecessor
	}
}

// Ping queues a transfer from the sender to itself, unless another operation will cause a block.
func (s *Settler) Ping() {
	if len(s.state.Queue) == 0 && len(s.state.Sent) == 0 && s.state.Checkpoint == nil {
		s.queue(&ledgerv1.Deed{Kind: ledgerv1.DeedKind_DEED_KIND_PING})
	}
}

// actions returns the ledger actions that carry out an operation.
func (s *Settler) actions(d *ledgerv1.Deed) []*ledgerv1.Action {
	lock := &ledgerv1.Action{Kind: &ledgerv1.Action_JobEscrow{JobEscrow: &ledgerv1.JobEscrow{Job: d.Job, Amount: d.Escrow, Listed: s.PaysRanges()}}}
	switch d.Kind {
	case ledgerv1.DeedKind_DEED_KIND_ESCROW:
		return []*ledgerv1.Action{lock}
	case ledgerv1.DeedKind_DEED_KIND_RANGE:
		return []*ledgerv1.Action{{Kind: &ledgerv1.Action_RangeSettlement{RangeSettlement: d.Part}}}
	case ledgerv1.DeedKind_DEED_KIND_ACKNOWLEDGE:
		return []*ledgerv1.Action{{Kind: &ledgerv1.Action_Acknowledgement{Acknowledgement: d.Acknowledgement}}}
	case ledgerv1.DeedKind_DEED_KIND_PING:
		return []*ledgerv1.Action{{Kind: &ledgerv1.Action_Transfer{Transfer: &ledgerv1.Transfer{To: s.config.Sender, Amount: 1}}}}
	case ledgerv1.DeedKind_DEED_KIND_TRANSFER:
		return transferActions(d)
	case ledgerv1.DeedKind_DEED_KIND_PAY:
		pay := &ledgerv1.Action{Kind: &ledgerv1.Action_TaskVerified{TaskVerified: &ledgerv1.Settlement{
			Decision: d.Decision, Price: d.Price, Results: s.resolutionsOf(d),
		}}}
		if d.Escrow > 0 {
			return []*ledgerv1.Action{lock, pay}
		}
		return []*ledgerv1.Action{pay}
	case ledgerv1.DeedKind_DEED_KIND_SLASH:
		return []*ledgerv1.Action{{Kind: &ledgerv1.Action_ConsensusMismatch{ConsensusMismatch: &ledgerv1.Slash{Decision: d.Decision}}}}
	case ledgerv1.DeedKind_DEED_KIND_REFUND:
		return []*ledgerv1.Action{{Kind: &ledgerv1.Action_Refund{Refund: &ledgerv1.Refund{Job: d.Job, Reason: d.Reason}}}}
	case ledgerv1.DeedKind_DEED_KIND_ANCHOR:
		anchor := &ledgerv1.LogAnchor{Checkpoint: d.Checkpoint, Predecessor: d.Predecessor}
		return []*ledgerv1.Action{{Kind: &ledgerv1.Action_LogAnchor{LogAnchor: anchor}}}
	}
	return nil
}
