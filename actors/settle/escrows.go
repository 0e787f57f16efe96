package settle

import (
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors/ledger"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// planEscrows adapts the queue to the escrows that the ledger has and that the balance covers. It returns
// the jobs whose escrows are in flight, and whose other operations must wait for the outcome.
//
// A transaction is atomic, and its receipt names only the first operation that failed. Learning of missing
// escrows from receipts would therefore take a block and a fee for each, and hold up the funded payments.
func (s *Settler) planEscrows() (undecided map[string]bool) {
	if s.config.Escrow == nil {
		return nil
	}
	undecided = map[string]bool{}
	needed := s.unfunded()
	for _, t := range s.state.Sent {
		for _, d := range t.Deeds {
			if d.Kind == ledgerv1.DeedKind_DEED_KIND_ESCROW {
				undecided[d.Job] = true
				needed = min(needed+d.Escrow, ledger.MaxSupply)
			}
		}
	}
	s.dropNeedlessEscrows(needed, undecided)
	for _, d := range s.state.Queue {
		switch {
		case d.Kind != ledgerv1.DeedKind_DEED_KIND_PAY || undecided[d.Job]:
		case s.escrowed(d.Job):
			d.Escrow = 0
		case d.Escrow == 0:
			d.Escrow = s.escrowAmount(d.Price, len(d.Decision.GetAgreeing()))
		}
	}
	return undecided
}

// dropNeedlessEscrows removes the queued escrows of jobs that have ended, and those that the balance does
// not cover in addition to the amount that is needed already and the unpaid ranges. Their refunds go with them.
//
// Escrows take at most half of the funds, so the balance must also stay as large as their sum. The rest pays
// the fees and the other jobs, even if the escrows stay locked for days or wait for their refund.
func (s *Settler) dropNeedlessEscrows(needed uint64, inFlight map[string]bool) {
	isEscrow := func(d *ledgerv1.Deed) bool { return d.Kind == ledgerv1.DeedKind_DEED_KIND_ESCROW }
	if !slices.ContainsFunc(s.state.Queue, isEscrow) {
		return
	}
	maps.DeleteFunc(s.state.Escrows, func(job string, _ uint64) bool { return !inFlight[job] && !s.escrowed(job) })
	for _, amount := range s.state.Escrows {
		needed = min(needed+amount, ledger.MaxSupply)
	}
	for _, p := range slices.Concat(s.state.Ranges.GetClosed().GetPayees(), s.state.Ranges.GetOpen().GetPayees()) {
		needed = min(needed+s.escrowAmount(p.Payee.Amount, 1), ledger.MaxSupply)
	}
	dropped := map[string]bool{}
	s.state.Queue = slices.DeleteFunc(s.state.Queue, func(d *ledgerv1.Deed) bool {
		if !isEscrow(d) {
			return d.Kind == ledgerv1.DeedKind_DEED_KIND_REFUND && dropped[d.Job]
		}
		if s.escrowed(d.Job) {
			return true
		}
		j := s.jobs[d.Job]
		sum := min(needed+2*d.Escrow, ledger.MaxSupply)
		if j.GetEscrowed() && s.affordable(sum, nil) {
			needed = sum
			s.countEscrow(d.Job, d.Escrow)
			return false
		}
		if j != nil {
			j.Escrowed = false
		}
		dropped[d.Job] = true
		return true
	})
}

// countEscrow makes an escrow count towards the limit of half the funds, until it has left the ledger.
func (s *Settler) countEscrow(job string, amount uint64) {
	if s.state.Escrows == nil {
		s.state.Escrows = map[string]uint64{}
	}
	s.state.Escrows[job] = amount
}
