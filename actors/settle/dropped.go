package settle

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Results are numbered by counting them, so a gap in the log must say what the numbering would have learnt from its
// facts. A restore is never dropped, so no gap contains one.
//
// A gap has the keys of its first and its last result only. That suffices for a branch that begins with the log or after
// a restore. An unrecorded branch may begin with any result, so Needs keeps the job of that result in the log. History
// can also be dropped without Needs, after the orchestrator has left its ledger. The ledger therefore has a mark for each
// branch that an unrecorded one has left, and a gap that could hide the beginning of that one is refused.

// ErrGap means that the results after a gap cannot be numbered, and so cannot be compared with those that are paid.
var ErrGap = errors.New("the dropped results are not those that the ledger has paid, so later ones could be paid twice; " +
	"restore a backup from before they were dropped")

// maxSubtreeLeaves is the number of leaves in the largest subtree of a gap.
const maxSubtreeLeaves = 256

// NoteDropped adds the next fact of a gap to its summary. Only facts of the NumberedTypes change it.
func NoteDropped(gap *eventv1.DroppedResults, stream string, fact events.Fact) {
	switch f := fact.(type) {
	case *eventv1.TaskVerified:
		JoinDropped(gap, &eventv1.DroppedResults{EndVerdictUs: f.AtUs, LastVerdictUs: f.AtUs})
	case *eventv1.AssignmentDispatched:
		gap.EndDeadlineUs = max(gap.EndDeadlineUs, f.AckDeadlineUs)
	case *eventv1.ResultReturned:
		key := keyOf(stream, f.Attestation)
		JoinDropped(gap, &eventv1.DroppedResults{Count: 1, FirstKey: key[:], LastKey: key[:]})
	}
}

// JoinDropped adds the summary of the directly following gap, which may be nil, to that of a gap.
func JoinDropped(gap, next *eventv1.DroppedResults) {
	if next.GetCount() > 0 {
		if gap.Count == 0 {
			gap.FirstKey = next.FirstKey
		}
		gap.Count += next.Count
		gap.LastKey = next.LastKey
		gap.VerdictUs = max(gap.EndVerdictUs, next.VerdictUs)
		gap.DeadlineUs = max(gap.EndDeadlineUs, next.DeadlineUs)
	}
	gap.EndVerdictUs = max(gap.EndVerdictUs, next.GetEndVerdictUs())
	gap.EndDeadlineUs = max(gap.EndDeadlineUs, next.GetEndDeadlineUs())
	gap.LastVerdictUs = cmp.Or(next.GetLastVerdictUs(), gap.LastVerdictUs)
}

// ParseDropped returns the summary in the data of a gap record. Its error matches events.ErrCorrupt.
func ParseDropped(data []byte) (*eventv1.DroppedResults, error) {
	gap := new(eventv1.HistoryGap)
	if proto.Unmarshal(data, gap) != nil || gap.Results == nil {
		return nil, fmt.Errorf("%w: a gap has no summary of its results", events.ErrCorrupt)
	}
	r := gap.Results
	keyed := len(r.FirstKey) == len(resultKey{}) && len(r.LastKey) == len(resultKey{})
	if r.Count > 0 && !keyed || r.Count > maxSubtreeLeaves*uint64(len(gap.Heights)) {
		return nil, fmt.Errorf("%w: a gap has a malformed summary of %d results", events.ErrCorrupt, r.Count)
	}
	return r, nil
}

// HearGap is like Hear for a gap, whose summary ParseDropped has returned. It pays none of the gap's results,
// because a job is dropped only when nothing is owed for it. If it returns ErrGap, it has changed nothing.
func (s *Settler) HearGap(at events.Position, gap *eventv1.DroppedResults) error {
	if uint64(at) <= s.state.Position {
		return nil
	}
	if s.PaysRanges() {
		n := s.numbering()
		before := n.count()
		if err := n.hearGap(s.config.Resolved(), gap); err != nil {
			return err
		}
		for i := range gap.Count {
			s.passDropped(before + i + 1)
		}
	}
	s.state.Position = uint64(at)
	s.state.HistoryDropped = true
	if gap.LastVerdictUs != 0 {
		s.noteVerdictTime(gap.EndVerdictUs)
		s.noteVerdictTime(gap.LastVerdictUs)
	}
	return nil
}

// passDropped handles a result in a gap. A restore may reopen its job, so it stays open if it is known to be unpaid.
// Otherwise it may have been paid under version 1 of the rules.
func (s *Settler) passDropped(number uint64) {
	switch {
	case s.resolved(number):
	case s.covered(number):
		s.voidLater(number)
	default:
		s.void(number)
	}
}

// covered reports whether the ledger's set alone shows if a result is paid. Once true, that stays so. The number is 0 for a
// result that was read before the Settler had ranges, and which the completion of the set therefore covers.
func (s *Settler) covered(number uint64) bool {
	if !s.complete() {
		return false
	}
	b, index := s.numbering().locate(number)
	return b == nil || index < s.config.Resolved().End(b.Id).GetResults()
}

// releaseAbandoned lets the jobs of abandoned results be dropped once passDropped would leave those open.
func (s *Settler) releaseAbandoned() {
	s.state.Abandoned = slices.DeleteFunc(s.state.Abandoned, func(r *ledgerv1.AbandonedResult) bool { return s.covered(r.Number) })
}

// HearGap is like Hear for a gap. After ErrGap, the Census is unusable.
func (c *Census) HearGap(gap *eventv1.DroppedResults) error { return c.numbering.hearGap(c.set, gap) }

// hearGap has the effect that hear would have for the facts of a gap.
func (n numbering) hearGap(set *ledger.Resolved, gap *eventv1.DroppedResults) error {
	if gap.Count > 0 {
		if err := n.addDropped(set, gap); err != nil {
			return err
		}
	}
	n.VerdictUs = max(n.VerdictUs, gap.EndVerdictUs)
	n.DeadlineUs = max(n.DeadlineUs, gap.EndDeadlineUs)
	return nil
}

// addDropped is like addResult for all results of a gap.
func (n numbering) addDropped(set *ledger.Resolved, gap *eventv1.DroppedResults) error {
	end := &ledgerv1.BranchEnd{
		Results: gap.Count, Last: resultKey(gap.LastKey).short(),
		VerdictUs: max(n.VerdictUs, gap.VerdictUs), DeadlineUs: max(n.DeadlineUs, gap.DeadlineUs),
	}
	b := lastOf(n.Branches)
	continues := b != nil && n.RestoredUs == 0
	var before uint64 // the results of the branch that precede the gap
	var id uint64
	if continues {
		before = b.End.Results
		id = b.Id
	} else {
		id = n.branchID(resultKey(gap.FirstKey), false)
	}
	end.Results += before
	known := set.End(id)
	inside := before < known.GetResults() && known.GetResults() <= end.Results
	hides := inside && known.Results < end.Results && set.End(forkMark(id)) != nil
	if diverges(end, known) || inside && !n.mayContain(end, known) || hides {
		return ErrGap
	}
	if !continues {
		b = n.beginBranch(set, resultKey(gap.FirstKey), false)
	}
	b.End = end
	if inside {
		n.Checked = known.Results
	}
	return nil
}

// mayContain reports whether the times of the ledger's end are possible for one of the next results, up to the one whose
// end is last. The key of a result inside a gap cannot be compared. The state that has let it be dropped has done that.
func (n numbering) mayContain(last, end *ledgerv1.BranchEnd) bool {
	verdicts := n.VerdictUs <= end.VerdictUs && end.VerdictUs <= last.VerdictUs
	deadlines := n.DeadlineUs <= end.DeadlineUs && end.DeadlineUs <= last.DeadlineUs
	return verdicts && deadlines
}

// onHorizonMoved forgets the jobs that were dropped, because their IDs may be used again. Before version 8 of the
// orchestrator's rules, a dead letter was deleted without being discarded.
func (s *Settler) onHorizonMoved(f *eventv1.HorizonMoved) {
	s.state.HistoryDropped = true
	dropped := make(map[string]bool, len(f.Jobs))
	for _, job := range f.Jobs {
		dropped[job] = true
		if j := s.jobs[job]; j != nil {
			s.discard(j)
		}
	}
	s.state.Corrected = slices.DeleteFunc(s.state.Corrected, func(job string) bool { return dropped[job] })
}
