package settle

import (
	"slices"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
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

// maxCompletingEnds limits the result of completingEnds. The void results state the ends of the earlier branches.
const maxCompletingEnds = 64

// completingEnds returns the ends of the last branches if the closed range completes the set, so that the ledger
// has the extent of the log to which that applies.
func (s *Settler) completingEnds() (ends []*ledgerv1.Resolution) {
	if s.complete() || !s.state.Ranges.Closed.Complete {
		return nil
	}
	branches := s.numbering().Branches
	for _, b := range branches[max(len(branches)-maxCompletingEnds, 0):] {
		ends = s.numbering().appendBranch(ends, b)
	}
	return ends
}

func (s *Settler) complete() bool { return s.state.Ranges.GetCursor().GetComplete() }

// Remembers reports whether the ledger shows the payments that follow from the next fact, however old that is.
// If not, the caller MUST use Pass for a fact that is older than the ledger's records of single jobs.
func (s *Settler) Remembers(next events.Fact) bool {
	verdict, ok := next.(*eventv1.TaskVerified)
	if !s.complete() || !ok || verdict.AtUs > s.state.Ranges.Cursor.CompleteUs {
		return s.complete()
	}
	// The state that has completed the set may have read another branch, which lacks this verdict.
	b := lastOf(s.numbering().Branches)
	return b == nil || b.End.Results <= s.config.Resolved().End(b.Id).GetResults()
}
