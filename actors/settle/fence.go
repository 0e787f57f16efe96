package settle

import (
	"slices"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// A payment under version 1 of the rules names no result numbers, so the ledger's set does not exclude a second
// one. Two steps end that period:
//
//	the fence      The ledger refuses payments without numbers once the sender has a cursor. A state that may
//	               not know all of them pays no range before that, and sends an empty one first.
//	completion     The state has voided the results of all those payments, and says so in a range. From then
//	               on, the set alone shows what is paid, however old it is.

// Fence tells the Settler that another state may have read the log, and sent payments.
func (s *Settler) Fence() {
	s.state.Fence = true
	s.state.Behind = true
}

// Behind reports whether CaughtUp has yet to follow a call of Fence.
func (s *Settler) Behind() bool { return s.state.Behind }

// CaughtUp tells the Settler that it has read every fact that the log had when Fence was called.
func (s *Settler) CaughtUp() {
	s.state.Behind = false
	s.markUnnumbered()
}

// markUnnumbered notes that a transaction without result numbers may make any of the pending payments.
func (s *Settler) markUnnumbered() {
	for d := range s.pending() {
		d.Unnumbered = len(d.Arrivals) > 0
	}
}

// fenced reports whether payments in ranges must wait for the sender's first part.
func (s *Settler) fenced() bool {
	return s.state.Fence && s.PaysRanges() && s.state.Ranges.Cursor == nil
}

// completes reports whether the ledger's set will be complete after the open range.
func (s *Settler) completes() bool {
	if s.state.Behind || s.fenced() || slices.ContainsFunc(s.state.Pipelines, paymentsDue) {
		return false
	}
	return s.findPending((*ledgerv1.Deed).GetUnnumbered) == nil
}

// Complete reports whether the ledger's set of resolved results shows every payment, however old it is.
func (s *Settler) Complete() bool { return s.state.Ranges.GetCursor().GetComplete() }
