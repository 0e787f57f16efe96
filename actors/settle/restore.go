package settle

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// This file handles a log that was restored from a backup, and so has lost its end. Each result is paid
// once: one that the backup has is not paid again, and one that is computed again is a new result.

// fingerprint identifies a result or a run of a pipeline. A collision can cause a second payment for one
// of them after a restore.
type fingerprint [ledger.FingerprintBytes]byte

func newFingerprint(name string, a, b uint64) fingerprint {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte(name), a), b))
	return fingerprint(sum[:])
}

func resultFingerprint(job string, r *ledgerv1.Result) fingerprint {
	return newFingerprint(job+string(r.Worker), uint64(r.Slot), r.Token)
}

// runFingerprint identifies the payments that a pipeline holds in one of its runs.
func runFingerprint(pipeline string, run uint32) fingerprint {
	return newFingerprint(pipeline, uint64(run), 0)
}

// newRun names the run of a pipeline that is resumed at the current position. A counter would not do,
// because a pipeline is forgotten between its runs. The failure of the previous run has moved the mark.
func (s *Settler) newRun() uint32 {
	if !s.KnowsProgress() {
		return 0
	}
	mark := markOf(s.state.Progress)
	f := newFingerprint(string(mark.Verdict), uint64(mark.Facts), 0)
	return binary.BigEndian.Uint32(f[:]) | 1
}

// setOf decodes lists of a RangeEnd.
func setOf(lists ...[]byte) map[fingerprint]bool {
	set := map[fingerprint]bool{}
	for f := range slices.Chunk(slices.Concat(lists...), ledger.FingerprintBytes) {
		set[fingerprint(f)] = true
	}
	return set
}

// openResult is a result that awaits a verdict.
type openResult struct {
	job  *ledgerv1.PendingJob
	slot *ledgerv1.PendingSlot
}

func (r openResult) fingerprint() fingerprint { return resultFingerprint(r.job.Id, r.slot.Result) }

// openResults returns the results that await a verdict, oldest first.
func (s *Settler) openResults() (all []openResult) {
	for _, j := range s.jobs {
		for _, slot := range j.Slots {
			if !j.Dead && len(slot.Result.Attestation) > 0 {
				all = append(all, openResult{job: j, slot: slot})
			}
		}
	}
	slices.SortFunc(all, func(a, b openResult) int {
		return cmp.Or(cmp.Compare(a.slot.Arrival, b.slot.Arrival), cmp.Compare(a.job.Id, b.job.Id), bySlot(a.slot, b.slot.Result.Slot))
	})
	return all
}

// openFingerprints lists the unpaid open results of a pipeline that is being resumed. They are paid
// with its new run, which a backup from before the resumption does not know.
func (s *Settler) openFingerprints(pipeline string) (list []byte) {
	for _, r := range s.openResults() {
		if r.job.Pipeline == pipeline && !r.slot.Paid {
			f := r.fingerprint()
			list = append(list, f[:]...)
		}
	}
	return list
}

// noteDropped remembers the results of a job that ends without a verdict. A restore may reopen the job,
// and they would then look as if they had been paid.
func (s *Settler) noteDropped(j *ledgerv1.PendingJob) {
	list := s.state.DroppedResults
	for _, slot := range j.Slots {
		if !j.Dead && len(slot.Result.Attestation) > 0 && !slot.Paid {
			f := resultFingerprint(j.Id, slot.Result)
			list = append(list, f[:]...)
		}
	}
	s.state.DroppedResults = list[max(len(list)-ledger.MaxDroppedBytes, 0):]
}

// rangeEnd describes the current position as the end of a range.
func (s *Settler) rangeEnd() *ledgerv1.RangeEnd {
	p := s.state.Progress
	end := &ledgerv1.RangeEnd{
		Mark: markOf(p), RestoredUs: p.GetRestoredUs(), Forks: slices.Clone(p.GetForks()),
		HeldPipelines: []byte{}, DroppedResults: slices.Clone(s.state.DroppedResults),
	}
	for _, p := range s.state.Pipelines {
		if !p.Ended {
			f := runFingerprint(p.Id, p.Run)
			end.HeldPipelines = append(end.HeldPipelines, f[:]...)
			end.HeldPipelines = append(end.HeldPipelines, p.ResumedResults...)
		}
	}
	if len(end.HeldPipelines) > ledger.MaxFingerprintsBytes {
		end.HeldPipelines = nil
	}
	// A backup is older than the last range, so it is the oldest results that a restore asks about.
	for _, r := range s.openResults() {
		if r.slot.Paid || s.running(r.job.Pipeline) != nil {
			continue
		}
		if len(end.OpenResults) == ledger.MaxFingerprintsBytes {
			end.MoreResults = true
			if r.slot.Arrival == 0 { // The order of the listed results is unknown.
				end.OpenResults = nil
			}
			break
		}
		f := r.fingerprint()
		end.OpenResults = append(end.OpenResults, f[:]...)
	}
	return end
}

// running returns a pipeline that holds its payments, or nil if it has ended.
func (s *Settler) running(pipeline string) *ledgerv1.HeldPipeline {
	if p := s.pipelines[pipeline]; p != nil && !p.Ended {
		return p
	}
	return nil
}

// onRestored applies the fact that directly follows the events that a restore has kept.
func (s *Settler) onRestored(f *eventv1.DeploymentRestored) {
	s.state.RestoredUs = f.AtUs
	s.state.SinceRestore = nil
	for _, j := range s.jobs {
		j.Interrupted = true
	}
}

// dropPaidWork marks the open work that another branch of the log has paid for. That branch leaves this
// log at the current position, and has paid for all such work that its last end does not list. Work
// that the end, which may be nil, says nothing about is paid, perhaps for the second time, and counted.
func (s *Settler) dropPaidWork(end *ledgerv1.RangeEnd) {
	runs, runsKnown := setOf(end.GetHeldPipelines()), end.GetHeldPipelines() != nil
	stillHeld := func(p *ledgerv1.HeldPipeline) bool {
		// A state that an earlier release has saved does not name the run.
		return p != nil && (runs[runFingerprint(p.Id, p.Run)] || runs[runFingerprint(p.Id, 0)])
	}
	open := s.openResults()
	unpaid := setOf(end.GetOpenResults(), end.GetDroppedResults(), end.GetHeldPipelines())
	known := s.knownResults(end, open)
	for i, r := range open {
		switch {
		case r.slot.Paid, r.job.Escrowed, stillHeld(s.running(r.job.Pipeline)), unpaid[r.fingerprint()]:
		case i < known && (r.job.Pipeline == "" || runsKnown):
			r.slot.Paid = true
		default:
			s.state.Uncertain++
		}
	}
	for _, p := range s.state.Pipelines {
		held := uint64(len(p.Pages)*pagePayments + len(p.Payments))
		switch {
		case p.Ended, stillHeld(p):
		case runsKnown:
			s.state.Paid += held
			p.Pages = nil
			p.Payments = nil
		default:
			s.state.Uncertain += held
		}
	}
}

// knownResults returns the number of the oldest open results that end lists if they are unpaid.
func (s *Settler) knownResults(end *ledgerv1.RangeEnd, open []openResult) int {
	listed, dropped := end.GetOpenResults(), end.GetDroppedResults()
	switch {
	case end == nil, end.MoreResults && len(listed) == 0:
		return 0
	case len(dropped) == ledger.MaxDroppedBytes && !setOf(s.state.DroppedResults)[fingerprint(dropped)]:
		return 0 // The list begins after the current position.
	case !end.MoreResults:
		return len(open)
	}
	// The last listed result is open here as well, unless it arrived later than all that are.
	last := fingerprint(listed[len(listed)-ledger.FingerprintBytes:])
	if i := slices.IndexFunc(open, func(r openResult) bool { return r.fingerprint() == last }); i >= 0 {
		return i + 1
	}
	return len(open)
}

// Uncertain returns the number of results and jobs that count as unpaid although they may have been paid.
func (s *Settler) Uncertain() uint64 { return s.state.Uncertain }

// HasPaidRange reports whether the cursor has passed a record of the log. It then shows what has been
// paid, however long ago, except for the jobs after it that were settled alone.
func (s *Settler) HasPaidRange() bool {
	paid := s.state.Ranges.GetCursor().GetPaid()
	return paid != nil && keyOf(paid.Mark) != keyOf(markOf(nil))
}

// NoteForgotten counts the last verdict as uncertain, unless the cursor has passed it. The caller has
// found it to be so old that the ledger would have forgotten a settlement of that job alone.
func (s *Settler) NoteForgotten() {
	if !s.covered() {
		s.state.Uncertain++
	}
}

// removePaid removes the results that dropPaidWork has marked from d.Agreeing, and reports whether
// there were any.
func removePaid(j *ledgerv1.PendingJob, d *ledgerv1.Decision) bool {
	before := len(d.Agreeing)
	d.Agreeing = slices.DeleteFunc(d.Agreeing, func(r *ledgerv1.Result) bool { return findSlot(j, r.Slot).Paid })
	return len(d.Agreeing) < before
}

// trackSinceRestore notes that a pipeline has started or ended, if the log has been restored.
func (s *Settler) trackSinceRestore(pipeline string, running bool) {
	i, found := slices.BinarySearch(s.state.SinceRestore, pipeline)
	switch {
	case running && !found && s.state.RestoredUs != 0:
		s.state.SinceRestore = slices.Insert(s.state.SinceRestore, i, pipeline)
	case !running && found:
		s.state.SinceRestore = slices.Delete(s.state.SinceRestore, i, i+1)
	}
}

// interrupted reports whether a pipeline may have submitted its next jobs before, in a lost part of the log.
func (s *Settler) interrupted(pipeline string) bool {
	_, later := slices.BinarySearch(s.state.SinceRestore, pipeline)
	return s.state.RestoredUs != 0 && pipeline != "" && !later
}

// settlementAcrossRestore returns the decision with which the ledger has settled a job alone, if that
// may be for results in another branch of the log. The verdict at hand is in the branch restoredUs.
func (s *Settler) settlementAcrossRestore(job string, restoredUs int64) *ledgerv1.Decision {
	if s.config.Settlement == nil || restoredUs == 0 && !s.PaysRanges() {
		return nil
	}
	earlier := s.config.Settlement(job)
	if earlier == nil || restoredUs == 0 && offer.RestoredUs(earlier) == 0 {
		return nil
	}
	return earlier
}

// payRecomputed pays the new results of a job that the ledger has settled alone in another branch of
// the log, and reports whether there were any. The ledger refuses a second settlement of that job.
func (s *Settler) payRecomputed(pay *ledgerv1.Deed) bool {
	earlier := s.settlementAcrossRestore(pay.Job, offer.RestoredUs(pay.Decision))
	if earlier == nil {
		return false
	}
	if len(earlier.Agreeing) == 0 { // The paid results are unknown.
		// The settlement is most likely this very payment if it was sent before, or if the restore did not
		// interrupt the job. Another member of a cluster may have made it.
		if pay.Tries > 0 || !pay.Interrupted {
			return false
		}
		s.state.Uncertain++
	}
	fresh := slices.DeleteFunc(slices.Clone(pay.Decision.Agreeing), func(r *ledgerv1.Result) bool {
		return slices.ContainsFunc(earlier.Agreeing, func(paid *ledgerv1.Result) bool {
			return paid.Token == r.Token && bytes.Equal(paid.Worker, r.Worker)
		})
	})
	if len(fresh) == 0 {
		return false
	}
	pay.Decision.Agreeing = fresh
	pay.PartlyPaid = true
	switch {
	case s.covered() || s.escrowed(transferLock(pay)):
		s.state.Paid++
	case s.PaysRanges():
		s.addVerdict(pay)
	default:
		pay.Kind = ledgerv1.DeedKind_DEED_KIND_TRANSFER
		s.queue(pay)
	}
	return true
}

// transferLock returns the name of the escrow that keeps a TRANSFER from being executed twice.
func transferLock(d *ledgerv1.Deed) string {
	return fmt.Sprintf("recomputed-%.16x-%d", sha256.Sum256([]byte(d.Job)), offer.RestoredUs(d.Decision))
}

// transferActions returns the actions of a TRANSFER. The first two open an escrow of one micro-unit,
// which makes a repetition fail until it is refunded, claim_blocks later.
func transferActions(d *ledgerv1.Deed) []*ledgerv1.Action {
	lock := transferLock(d)
	all := []*ledgerv1.Action{
		{Kind: &ledgerv1.Action_JobEscrow{JobEscrow: &ledgerv1.JobEscrow{Job: lock, Amount: 1}}},
		{Kind: &ledgerv1.Action_Refund{Refund: &ledgerv1.Refund{Job: lock, Reason: noVerdict}}},
	}
	for _, r := range d.Decision.GetAgreeing() {
		all = append(all, &ledgerv1.Action{Kind: &ledgerv1.Action_Transfer{Transfer: &ledgerv1.Transfer{To: r.Worker, Amount: d.Price}}})
	}
	return all
}

// EscrowsRecovered reports whether RecoverEscrows has been called.
func (s *Settler) EscrowsRecovered() bool { return s.state.EscrowsRecovered }

// RecoverEscrows requests refunds for those of the sender's open escrows whose jobs are not open, and
// returns their number. The Settler SHOULD have read the whole log. A job that is submitted again later
// is paid all the same.
func (s *Settler) RecoverEscrows(jobs []string) (refunds int) {
	pending := map[string]bool{}
	for d := range s.pending() {
		pending[d.Job] = true
	}
	for _, job := range jobs {
		if s.escrowed(job) {
			s.countEscrow(job, s.config.Escrow(job))
		}
		if !pending[job] && !s.jobs[job].GetEscrowed() {
			s.requestRefund(&ledgerv1.PendingJob{Id: job, Escrowed: true}, noVerdict)
			refunds++
		}
	}
	s.state.EscrowsRecovered = true
	return refunds
}
