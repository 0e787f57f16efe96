package settle

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// This file pays for ranges of the log. A range goes through these states:
//
//	open --CloseRange--> closed --StoreVerdicts--> stored --Seal, Observe, for each part--> paid
//
// Each part names the results that it pays, so a range can end at any payment, and can be given up after
// any part.

// Limits on a range.
const (
	pageVerdicts = 512 // verdicts in a page, which then has about 70 KB
	maxPages     = 512 // a claim can hold that many
	maxPayees    = 1 << 17
	// maxPayeeBytes limits PendingPayee.bytes, so that each payee fits into a part.
	maxPayeeBytes = 48 << 10
)

// MaxAcknowledged is the number of jobs that Acknowledge accepts at once. They fit into a transaction.
const MaxAcknowledged = 350

// PaysRanges reports whether StartRanges has been called.
func (s *Settler) PaysRanges() bool { return s.state.Ranges != nil }

// addVerdict adds a payment to the open range.
func (s *Settler) addVerdict(pay *ledgerv1.Deed) {
	d, open := pay.Decision, s.state.Ranges.Open
	v := &ledgerv1.Verdict{
		Job: d.Job, Checksum: d.Checksum, FirstSlot: d.FirstSlot, Price: pay.Price,
		Forfeit: offer.Forfeit.In(d), RestoredUs: offer.RestoredUs(d), PartlyPaid: pay.PartlyPaid, SubmittedUs: offer.SubmittedUs(d),
	}
	for _, r := range d.Agreeing {
		v.Workers = append(v.Workers, r.Worker)
		p := s.payees[string(r.Worker)]
		if p == nil {
			p = &ledgerv1.PendingPayee{Payee: &ledgerv1.Payee{Worker: r.Worker}}
			s.payees[string(r.Worker)] = p
			open.Payees = append(open.Payees, p)
		}
		p.Payee.Amount = min(p.Payee.Amount+pay.Price, ledger.MaxSupply)
		p.Payee.Results++
		if number := arrivalOf(pay, r).GetNumber(); number != 0 {
			p.Bytes += uint32(resultBytes + s.numbering().framingBytes(lastOf(p.Numbers), number))
			p.Numbers = append(p.Numbers, number)
		}
		open.Full = open.Full || p.Bytes >= maxPayeeBytes
	}
	open.Verdicts = append(open.Verdicts, v)
	open.Jobs++
}

// rangeFull reports whether the open range has reached a limit.
func (s *Settler) rangeFull() bool {
	open := s.state.Ranges.GetOpen()
	return open.GetFull() || open.GetJobs() >= maxPages*pageVerdicts || len(open.GetPayees()) >= maxPayees
}

func (s *Settler) rangeHasRoom() bool { return !s.rangeFull() && !s.fenced() }

// removeVerdict removes a job from the open range, unless its verdict is already in a page.
func (s *Settler) removeVerdict(job string) {
	open := s.state.Ranges.GetOpen()
	i := slices.IndexFunc(open.GetVerdicts(), func(v *ledgerv1.Verdict) bool { return v.Job == job })
	if i < 0 {
		return
	}
	for _, worker := range open.Verdicts[i].Workers { // The payees keep the numbers, which resolves them.
		p := s.payees[string(worker)].Payee
		p.Results--
		p.Amount = max(p.Amount-min(p.Amount, open.Verdicts[i].Price), p.Results)
	}
	open.Verdicts = slices.Delete(open.Verdicts, i, i+1)
	open.Jobs--
	s.state.Unpaid++
}

// RangeStatus describes the ranges that are not paid yet.
type RangeStatus struct {
	Open, Closed uint64 // numbers of jobs
	Closable     bool   // CloseRange would close a range
	Full         bool   // the open range should be closed without waiting for more jobs
	Sealable     bool   // Seal would send a part of the closed range, once StoreVerdicts has succeeded
}

// Ranges returns the status of the unpaid ranges.
func (s *Settler) Ranges() RangeStatus {
	r := s.state.Ranges
	if r == nil {
		return RangeStatus{}
	}
	return RangeStatus{
		Open:     r.Open.Jobs,
		Closed:   r.Closed.GetJobs(),
		Closable: s.closable(),
		Full:     s.rangeFull(),
		Sealable: s.partDue(),
	}
}

// closable reports whether the open range can be closed, and has a reason to be.
func (s *Settler) closable() bool {
	r := s.state.Ranges
	switch {
	case r == nil || r.Closed != nil:
		return false
	case r.Open.Jobs > 0 || len(r.Open.Void) >= 2*flushVoidRuns:
		return true
	case s.rangeFull():
		return true
	case s.complete() || s.state.Paid == 0 && !slices.ContainsFunc(s.state.Pipelines, holdsPayments):
		return false
	}
	return s.fenced() || s.completes()
}

// CloseRange ends the open range, if RangeStatus.Closable is true.
func (s *Settler) CloseRange() {
	if !s.closable() {
		return
	}
	r := s.state.Ranges
	r.Open.Payees = slices.DeleteFunc(r.Open.Payees, func(p *ledgerv1.PendingPayee) bool {
		if p.Payee.Results > 0 {
			return false
		}
		for _, number := range p.Numbers {
			s.void(number)
		}
		return true
	})
	slices.SortFunc(r.Open.Payees, func(a, b *ledgerv1.PendingPayee) int { return bytes.Compare(a.Payee.Worker, b.Payee.Worker) })
	r.Open.TimeUs = s.state.VerdictUs
	r.Open.Complete = s.completes()
	r.Closed = r.Open
	r.Open = new(ledgerv1.PendingRange)
	clear(s.payees)
}

// StoreVerdicts moves verdicts from the Settler's state to pages, and computes the root of a closed
// range. It calls write with each page and its SHA-256, and with the concatenated hashes of a range's
// pages and their root. When write returns nil, the content MUST be durable.
func (s *Settler) StoreVerdicts(write func(name [32]byte, content []byte) error) error {
	r := s.state.Ranges
	if r == nil {
		return nil
	}
	if closed := r.Closed; closed != nil && closed.Root == nil {
		if err := storePages(closed, 1, write); err != nil {
			return err
		}
		root := seal.Root(closed.Pages)
		if err := write(root, bytes.Join(closed.Pages, nil)); err != nil {
			return fmt.Errorf("storing the list of a range's verdicts: %w", err)
		}
		closed.Root = root[:]
	}
	return storePages(r.Open, pageVerdicts, write)
}

// UnpaidVerdicts returns the names that StoreVerdicts has written for the open range and for the closed one.
func (s *Settler) UnpaidVerdicts() (open, closed [][32]byte) {
	names := func(r *ledgerv1.PendingRange) (all [][32]byte) {
		for _, name := range append(slices.Clip(r.GetPages()), r.GetRoot()) {
			if len(name) == sha256.Size {
				all = append(all, [32]byte(name))
			}
		}
		return all
	}
	return names(s.state.Ranges.GetOpen()), names(s.state.Ranges.GetClosed())
}

// storePages moves verdicts of r to pages for as long as it has the given number of them.
func storePages(r *ledgerv1.PendingRange, least int, write func([32]byte, []byte) error) error {
	for len(r.Verdicts) >= least {
		n := min(len(r.Verdicts), pageVerdicts)
		page, err := proto.MarshalOptions{Deterministic: true}.Marshal(&ledgerv1.VerdictPage{Verdicts: r.Verdicts[:n]})
		if err != nil {
			return fmt.Errorf("encoding verdicts: %w", err)
		}
		name := sha256.Sum256(page)
		if err := write(name, page); err != nil {
			return fmt.Errorf("storing verdicts: %w", err)
		}
		r.Pages = append(r.Pages, name[:])
		r.Verdicts = slices.Delete(r.Verdicts, 0, n)
	}
	return nil
}

// Acknowledge queues an Acknowledgement of at most MaxAcknowledged jobs. It has no effect unless the
// Settler pays for ranges.
func (s *Settler) Acknowledge(jobs []*ledgerv1.AcknowledgedJob) {
	if s.PaysRanges() && len(jobs) > 0 {
		s.queue(&ledgerv1.Deed{Kind: ledgerv1.DeedKind_DEED_KIND_ACKNOWLEDGE, Acknowledgement: &ledgerv1.Acknowledgement{Jobs: jobs}})
	}
}

// indexPayees fills s.payees from a decoded state, and reports whether its ranges are well formed.
func (s *Settler) indexPayees() bool {
	r := s.state.Ranges
	if r == nil {
		return true
	}
	if r.Open == nil || !validNumbering(r.Numbering) || !validRange(r.Open) || r.Closed != nil && !validRange(r.Closed) {
		return false
	}
	for _, p := range r.Open.Payees {
		s.payees[string(p.Payee.Worker)] = p
	}
	unknown := func(worker []byte) bool { return s.payees[string(worker)] == nil }
	return !slices.ContainsFunc(r.Open.Verdicts, func(v *ledgerv1.Verdict) bool { return slices.ContainsFunc(v.Workers, unknown) })
}

func validRange(r *ledgerv1.PendingRange) bool {
	empty := func(p *ledgerv1.PendingPayee) bool { return p.Payee == nil }
	return len(r.Void)%2 == 0 && slices.IsSorted(r.Void) && !slices.ContainsFunc(r.Payees, empty) && len(r.Part.GetPayees()) <= len(r.Payees)
}
