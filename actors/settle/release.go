package settle

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// maxReleased is the number of released payments in the queue at which no more are released. Other
// operations do not count, so neither kind can keep the other out of the queue.
const maxReleased = 2 * pagePayments

func paymentsDue(p *ledgerv1.HeldPipeline) bool { return p.Ended && holdsPayments(p) }

// Releasable reports whether Release has work to do.
func (s *Settler) Releasable() bool {
	return slices.ContainsFunc(s.state.Pipelines, paymentsDue) && s.queuedReleased() < maxReleased && !s.fenceFull()
}

// Releasing reports whether payments have to be released before the next fact. A cursor says that all
// payments up to a fact were made, so with ranges they must become due with the same fact whenever
// the log is read.
func (s *Settler) Releasing() bool {
	return s.PaysRanges() && slices.ContainsFunc(s.state.Pipelines, paymentsDue)
}

func (s *Settler) queuedReleased() (n int) {
	for _, d := range s.state.Queue {
		if d.Released {
			n++
		}
	}
	return n
}

// Release queues held payments of the pipelines that have ended, at most one page of each. Pipelines
// take turns if the queue has no capacity for all. The function read returns a page that Spill wrote.
//
// Release returns the names of the pages that it has used up. The caller MUST keep them until it has
// stored a later result of Encode. An error concerns one pipeline. With ranges it keeps Releasing true,
// so the caller SHOULD replace the Settler if the page is lost.
func (s *Settler) Release(read func(name [32]byte) ([]byte, error)) (used [][32]byte, failure error) {
	corrected := map[string]bool{}
	for _, job := range s.state.Corrected {
		corrected[job] = true
	}
	var waiting, served []*ledgerv1.HeldPipeline
	queued := s.queuedReleased()
	for _, p := range s.state.Pipelines {
		if !paymentsDue(p) || queued >= maxReleased {
			waiting = append(waiting, p)
			continue
		}
		served = append(served, p)
		payments, pages, err := takePayments(p, read)
		if err != nil {
			failure = fmt.Errorf("reading the held payments of pipeline %s: %w", p.Id, err)
			continue
		}
		used = append(used, pages...)
		queued += len(payments)
		for _, pay := range payments {
			s.releasePayment(p, pay, corrected[pay.Job])
		}
	}
	s.state.Pipelines = append(waiting, served...)
	s.forgetPipelines()
	s.advanceReplay(s.state.Position)
	return used, failure
}

// takePayments removes up to pagePayments of the oldest payments from p. It also returns the name of
// their page, if they were in one.
func takePayments(p *ledgerv1.HeldPipeline, read func([32]byte) ([]byte, error)) ([]*ledgerv1.Deed, [][32]byte, error) {
	if len(p.Pages) == 0 {
		n := min(len(p.Payments), pagePayments)
		payments := slices.Clone(p.Payments[:n])
		p.Payments = slices.Delete(p.Payments, 0, n)
		return payments, nil, nil
	}
	name := [32]byte(p.Pages[0])
	encoded, err := read(name)
	if err != nil {
		return nil, nil, err
	}
	page := new(ledgerv1.PaymentPage)
	if sha256.Sum256(encoded) != name || proto.Unmarshal(encoded, page) != nil {
		return nil, nil, fmt.Errorf("%w: page %x has changed", ErrCheckpoint, name)
	}
	p.Pages = p.Pages[1:]
	return page.Payments, [][32]byte{name}, nil
}

// releasePayment queues a held payment for those of its workers that p still trusts, and schedules its slash.
func (s *Settler) releasePayment(p *ledgerv1.HeldPipeline, pay *ledgerv1.Deed, corrected bool) {
	d := pay.Decision
	if n := removeDistrusted(p, d); n > 0 {
		s.state.Forfeited += uint64(n)
		offer.Forfeit.Set(d)
	}
	if len(d.Agreeing) == 0 {
		return
	}
	if corrected {
		s.state.Unpaid++
		return
	}
	if !payable(d) {
		// Without a quorum, the ledger pays only on the sender's own authority.
		d.Basis = eventv1.VerdictBasis_VERDICT_BASIS_REFEREE
		d.Referee = true
		offer.Sampled.Set(d)
	}
	slash := pay.Then
	pay.Then = nil
	pay.Released = true
	pay.Escrow = s.escrowAmount(pay.Price, len(d.Agreeing))
	if slash != nil {
		// A distrusted worker neither counts as a witness nor receives a share of the penalty.
		removeDistrusted(p, slash.Decision)
		if !slashable(slash.Decision) {
			slash = nil
		}
	}
	s.pay(pay, slash)
}

// removeDistrusted removes the workers that p distrusts from d.Agreeing, and returns their number.
func removeDistrusted(p *ledgerv1.HeldPipeline, d *ledgerv1.Decision) int {
	before := len(d.Agreeing)
	d.Agreeing = slices.DeleteFunc(d.Agreeing, func(r *ledgerv1.Result) bool {
		_, found := slices.BinarySearchFunc(p.Distrusted, r.Worker, bytes.Compare)
		return found
	})
	return before - len(d.Agreeing)
}
