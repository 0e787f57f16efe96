package settle

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// The cursor cannot name a record by its position, which changes when the log is copied and is reused
// after a restore. A mark names the last verdict by its stream and its time, and counts the facts that
// have followed it. A restore takes the place of a verdict, so that the count never spans one.
//
// Restores make a tree of the log. The cursor has the last end of a range in each branch, and each end
// names the forks that lead to it. One rule says what has been paid, whichever backup was restored:
//
//	An end has paid for the records that this log shares with the end's log. It has also paid for
//	the work that was open after the last of those records, unless it lists that work as unpaid.

// MarkTypes lists the event types that a mark counts. They are part of the ledger's format.
var MarkTypes = []string{
	"TaskVerified", "DeploymentRestored", "ResultReturned", "PipelineCompleted", "PipelineFailed", "PipelineCancelled",
}

// maxSkewUs limits the time by which a verdict is later than one that follows it in the log. A greater
// difference means that the clock was set back.
const maxSkewUs = 60_000_000

// noteProgress applies a fact to p, and reports whether it is one of MarkTypes.
func noteProgress(p *ledgerv1.LogProgress, stream string, fact events.Fact) bool {
	switch f := fact.(type) {
	case *eventv1.TaskVerified:
		noteVerdict(p, stream, f.AtUs)
	case *eventv1.DeploymentRestored:
		p.Forks = append(p.Forks, &ledgerv1.Fork{RestoredUs: p.RestoredUs, Mark: markOf(p)})
		p.Forks = p.Forks[max(len(p.Forks)-ledger.MaxForks, 0):]
		p.RestoredUs = f.AtUs
		noteVerdict(p, stream, f.AtUs)
	case *eventv1.ResultReturned, *eventv1.PipelineCompleted, *eventv1.PipelineFailed, *eventv1.PipelineCancelled:
		p.Facts++
	default:
		return false
	}
	return true
}

func noteVerdict(p *ledgerv1.LogProgress, stream string, atUs int64) {
	p.Stream = stream
	p.AtUs = atUs
	p.Facts = 0
	if p.LatestUs < atUs || p.LatestUs-atUs > maxSkewUs {
		p.LatestUs = atUs
	}
}

// markOf returns the mark of the last fact that p has seen.
func markOf(p *ledgerv1.LogProgress) *ledgerv1.LogMark {
	text := binary.BigEndian.AppendUint64([]byte("shardy/mark/v1\x00"+p.GetStream()), uint64(p.GetAtUs()))
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(text, uint64(p.GetRestoredUs())))
	return &ledgerv1.LogMark{Verdict: sum[:ledger.MarkBytes], Facts: p.GetFacts(), TimeUs: p.GetLatestUs()}
}

// markKey holds the fields of a mark that identify its record.
type markKey struct {
	verdict string
	facts   uint32
}

func keyOf(m *ledgerv1.LogMark) markKey {
	return markKey{verdict: string(m.GetVerdict()), facts: m.GetFacts()}
}

// A Locator reads a log from its start, and finds out how much of it a cursor has paid for.
type Locator struct {
	cursor   *ledgerv1.Cursor
	progress *ledgerv1.LogProgress
	current  markKey                   // the mark of progress
	marks    map[markKey]*markSearch   // the marks in the cursor
	branches map[int64][]*markSearch   // the same, by branch
	left     map[int64]events.Position // for each earlier branch of this log, the restore that has left it
}

// markSearch is the state of the search for one mark.
type markSearch struct {
	timeUs int64
	found  bool
	at     events.Position // the marked record if it was found, and otherwise the last verdict up to timeUs
}

// NewLocator returns a Locator at the start of the log. The cursor may be nil.
func NewLocator(cursor *ledgerv1.Cursor) *Locator {
	l := &Locator{
		cursor: cursor, progress: new(ledgerv1.LogProgress),
		marks: map[markKey]*markSearch{}, branches: map[int64][]*markSearch{}, left: map[int64]events.Position{},
	}
	for _, end := range append(l.completeEnds(), cursor.GetPartial()) {
		for _, point := range pathTo(end) {
			if key := keyOf(point.Mark); l.marks[key] == nil {
				l.marks[key] = &markSearch{timeUs: point.Mark.GetTimeUs()}
				l.branches[point.RestoredUs] = append(l.branches[point.RestoredUs], l.marks[key])
			}
		}
	}
	l.visit(0)
	return l
}

// completeEnds returns the last end in each branch, without Cursor.partial.
func (l *Locator) completeEnds() []*ledgerv1.RangeEnd {
	ends := slices.Clone(l.cursor.GetAbandoned())
	if paid := l.cursor.GetPaid(); paid != nil {
		ends = append(ends, paid)
	}
	return ends
}

// pathTo returns the last record that the log of an end has in each of its branches, oldest first.
func pathTo(end *ledgerv1.RangeEnd) []*ledgerv1.Fork {
	if end == nil {
		return nil
	}
	return append(slices.Clone(end.Forks), &ledgerv1.Fork{RestoredUs: end.RestoredUs, Mark: end.Mark})
}

// Hear applies the next fact of the log. It ignores types other than MarkTypes.
func (l *Locator) Hear(at events.Position, stream string, fact events.Fact) {
	branch := l.progress.RestoredUs
	if !noteProgress(l.progress, stream, fact) {
		return
	}
	if l.progress.RestoredUs != branch {
		l.left[branch] = at
	}
	l.visit(at)
}

// visit compares the marks with the record that l.progress has reached.
func (l *Locator) visit(at events.Position) {
	p := l.progress
	l.current.facts = p.Facts
	if p.Facts == 0 {
		l.current = keyOf(markOf(p))
		for _, m := range l.branches[p.RestoredUs] {
			if !m.found && (p.AtUs <= m.timeUs || m.at == 0 && p.RestoredUs != 0) {
				m.at = at
			}
		}
	}
	if m := l.marks[l.current]; m != nil && !m.found {
		m.found = true
		m.at = at
	}
}

// shared describes the records that this log shares with the log of an end.
type shared struct {
	last     events.Position
	diverges bool // the end's log has further records
	guessed  bool // last is not exact
}

// sharedWith compares this log with that of an end, in the last branch that both have.
func (l *Locator) sharedWith(end *ledgerv1.RangeEnd) shared {
	path := pathTo(end)
	for i, point := range slices.Backward(path) {
		m := l.marks[keyOf(point.Mark)]
		restore, left := l.left[point.RestoredUs]
		switch {
		case m.found:
			return shared{last: m.at, diverges: i < len(path)-1}
		case left: // The mark was in the part that the restore has lost.
			return shared{last: restore, diverges: true}
		case point.RestoredUs == l.progress.RestoredUs:
			// The log has lost its end without a restore, as when a copy of its directory is started.
			// Only the verdicts' times tell the kept records from those that were added since.
			return shared{last: m.at, diverges: true, guessed: true}
		}
	}
	return shared{guessed: end != nil}
}

// Exact reports whether the log's marks and restores account for every end in the cursor. If not, the
// paid part of the log is estimated from the verdicts' times.
func (l *Locator) Exact() bool {
	return !slices.ContainsFunc(append(l.completeEnds(), l.cursor.GetPartial()), func(end *ledgerv1.RangeEnd) bool {
		return l.sharedWith(end).guessed
	})
}

// replay returns the result of the search.
func (l *Locator) replay() *ledgerv1.Replay {
	r := new(ledgerv1.Replay)
	known := map[int64]bool{}
	for _, end := range l.completeEnds() {
		known[end.RestoredUs] = true
		s := l.sharedWith(end)
		r.Paid = max(r.Paid, uint64(s.last))
		if s.diverges {
			r.Divergences = append(r.Divergences, &ledgerv1.Divergence{Position: uint64(s.last), End: end})
		}
	}
	// An incomplete range has paid only some of the workers for the open work.
	partial := l.sharedWith(l.cursor.Partial)
	r.Partial = max(r.Paid, uint64(partial.last))
	if partial.diverges {
		r.Divergences = append(r.Divergences, &ledgerv1.Divergence{Position: uint64(partial.last)})
	}
	for branch, restore := range l.left { // The positions differ, so sorting removes the map's order.
		if l.cursor.Forgotten && !known[branch] && uint64(restore) <= r.Paid {
			r.Divergences = append(r.Divergences, &ledgerv1.Divergence{Position: uint64(restore)})
		}
	}
	slices.SortStableFunc(r.Divergences, func(a, b *ledgerv1.Divergence) int { return cmp.Compare(a.Position, b.Position) })
	return r
}

// KnowsProgress reports whether the Settler can mark its position, which it must for ranges. It is false
// for a state that an earlier release has saved, until SetProgress is called.
func (s *Settler) KnowsProgress() bool { return s.state.Progress != nil }

// SetProgress completes such a state. The Locator MUST have read the log up to Position.
func (s *Settler) SetProgress(read *Locator) {
	s.state.Progress = read.progress
	s.state.RestoredUs = read.progress.RestoredUs
}

// covered reports whether the cursor has passed the current position with a complete range.
func (s *Settler) covered() bool {
	replay := s.state.Ranges.GetReplay()
	return replay != nil && s.state.Position <= replay.Paid
}

// advanceReplay is called when no fact up to position can follow. It drops the work that other branches
// have paid for, and ends the replay at the cursor. The open range then holds the verdicts of the range
// that is partly paid, if there is one.
func (s *Settler) advanceReplay(position uint64) {
	r := s.state.Ranges
	if r.GetReplay() == nil {
		return
	}
	for len(r.Replay.Divergences) > 0 && r.Replay.Divergences[0].Position <= position {
		s.dropPaidWork(r.Replay.Divergences[0].End)
		r.Replay.Divergences = r.Replay.Divergences[1:]
	}
	if position < r.Replay.Partial || s.Releasing() {
		return
	}
	r.Replay = nil
	if r.Cursor.Partial != nil {
		s.closeRange(r.Cursor.Partial)
	}
}
