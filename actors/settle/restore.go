package settle

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// This file handles a log that was restored from a backup, and so has lost its end. Each result is paid
// once: one that the backup has is not paid again, and one that is computed again is a new result.

// fingerprints is a list in a RangeEnd.
type fingerprints []byte

// fingerprint identifies a result or a run of a pipeline. A collision can only cause a second payment
// for one of them after a restore.
func fingerprint(name string, a, b uint64) uint32 {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte(name), a), b))
	return binary.BigEndian.Uint32(sum[:])
}

func resultFingerprint(job string, r *ledgerv1.Result) uint32 {
	return fingerprint(job, uint64(r.Slot), r.Token)
}

// runFingerprint identifies the payments that a pipeline holds after some resumptions.
func runFingerprint(p *ledgerv1.HeldPipeline, resumptions uint32) uint32 {
	if p.PaidBeforeRestore {
		return fingerprint(p.Id, uint64(resumptions), 1)
	}
	return fingerprint(p.Id, uint64(resumptions), 0)
}

// listOf encodes fingerprints. It returns nil if they are too many.
func listOf(all []uint32) fingerprints {
	if len(all)*ledger.FingerprintBytes > ledger.MaxFingerprintsBytes {
		return nil
	}
	slices.Sort(all)
	list := fingerprints{}
	for _, f := range all {
		list = binary.BigEndian.AppendUint32(list, f)
	}
	return list
}

// mayHave reports whether the list has f, or is absent.
func (list fingerprints) mayHave(f uint32) bool {
	_, found := sort.Find(len(list)/ledger.FingerprintBytes, func(i int) int {
		return cmp.Compare(f, binary.BigEndian.Uint32(list[i*ledger.FingerprintBytes:]))
	})
	return found || list == nil
}

// rangeEnd describes the current position as the end of a range.
func (s *Settler) rangeEnd() *ledgerv1.RangeEnd {
	var results, runs []uint32
	for _, p := range s.state.Pipelines {
		if !p.Ended {
			runs = append(runs, runFingerprint(p, p.Resumptions))
		}
	}
	for _, j := range s.jobs { // listOf sorts the results.
		if j.Dead || s.running(j.Pipeline) != nil {
			continue
		}
		for _, slot := range j.Slots {
			if len(slot.Result.Attestation) > 0 && !slot.Paid {
				results = append(results, resultFingerprint(j.Id, slot.Result))
			}
		}
	}
	return &ledgerv1.RangeEnd{Mark: s.mark(), OpenResults: listOf(results), HeldPipelines: listOf(runs), RestoredUs: s.state.RestoredUs}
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
	if r := s.state.Ranges; r.GetReplay() != nil {
		s.dropPaidWork(cmp.Or(r.Cursor.Partial, r.Cursor.Paid))
	}
}

// dropPaidWork marks the open work that was paid in a lost part of the log. The range that ends with
// end has passed the current position, so it has paid all such work that it does not list.
func (s *Settler) dropPaidWork(end *ledgerv1.RangeEnd) {
	results, runs := fingerprints(end.GetOpenResults()), fingerprints(end.GetHeldPipelines())
	unpaid := func(p *ledgerv1.HeldPipeline) bool {
		// A state that an earlier release has saved lacks the number of resumptions.
		return p != nil && (runs.mayHave(runFingerprint(p, p.Resumptions)) || runs.mayHave(runFingerprint(p, 0)))
	}
	for _, j := range s.jobs {
		if j.Escrowed || unpaid(s.running(j.Pipeline)) {
			continue
		}
		for _, slot := range j.Slots {
			if len(slot.Result.Attestation) > 0 && !results.mayHave(resultFingerprint(j.Id, slot.Result)) {
				slot.Paid = true
			}
		}
	}
	for _, p := range s.state.Pipelines {
		if p.Ended || unpaid(p) {
			continue
		}
		s.state.Paid += uint64(len(p.Pages)*pagePayments + len(p.Payments))
		p.Pages = nil
		p.Payments = nil
		p.PaidBeforeRestore = true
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

// payRecomputed pays the new results of a job that the ledger had settled alone before a restore, and
// reports whether there were any. The ledger refuses a second settlement of that job.
func (s *Settler) payRecomputed(pay *ledgerv1.Deed) bool {
	if offer.RestoredUs(pay.Decision) == 0 || s.config.Settlement == nil {
		return false
	}
	earlier := s.config.Settlement(pay.Job)
	if earlier == nil {
		return false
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
	case s.canAddVerdict():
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
		if !pending[job] && !s.jobs[job].GetEscrowed() {
			s.requestRefund(&ledgerv1.PendingJob{Id: job, Escrowed: true}, noVerdict)
			refunds++
		}
	}
	s.state.EscrowsRecovered = true
	return refunds
}
