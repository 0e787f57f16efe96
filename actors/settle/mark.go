package settle

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// A payment becomes due with a verdict or with the end of a pipeline, so a range ends with one of these
// facts. The cursor cannot name it by its position, which changes when the log is copied and is reused
// after a restore. It names the last verdict by its stream and its time, and counts the pipelines that
// have ended since, because their facts have no time. A restore takes the place of a verdict, so that
// the count never spans one.

// MarkTypes lists the event types that a Locator uses.
var MarkTypes = []string{"TaskVerified", "DeploymentRestored", "PipelineCompleted", "PipelineFailed", "PipelineCancelled"}

// markID returns LogMark.verdict for a fact.
func markID(stream string, atUs int64) []byte {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64([]byte("shardy/mark/v1\x00"+stream), uint64(atUs)))
	return sum[:ledger.MarkBytes]
}

// noteProgress applies a fact to s.state.Progress.
func (s *Settler) noteProgress(stream string, fact events.Fact) {
	p := s.state.Progress
	switch f := fact.(type) {
	case *eventv1.TaskVerified:
		s.state.Progress = &ledgerv1.LogProgress{Stream: stream, AtUs: f.AtUs, LatestUs: max(f.AtUs, p.GetLatestUs())}
	case *eventv1.DeploymentRestored:
		s.state.Progress = &ledgerv1.LogProgress{Stream: stream, AtUs: f.AtUs, LatestUs: max(f.AtUs, p.GetLatestUs())}
	case *eventv1.PipelineCompleted, *eventv1.PipelineFailed, *eventv1.PipelineCancelled:
		if p != nil {
			p.Pipelines++
		}
	}
}

// mark returns the mark of the current position.
func (s *Settler) mark() *ledgerv1.LogMark {
	p := s.state.Progress
	paid := s.state.Ranges.Cursor.GetPaid().GetMark()
	return &ledgerv1.LogMark{
		Verdict:   markID(p.GetStream(), p.GetAtUs()),
		Pipelines: p.GetPipelines(),
		TimeUs:    max(p.GetLatestUs(), paid.GetTimeUs()),
	}
}

// A Locator finds the positions in a log up to which a cursor has paid.
type Locator struct {
	cursor        *ledgerv1.Cursor
	paid, partial markSearch
}

// NewLocator returns a Locator at the start of the log.
func NewLocator(cursor *ledgerv1.Cursor) *Locator {
	search := func(end *ledgerv1.RangeEnd) markSearch { return markSearch{mark: end.GetMark(), extends: true} }
	return &Locator{cursor: cursor, paid: search(cursor.GetPaid()), partial: search(cursor.GetPartial())}
}

// Hear applies the next fact of the log. It ignores types other than MarkTypes.
func (l *Locator) Hear(at events.Position, stream string, fact events.Fact) {
	l.paid.hear(at, stream, fact)
	l.partial.hear(at, stream, fact)
}

func (l *Locator) replay() *ledgerv1.Replay {
	return &ledgerv1.Replay{Paid: uint64(l.paid.at), Partial: uint64(max(l.paid.at, l.partial.at))}
}

// markSearch finds the last record that a mark covers. If the log lacks the marked verdict, it has lost
// its end, and the mark covers all that was kept. The verdicts' times tell the kept records from those
// that were added since.
type markSearch struct {
	mark    *ledgerv1.LogMark // nil covers nothing
	at      events.Position   // the last covered record so far
	found   bool              // the marked verdict has been seen
	left    uint32            // once it is found, the ends of pipelines that the mark still covers
	extends bool              // the mark covers the next record, unless that is a verdict
}

func (m *markSearch) hear(at events.Position, stream string, fact events.Fact) {
	if m.mark == nil || m.found && !m.extends {
		return
	}
	switch f := fact.(type) {
	case *eventv1.TaskVerified:
		if m.matches(at, stream, f.AtUs) {
			return
		}
		m.extends = !m.found && f.AtUs <= m.mark.TimeUs
		m.extend(at)
	case *eventv1.DeploymentRestored:
		if m.matches(at, stream, f.AtUs) {
			return
		}
		// The first restore after the mark was made ends what was kept. An earlier one is like a verdict.
		earlier := !m.found && f.AtUs <= m.mark.TimeUs
		m.extends = m.extends || earlier
		m.extend(at)
		m.extends = earlier
	case *eventv1.PipelineCompleted, *eventv1.PipelineFailed, *eventv1.PipelineCancelled:
		m.extend(at)
		if m.found {
			m.left--
			m.extends = m.left > 0
		}
	}
}

func (m *markSearch) extend(to events.Position) {
	if m.extends {
		m.at = to
	}
}

// matches reports whether a record is the marked verdict, and continues the search from it if so.
func (m *markSearch) matches(at events.Position, stream string, atUs int64) bool {
	if m.found || !bytes.Equal(markID(stream, atUs), m.mark.Verdict) {
		return false
	}
	m.at = at
	m.found = true
	m.left = m.mark.Pipelines
	m.extends = m.left > 0
	return true
}

// covered reports whether the cursor has passed the current position with a complete range.
func (s *Settler) covered() bool {
	replay := s.state.Ranges.GetReplay()
	return replay != nil && s.state.Position <= replay.Paid
}

// endReplay ends the replay of a paid log, if no fact up to the cursor can follow position. The open
// range then holds the verdicts of the range that is partly paid, if there is one.
func (s *Settler) endReplay(position uint64) {
	r := s.state.Ranges
	if r.GetReplay() == nil || position < r.Replay.Partial || s.Releasing() {
		return
	}
	r.Replay = nil
	if r.Cursor.Partial != nil {
		s.closeRange(r.Cursor.Partial)
	}
}
