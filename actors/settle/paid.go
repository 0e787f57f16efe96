package settle

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// This file finds the results that the ledger has paid. Its set of resolved results says so, except for the
// payments under version 1 of the rules. Those are known from the record of the job and from the blocks.
//
// The ledger settles a job alone only once. Results that are computed again after a restore are therefore
// paid in a range, or by transfers while the ledger has no ranges.

// A Settlement describes the payment of a job alone.
type Settlement struct {
	// Resolved means that the paid results are in the ledger's set. The other fields are then unset.
	Resolved bool
	// Decision lists the paid results. It is nil if the node lacks the block.
	Decision *ledgerv1.Decision
	// Without that block, these times in Unix microseconds limit the payment's. It is not later than
	// LatestUs, and not later than OpenedUs unless this Settler has sent it.
	LatestUs, OpenedUs int64
}

// settlementOf returns the payment of a job alone, or nil.
func (s *Settler) settlementOf(job string) *Settlement {
	if s.config.Settlement != nil {
		return s.config.Settlement(job)
	}
	if s.settled(job) {
		return &Settlement{LatestUs: 1<<63 - 1, OpenedUs: 1<<63 - 1}
	}
	return nil
}

// pays reports whether the settlement's block shows that it has paid a result.
func (e *Settlement) pays(r *ledgerv1.Result) bool {
	return slices.ContainsFunc(e.Decision.GetAgreeing(), func(paid *ledgerv1.Result) bool {
		return paid.Token == r.Token && bytes.Equal(paid.Worker, r.Worker)
	})
}

// precedes reports whether a settlement without its block is older than a payment's verdict, which follows a
// restore. It has then paid for the job's results in the backup, and for no later one.
func (e *Settlement) precedes(pay *ledgerv1.Deed) bool {
	return offer.RestoredUs(pay.Decision) != 0 && (e.LatestUs < pay.VerdictUs || pay.Tries == 0 && e.OpenedUs < pay.VerdictUs)
}

// removePaid removes the results that the ledger has paid from a payment, and reports whether the ledger has
// settled the job alone. In either case, the payment becomes PartlyPaid.
func (s *Settler) removePaid(pay *ledgerv1.Deed) (settled bool) {
	earlier := s.settlementOf(pay.Job)
	if earlier != nil && !earlier.Resolved && earlier.Decision == nil && !earlier.precedes(pay) && pay.Interrupted && pay.Tries == 0 && !pay.PartlyPaid {
		s.state.Uncertain++
	}
	d := pay.Decision
	before := len(d.Agreeing)
	d.Agreeing = slices.DeleteFunc(d.Agreeing, func(r *ledgerv1.Result) bool {
		return s.resolved(arrivalOf(pay, r).GetNumber()) || s.paidUnnumbered(pay, r, earlier)
	})
	s.voidOmitted(pay)
	pay.PartlyPaid = pay.PartlyPaid || earlier != nil || len(d.Agreeing) < before
	return earlier != nil
}

// paidUnnumbered reports whether a result is paid although the set of resolved results, if the Settler can
// read it, does not say so. The job's earlier settlement may be nil.
func (s *Settler) paidUnnumbered(pay *ledgerv1.Deed, r *ledgerv1.Result, earlier *Settlement) bool {
	arrival := arrivalOf(pay, r)
	switch {
	case arrival.GetPaid():
		return true
	case earlier == nil: // The ledger may have forgotten the settlement sooner than the verdict of a transfer.
		if !pay.Interrupted || s.complete() {
			return false
		}
	case earlier.Resolved:
		return arrival.GetNumber() == 0
	case earlier.Decision == nil:
		if !earlier.precedes(pay) || arrival.GetInBackup() {
			return true
		}
	case offer.RestoredUs(earlier.Decision) == offer.RestoredUs(pay.Decision), earlier.pays(r):
		return true
	}
	return s.config.Transferred != nil && s.config.Transferred(transferLock(pay.Job, r), arrival.GetAfterUs())
}

// Uncertain returns the number of jobs that count as paid although the ledger does not show that. Either the
// node lacks the block of a job that a restore has interrupted, or the log has lost its beginning.
func (s *Settler) Uncertain() uint64 { return s.state.Uncertain }

// queueTransfers queues a TRANSFER for each result of a payment.
func (s *Settler) queueTransfers(pay *ledgerv1.Deed) {
	s.state.Paid++
	for _, r := range pay.Decision.Agreeing {
		d := proto.CloneOf(pay)
		d.Kind = ledgerv1.DeedKind_DEED_KIND_TRANSFER
		d.Decision.Agreeing = []*ledgerv1.Result{r}
		d.Arrivals = slices.DeleteFunc(d.Arrivals, func(a *ledgerv1.Arrival) bool { return a.Slot != r.Slot })
		s.queue(d)
	}
}

// replaceTransfers pays the results of the queued transfers in a range, once there are ranges.
func (s *Settler) replaceTransfers() {
	var transfers []*ledgerv1.Deed
	s.state.Queue = slices.DeleteFunc(s.state.Queue, func(d *ledgerv1.Deed) bool {
		replace := d.Kind == ledgerv1.DeedKind_DEED_KIND_TRANSFER && s.PaysRanges()
		if replace {
			transfers = append(transfers, d)
		}
		return replace
	})
	for _, d := range transfers {
		d.Kind = ledgerv1.DeedKind_DEED_KIND_PAY
		s.pay(d, nil)
	}
}

// LockPrefix begins the name of each escrow that marks a transfer.
const LockPrefix = "recomputed-"

// transferLock returns the name of the escrow that keeps the transfer for a result from being executed twice.
func transferLock(job string, r *ledgerv1.Result) string {
	text := binary.BigEndian.AppendUint64(slices.Concat([]byte(job), r.Worker), r.Token)
	return fmt.Sprintf("%s%.16x", LockPrefix, sha256.Sum256(text))
}

// transferActions returns the actions of a TRANSFER. The first two open an escrow of one micro-unit,
// which makes a repetition fail until it is refunded, claim_blocks later.
func transferActions(d *ledgerv1.Deed) (all []*ledgerv1.Action) {
	for _, r := range d.Decision.GetAgreeing() {
		lock := transferLock(d.Job, r)
		all = append(all,
			&ledgerv1.Action{Kind: &ledgerv1.Action_JobEscrow{JobEscrow: &ledgerv1.JobEscrow{Job: lock, Amount: 1}}},
			&ledgerv1.Action{Kind: &ledgerv1.Action_Refund{Refund: &ledgerv1.Refund{Job: lock, Reason: noVerdict}}},
			&ledgerv1.Action{Kind: &ledgerv1.Action_Transfer{Transfer: &ledgerv1.Transfer{To: r.Worker, Amount: d.Price}}})
	}
	return all
}

// transferred reports whether the ledger has executed a TRANSFER.
func (s *Settler) transferred(d *ledgerv1.Deed) bool {
	return s.config.Transferred != nil && slices.ContainsFunc(d.Decision.GetAgreeing(), func(r *ledgerv1.Result) bool {
		return s.config.Transferred(transferLock(d.Job, r), arrivalOf(d, r).GetAfterUs())
	})
}
