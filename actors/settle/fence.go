package settle

import (
	"slices"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Around the switch of the rules, a state that was lost may have sent the payment of a single job, which
// this state puts into a range. The ledger would execute both. It refuses the single payment once the
// cursor has moved, so this state first sends an empty range, the fence. After that, the ledger shows
// for good which jobs were settled alone, and they leave the open range.

// maxFencedVerdicts limits the open range while it waits for the fence, because it cannot use pages.
const maxFencedVerdicts = 128 * pageVerdicts

// Fence tells the Settler that another state may have read further in the log, and sent payments.
func (s *Settler) Fence() {
	s.state.Fence = true
	s.closeFence()
}

// fenced reports whether the open range must wait for the first part of a range to be executed.
func (s *Settler) fenced() bool {
	return s.state.Fence && s.PaysRanges() && s.state.Ranges.Cursor == nil
}

func (s *Settler) fenceFull() bool {
	return s.fenced() && len(s.state.Ranges.Open.Verdicts) >= maxFencedVerdicts
}

// closeFence makes an empty range, which ends at the start of the log, if the open range waits for one.
func (s *Settler) closeFence() {
	if r := s.state.Ranges; s.fenced() && r.Closed == nil && r.Open.Jobs > 0 {
		r.Closed = &ledgerv1.PendingRange{End: &ledgerv1.RangeEnd{Mark: markOf(nil)}}
	}
}

// removeSettled removes the jobs from the open range that the ledger has settled alone since they were added.
func (s *Settler) removeSettled() {
	open := s.state.Ranges.Open
	open.Verdicts = slices.DeleteFunc(open.Verdicts, func(v *ledgerv1.Verdict) bool {
		if v.PartlyPaid || !s.settled(v.Job) {
			return false
		}
		if s.settlementAcrossRestore(v.Job, v.RestoredUs) != nil { // It may be for other results.
			s.state.Uncertain++
			return false
		}
		s.deduct(v)
		open.Jobs--
		s.state.Paid++
		return true
	})
}
