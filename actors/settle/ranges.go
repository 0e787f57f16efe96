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
// The ledger's cursor is the only record of what has been paid. It passes a position of the log only
// when every payment that was due up to there has been made, also the payments for single jobs.

// Limits on a range.
const (
	pageVerdicts = 512 // verdicts in a page, which then has about 70 KB
	// largePages is the size at which a range should be closed, so that a claim can hold all its pages.
	largePages = 512
	// The open range grows while the previous one cannot be paid. These limits bound its memory.
	maxOpenPages  = 4096
	maxOpenPayees = 1 << 17
	// stuckTries is the number of attempts after which a range no longer waits for a payment that its
	// escrow does not cover. The escrow shows that the job is unpaid, wherever the cursor is.
	stuckTries = 3
)

// MaxAcknowledged is the number of jobs that Acknowledge accepts at once. They fit into a transaction.
const MaxAcknowledged = 350

// StartRanges makes the Settler pay for ranges. The ledger's rules MUST allow that, and KnowsProgress MUST
// be true. If the ledger has a cursor for the sender, the Settler MUST be new, and found MUST have read
// the whole log. Otherwise found is nil.
func (s *Settler) StartRanges(found *Locator) {
	s.state.Ranges = &ledgerv1.Ranges{Open: new(ledgerv1.PendingRange)}
	if found != nil {
		s.state.Ranges.Cursor = found.cursor
		s.state.Ranges.Replay = found.replay()
	}
}

// PaysRanges reports whether StartRanges has been called.
func (s *Settler) PaysRanges() bool { return s.state.Ranges != nil }

// addVerdict adds a payment to the open range.
func (s *Settler) addVerdict(pay *ledgerv1.Deed) {
	d, open := pay.Decision, s.state.Ranges.Open
	v := &ledgerv1.Verdict{
		Job: d.Job, Checksum: d.Checksum, FirstSlot: d.FirstSlot, Price: pay.Price,
		Forfeit: offer.Forfeit.In(d), RestoredUs: offer.RestoredUs(d), PartlyPaid: pay.PartlyPaid,
	}
	for _, r := range d.Agreeing {
		v.Workers = append(v.Workers, r.Worker)
		p := s.payees[string(r.Worker)]
		if p == nil {
			p = &ledgerv1.Payee{Worker: r.Worker}
			s.payees[string(r.Worker)] = p
			open.Payees = append(open.Payees, p)
		}
		p.Amount = min(p.Amount+pay.Price, ledger.MaxSupply)
		p.Results++
	}
	open.Verdicts = append(open.Verdicts, v)
	open.Jobs++
	s.closeFence()
}

// removeVerdict removes a job from the open range, unless its verdict is already in a page.
func (s *Settler) removeVerdict(job string) {
	open := s.state.Ranges.GetOpen()
	i := slices.IndexFunc(open.GetVerdicts(), func(v *ledgerv1.Verdict) bool { return v.Job == job })
	if i < 0 {
		return
	}
	s.deduct(open.Verdicts[i])
	open.Verdicts = slices.Delete(open.Verdicts, i, i+1)
	open.Jobs--
	s.state.Unpaid++
}

// deduct removes a verdict's amounts from the payees of the open range.
func (s *Settler) deduct(v *ledgerv1.Verdict) {
	for _, worker := range v.Workers {
		p := s.payees[string(worker)]
		p.Results--
		p.Amount = max(p.Amount-min(p.Amount, v.Price), p.Results)
	}
}

// RangeStatus describes the ranges that are not paid yet.
type RangeStatus struct {
	Open, Closed uint64 // numbers of jobs
	Closable     bool   // CloseRange would close a range
	Large        bool   // the open range should be closed without waiting for more jobs
	Full         bool   // the caller SHOULD pass no more facts to Hear until the open range is closed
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
		Large:    len(r.Open.Pages) >= largePages,
		Full:     r.Replay == nil && (len(r.Open.Pages) >= maxOpenPages || len(r.Open.Payees) >= maxOpenPayees || s.fenceFull()),
		Sealable: s.partDue(),
	}
}

// closable reports whether the open range can end at the current position. It cannot end within the
// payments of one pipeline, because the cursor could not say which of them were made.
func (s *Settler) closable() bool {
	r := s.state.Ranges
	return r != nil && r.Open.Jobs > 0 && r.Closed == nil && r.Replay == nil && !s.Releasing() &&
		keyOf(markOf(s.state.Progress)) != keyOf(r.Cursor.GetPaid().GetMark())
}

// CloseRange ends the open range at the current position, if RangeStatus.Closable is true.
func (s *Settler) CloseRange() {
	if s.closable() {
		s.closeRange(s.rangeEnd())
	}
}

func (s *Settler) closeRange(end *ledgerv1.RangeEnd) {
	r := s.state.Ranges
	r.Closed = r.Open
	r.Open = new(ledgerv1.PendingRange)
	clear(s.payees)
	r.Closed.End = end
	r.Closed.Payees = slices.DeleteFunc(r.Closed.Payees, func(p *ledgerv1.Payee) bool {
		return p.Results == 0 || bytes.Compare(p.Worker, r.Cursor.GetLastWorker()) <= 0
	})
	slices.SortFunc(r.Closed.Payees, func(a, b *ledgerv1.Payee) int { return bytes.Compare(a.Worker, b.Worker) })
	for d := range s.pending() {
		d.BeforeRange = d.Kind == ledgerv1.DeedKind_DEED_KIND_PAY
	}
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
	if s.fenced() {
		return nil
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

// partDue reports whether the next part of the closed range should be queued.
func (s *Settler) partDue() bool {
	r := s.state.Ranges
	if r.GetClosed() == nil {
		return false
	}
	return s.findPending(func(d *ledgerv1.Deed) bool {
		stuck := d.Escrow == 0 && d.Tries >= stuckTries && s.escrowed(d.Job)
		return d.BeforeRange && !stuck || d.Part.GetSequence() > r.Cursor.GetSequence()
	}) == nil
}

// queuePart queues the next part of the closed range, if it is due.
func (s *Settler) queuePart() {
	if s.partDue() && s.state.Ranges.Closed.Root != nil {
		s.queue(&ledgerv1.Deed{Kind: ledgerv1.DeedKind_DEED_KIND_RANGE, Part: s.nextPart()})
	}
}

// nextPart returns the part of the closed range that continues the cursor.
func (s *Settler) nextPart() *ledgerv1.RangeSettlement {
	cursor, closed := s.state.Ranges.Cursor, s.state.Ranges.Closed
	part := &ledgerv1.RangeSettlement{
		Sequence: cursor.GetSequence() + 1, PreviousHeight: cursor.GetHeight(), Start: cursor.GetPaid().GetMark(),
		Root: closed.Root, Pages: uint32(len(closed.Pages)), AfterWorker: cursor.GetLastWorker(),
	}
	if cursor.GetPartial() == nil {
		part.End = closed.End
	}
	const framing = 2 // the tag and the length of a payee
	size := proto.Size(part)
	for _, p := range closed.Payees {
		size += framing + proto.Size(p)
		if size > maxActionBytes {
			return part
		}
		part.Payees = append(part.Payees, p)
	}
	part.Last = true
	return part
}

// Observe compares the ledger's cursor, which may be nil, with the Settler's state, and takes note of an
// executed part. It returns false if the ledger has executed a part that this state does not know, as
// when the state is an old copy. The caller MUST then replace the Settler with a new one.
func (s *Settler) Observe(cursor *ledgerv1.Cursor) bool {
	r := s.state.Ranges
	known := r.GetCursor().GetSequence()
	switch {
	case cursor == nil || cursor.Sequence < known: // The local chain may be catching up.
		return true
	case cursor.Sequence == known:
		return bytes.Equal(cursor.Part, r.GetCursor().GetPart())
	case r.GetClosed().GetRoot() == nil:
		return false
	}
	part := s.nextPart()
	id := ledger.PartID(part)
	if !bytes.Equal(cursor.Part, id[:]) {
		return false
	}
	if s.fenced() {
		s.removeSettled()
	}
	r.Cursor = cursor
	r.Closed.Payees = r.Closed.Payees[len(part.Payees):]
	if part.Last {
		s.state.Paid += r.Closed.Jobs
		r.Closed = nil
	}
	s.state.Queue = slices.DeleteFunc(s.state.Queue, s.executedPart)
	return true
}

// executedPart reports whether d is a part of a range that the cursor has passed.
func (s *Settler) executedPart(d *ledgerv1.Deed) bool {
	return d.Part != nil && d.Part.Sequence <= s.state.Ranges.GetCursor().GetSequence()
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
	if r.Open == nil || r.Replay != nil && (r.Cursor == nil || r.Closed != nil) {
		return false
	}
	for _, p := range r.Open.Payees {
		s.payees[string(p.Worker)] = p
	}
	unknown := func(worker []byte) bool { return s.payees[string(worker)] == nil }
	return !slices.ContainsFunc(r.Open.Verdicts, func(v *ledgerv1.Verdict) bool { return slices.ContainsFunc(v.Workers, unknown) })
}
