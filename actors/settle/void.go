package settle

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// A result that needs no payment is void. The next range resolves it all the same, because the ledger keeps
// a bitmap for as long as one of its results is open.

const (
	// flushVoidRuns is the number of runs of void results for which a range is sent even without a payee.
	flushVoidRuns = 256
	// maxVoidRuns limits the runs in the open range. The caller stops reading at half of them, unless jobs
	// with an escrow await their verdicts.
	maxVoidRuns = 1 << 16
	// maxDropped is the number of results that stay open after their jobs have ended without a verdict. A
	// restore may reopen such a job. An older result earns nothing then, as it would without the restore.
	maxDropped = 4096
)

// void resolves the result with the given number, which may be 0, without paying it.
func (s *Settler) void(number uint64) {
	if number == 0 || !s.PaysRanges() || s.resolved(number) {
		return
	}
	open := s.state.Ranges.Open
	if len(open.Void) < 2*maxVoidRuns || !s.complete() { // Otherwise it stays open, which only costs space.
		open.Void = addToRuns(open.Void, number)
	}
}

// addToRuns adds a number to a list with the format of PendingRange.void.
func addToRuns(runs []uint64, number uint64) []uint64 {
	i, _ := slices.BinarySearch(runs, number+1) // the first bound above the number
	if i%2 == 1 {
		return runs
	}
	extends := i > 0 && runs[i-1] == number
	precedes := i < len(runs) && runs[i] == number+1
	switch {
	case extends && precedes:
		return slices.Delete(runs, i-1, i+1)
	case extends:
		runs[i-1]++
	case precedes:
		runs[i]--
	default:
		return slices.Insert(runs, i, number, number+1)
	}
	return runs
}

// arrivalOf returns the arrival of one of a payment's results, or nil if an earlier release has seen it.
func arrivalOf(pay *ledgerv1.Deed, r *ledgerv1.Result) *ledgerv1.Arrival {
	if i := slices.IndexFunc(pay.Arrivals, func(a *ledgerv1.Arrival) bool { return a.Slot == r.Slot }); i >= 0 {
		return pay.Arrivals[i]
	}
	return nil
}

// voidOmitted removes the arrivals of the results that a payment's decision omits, and voids those.
func (s *Settler) voidOmitted(pay *ledgerv1.Deed) {
	pay.Arrivals = slices.DeleteFunc(pay.Arrivals, func(a *ledgerv1.Arrival) bool {
		paid := slices.ContainsFunc(pay.Decision.Agreeing, func(r *ledgerv1.Result) bool { return r.Slot == a.Slot })
		if !paid {
			s.void(a.Number)
		}
		return !paid
	})
}

// voidAll voids the results of an operation that is done or given up, unless the ledger has resolved them.
func (s *Settler) voidAll(d *ledgerv1.Deed) {
	for _, a := range d.Arrivals {
		s.void(a.Number)
	}
}

// dropResults calls drop for each slot of a job that ends without a payment.
func (s *Settler) dropResults(j *ledgerv1.PendingJob) {
	for _, slot := range j.Slots {
		s.drop(j, slot)
	}
}

// drop voids the result in a slot, which may be nil, when maxDropped others have followed it.
func (s *Settler) drop(j *ledgerv1.PendingJob, slot *ledgerv1.PendingSlot) {
	if j.Dead || len(slot.GetResult().GetAttestation()) == 0 || slot.Arrival.GetPaid() {
		return
	}
	abandoned := append(s.state.Abandoned, &ledgerv1.AbandonedResult{Job: j.Id, Number: slot.Arrival.GetNumber()})
	s.state.Abandoned = abandoned[max(len(abandoned)-maxDropped, 0):]
	if !s.PaysRanges() {
		key := keyOfResult(j.Id, slot.Result)
		keys := append(s.state.DroppedResults, key[:]...)
		s.state.DroppedResults = keys[max(len(keys)-maxDropped*len(key), 0):]
		return
	}
	s.voidLater(slot.Arrival.GetNumber())
}

// voidLater voids a result when maxDropped others have followed it.
func (s *Settler) voidLater(number uint64) {
	r := s.state.Ranges
	r.Dropped = append(r.Dropped, number)
	if len(r.Dropped) > maxDropped {
		s.void(r.Dropped[0])
		r.Dropped = r.Dropped[1:]
	}
}

func keyOfResult(job string, r *ledgerv1.Result) resultKey {
	return keyOf(actors.SlotAddress(job, r.Slot).Stream(), r.Attestation)
}
