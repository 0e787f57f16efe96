package settle

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sort"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// A result cannot be named by its position, which changes when the log is copied and is reused after a
// restore. The Settler counts the results instead. The ledger knows each by its branch and its index there,
// so a result that follows a restore never has the name of one that the restore has lost.

// NumberedTypes lists the event types from which the names of results are derived. They are part of the
// ledger's format, so every reader of a log MUST see the same records of these types, or the gaps that
// replace them.
var NumberedTypes = []string{"ResultReturned", "DeploymentRestored", "AssignmentDispatched", "TaskVerified"}

// maxSentEnds limits Numbering.sent. If the ledger executes an end that was removed, the log is read again.
const maxSentEnds = 1024

// resultKey identifies a result by its content.
type resultKey [16]byte

func keyOf(stream string, attestation []byte) resultKey {
	sum := sha256.Sum256(append([]byte("shardy/result/v1\x00"+stream+"\x00"), attestation...))
	return resultKey(sum[:])
}

// short returns the part of a key that a BranchEnd has.
func (k resultKey) short() uint64 { return binary.BigEndian.Uint64(k[:]) }

// numbering gives the results of a log their numbers, and translates those to the ledger's names.
type numbering struct{ *ledgerv1.Numbering }

func (s *Settler) numbering() numbering { return numbering{s.state.Ranges.Numbering} }

// lastOf returns the last element of a slice, or the zero value.
func lastOf[T any](all []T) (last T) {
	if len(all) > 0 {
		last = all[len(all)-1]
	}
	return last
}

// count returns the number of the last result.
func (n numbering) count() uint64 {
	b := lastOf(n.Branches)
	if b == nil {
		return 0
	}
	return b.First + b.End.Results - 1
}

// hear applies the next fact of the log. It returns the number of a result, and 0 for any other fact.
func (n numbering) hear(resolved func() *ledger.Resolved, stream string, fact events.Fact) uint64 {
	switch f := fact.(type) {
	case *eventv1.DeploymentRestored:
		n.RestoredUs = max(f.AtUs, 1)
		n.VerdictUs = 0
		n.DeadlineUs = 0
	case *eventv1.TaskVerified:
		n.VerdictUs = max(n.VerdictUs, f.AtUs)
	case *eventv1.AssignmentDispatched:
		n.DeadlineUs = max(n.DeadlineUs, f.AckDeadlineUs)
	case *eventv1.ResultReturned:
		n.addResult(resolved(), stream, keyOf(stream, f.Attestation))
		return n.count()
	}
	return 0
}

// addResult appends a result to the last branch, or begins a branch with it.
func (n numbering) addResult(set *ledger.Resolved, stream string, key resultKey) {
	b := lastOf(n.Branches)
	end := &ledgerv1.BranchEnd{
		Results: b.GetEnd().GetResults() + 1, Last: key.short(), VerdictUs: n.VerdictUs, DeadlineUs: n.DeadlineUs,
	}
	continues := b != nil && n.RestoredUs == 0
	if !continues || diverges(end, set.End(b.Id)) {
		b = n.beginBranch(set, key, continues)
		end.Results = 1
		if b.Unrecorded {
			b.Job = jobOfSlot(stream)
		}
	}
	b.End = end
	if set.End(b.Id).GetResults() == end.Results {
		n.Checked = end.Results
	}
}

// jobOfSlot returns the job to which the stream of a slot belongs. It returns the name of any other stream.
func jobOfSlot(stream string) string {
	job, _, err := actors.ParseSlotID(strings.TrimPrefix(stream, actors.AssignmentType+"-"))
	if err != nil {
		return stream
	}
	return job
}

// branchID returns the ID of the next branch. The arguments are as for beginBranch.
func (n numbering) branchID(key resultKey, unrecorded bool) uint64 {
	text := binary.BigEndian.AppendUint64(key[:], uint64(n.RestoredUs))
	if unrecorded {
		text = binary.BigEndian.AppendUint64(text, lastOf(n.Branches).Id)
	}
	id := sha256.Sum256(text)
	return binary.BigEndian.Uint64(id[:])
}

// forkMark returns the ID of a branch without results, whose end on the ledger says that an unrecorded branch has left the
// given one.
func forkMark(parent uint64) uint64 {
	id := sha256.Sum256(binary.BigEndian.AppendUint64([]byte("shardy/fork/v1\x00"), parent))
	return binary.BigEndian.Uint64(id[:])
}

// beginBranch adds a branch whose first result has the given key. It is unrecorded if neither the start of the
// log nor a restore precedes that result.
func (n numbering) beginBranch(set *ledger.Resolved, key resultKey, unrecorded bool) *ledgerv1.Branch {
	b := &ledgerv1.Branch{Id: n.branchID(key, unrecorded), First: n.count() + 1, Unrecorded: unrecorded}
	if len(n.Branches) == 0 && n.RestoredUs == 0 {
		n.Origin = b.Id
		// The ledger has paid for a log that began with another result. Either that is an earlier deployment's,
		// whose verdicts are older than all of this one, or this log has lost its beginning, and with it its numbers.
		if cursor := set.Cursor(); cursor.GetOrigin() != 0 && cursor.Origin != b.Id {
			n.PaidUntilUs = max(cursor.TimeUs, set.End(cursor.Origin).GetVerdictUs()) // Single jobs leave the cursor alone.
		}
	}
	n.Branches = append(n.Branches, b)
	n.RestoredUs = 0
	n.Checked = 0
	n.Sent = nil
	return b
}

// paidUnderOtherNumbers reports whether the ledger may have paid for a job's verdict under the numbers that its
// results had before the log lost its beginning.
func (s *Settler) paidUnderOtherNumbers(job string, verdict *eventv1.TaskVerified) bool {
	n := s.state.Ranges.GetNumbering()
	return n.GetPaidUntilUs() != 0 && len(n.Branches) == 1 && (verdict.AtUs <= n.PaidUntilUs || s.settled(job))
}

// diverges reports whether a result, whose end is own, cannot belong to the branch that has the given end on
// the ledger. The log has then lost results without a restore, as when a copy of its directory is started.
// The times of a branch never decrease, so a result that does belong to it is never rejected.
func diverges(own, end *ledgerv1.BranchEnd) bool {
	if own.Results > end.GetResults() {
		return false
	}
	return own.VerdictUs > end.VerdictUs || own.DeadlineUs > end.DeadlineUs || own.Results == end.Results && own.Last != end.Last
}

// noteSent records that a transaction may state the current end of the last branch.
func (n numbering) noteSent() {
	end := lastOf(n.Branches).GetEnd()
	if end.GetResults() > max(n.Checked, lastOf(n.Sent).GetResults()) {
		n.Sent = append(n.Sent[max(len(n.Sent)+1-maxSentEnds, 0):], end)
	}
}

// matches reports whether the ledger's end of the last branch is known to agree with the log. It is false for
// an end that another state has sent, if the local chain has shown it too late for addResult.
func (n numbering) matches(set *ledger.Resolved) bool {
	b := lastOf(n.Branches)
	if b == nil {
		return true
	}
	end := set.End(b.Id)
	same := func(own *ledgerv1.BranchEnd) bool { return own.Results == end.Results && own.Last == end.Last }
	switch {
	case end.GetResults() <= n.Checked:
		return true
	case end.Results > b.End.Results:
		return !diverges(b.End, end)
	case !same(b.End) && !slices.ContainsFunc(n.Sent, same):
		return false
	}
	n.Checked = end.Results
	n.Sent = slices.DeleteFunc(n.Sent, func(sent *ledgerv1.BranchEnd) bool { return sent.Results <= end.Results })
	return true
}

// locate returns the branch of a result, and its index there. The branch is nil if no result has the number.
func (n numbering) locate(number uint64) (b *ledgerv1.Branch, index uint64) {
	if number == 0 || number > n.count() {
		return nil, 0
	}
	b = n.Branches[sort.Search(len(n.Branches), func(i int) bool { return n.Branches[i].First > number })-1]
	return b, number - b.First
}

func validNumbering(n *ledgerv1.Numbering) bool {
	next := uint64(1)
	for _, b := range n.GetBranches() {
		results := b.GetEnd().GetResults()
		if b.First != next || results == 0 || results > 1<<44 {
			return false
		}
		next += results
	}
	return n != nil
}

// resolved reports whether the ledger's set has the result with the given number, which may be 0.
func (s *Settler) resolved(number uint64) bool {
	if !s.PaysRanges() {
		return false
	}
	b, index := s.numbering().locate(number)
	return b != nil && s.config.Resolved().Has(b.Id, index)
}

// rereads reports whether another state has read beyond the current position.
func (s *Settler) rereads() bool {
	n := s.state.Ranges.GetNumbering()
	b := lastOf(n.GetBranches())
	return b != nil && n.RestoredUs == 0 && b.End.Results < s.config.Resolved().End(b.Id).GetResults()
}

// LostResults reports whether the log lacks results that the ledger has resolved, but records no restore
// after them. The times of its facts have then decided which results are new.
func (s *Settler) LostResults() bool {
	return lastOf(s.state.Ranges.GetNumbering().GetBranches()).GetUnrecorded()
}
