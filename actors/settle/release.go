package settle

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// maxReleased is the number of released payments in the queue at which no more are released. Other
// operations do not count, so neither kind can keep the other out of the queue.
const maxReleased = 2 * pagePayments

func paymentsDue(p *ledgerv1.HeldPipeline) bool { return p.Ended && holdsPayments(p) }

// Releasable reports whether Release has work to do.
func (s *Settler) Releasable() bool { return slices.ContainsFunc(s.state.Pipelines, s.releasable) }

// releasable reports whether p has payments that are due, and whether there is room for a page of them.
func (s *Settler) releasable(p *ledgerv1.HeldPipeline) bool {
	if !paymentsDue(p) || s.PaysRanges() && !s.rangeHasRoom() {
		return false
	}
	if p.Id == backlog && s.queuedUnfunded() >= maxReleased {
		return false // The payments would return to the backlog.
	}
	return s.queuedReleased() < maxReleased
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
// stored a later result of Encode. An error concerns one pipeline and leaves the Settler usable.
func (s *Settler) Release(read func(name [32]byte) ([]byte, error)) (used [][32]byte, failure error) {
	corrected := map[string]bool{}
	for _, job := range s.state.Corrected {
		corrected[job] = true
	}
	served := map[*ledgerv1.HeldPipeline]int{} // 1 for a pipeline that has had its turn
	for _, p := range slices.Clone(s.state.Pipelines) {
		if !s.releasable(p) {
			continue
		}
		served[p] = 1
		payments, pages, err := takePayments(p, read)
		if err != nil {
			failure = fmt.Errorf("reading the held payments of pipeline %s: %w", p.Id, err)
			continue
		}
		used = append(used, pages...)
		for _, pay := range payments {
			s.releasePayment(p, pay, corrected[pay.Job])
		}
	}
	slices.SortStableFunc(s.state.Pipelines, func(a, b *ledgerv1.HeldPipeline) int { return served[a] - served[b] })
	s.forgetPipelines()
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
	payments, err := readPage(name, read)
	if err != nil {
		return nil, nil, err
	}
	p.Pages = p.Pages[1:]
	return payments, [][32]byte{name}, nil
}

// releasePayment queues a held payment for those of its workers that p still trusts, and schedules its slash.
func (s *Settler) releasePayment(p *ledgerv1.HeldPipeline, pay *ledgerv1.Deed, corrected bool) {
	d := pay.Decision
	if n := removeDistrusted(p, d); n > 0 {
		s.state.Forfeited += uint64(n)
		offer.Forfeit.Set(d)
		s.voidOmitted(pay)
	}
	if len(d.Agreeing) == 0 && !pay.PartlyPaid {
		return
	}
	if corrected {
		s.state.Unpaid++
		s.voidAll(pay)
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
