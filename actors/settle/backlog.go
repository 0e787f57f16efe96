package settle

import (
	"slices"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// The log is the queue of settlement, so the caller normally stops reading when payments pile up. It must
// read on while open jobs have an escrow, because those can be paid without further funds. The payments that
// have to wait then go to the backlog, which is stored in pages like the payments of a pipeline that has ended.

// backlog is the ID of the backlog among the pipelines.
const backlog = ""

// maxUnfunded is the number of queued payments that may wait for funds while open jobs have an escrow. Release
// alone does not exceed it, and the caller's limit on the queue MUST be higher.
const maxUnfunded = maxReleased + pagePayments

// Backlog returns the number of payments that are due, but have no place in the queue or the open range.
func (s *Settler) Backlog() int { return heldPayments(s.pipelines[backlog]) }

// Congested reports whether the caller SHOULD pass no more facts to Hear until some payments have been made.
// It does not consider the length of the queue.
func (s *Settler) Congested() bool {
	full := s.rangeFull() || s.Backlog() >= pagePayments || len(s.state.Ranges.GetOpen().GetVoid()) >= maxVoidRuns
	return full && !s.holdsEscrows()
}

// holdsEscrows reports whether the ledger has an escrow for an open job.
func (s *Settler) holdsEscrows() bool {
	for _, j := range s.jobs {
		if j.Escrowed && s.escrowed(j.Id) {
			return true
		}
	}
	return false
}

// queuedUnfunded returns the number of queued payments that need funds from the balance.
func (s *Settler) queuedUnfunded() (n int) {
	for _, d := range s.state.Queue {
		if opensEscrow(d) {
			n++
		}
	}
	return n
}

// deferUnfunded moves the payments beyond maxUnfunded from the queue to the backlog, if open jobs have an escrow.
func (s *Settler) deferUnfunded() {
	if s.queuedUnfunded() <= maxUnfunded || !s.holdsEscrows() {
		return
	}
	seen := 0
	deferred := map[string]*ledgerv1.Deed{}
	s.state.Queue = slices.DeleteFunc(s.state.Queue, func(d *ledgerv1.Deed) bool {
		if !opensEscrow(d) {
			return false
		}
		seen++
		if seen <= maxUnfunded {
			return false
		}
		d.Alone = true
		deferred[d.Job] = d
		s.hold(backlog, d)
		return true
	})
	s.state.Doubts = slices.DeleteFunc(s.state.Doubts, func(slash *ledgerv1.Deed) bool {
		pay := deferred[slash.Job]
		if pay != nil {
			pay.Then = slash // A slash must follow its payment.
		}
		return pay != nil
	})
}
