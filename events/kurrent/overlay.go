package kurrent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events"
)

// This file lays the drops of the journal (journal.go) over the pages that a server sends. The server's read of the
// whole log has deleted events until a scavenge, and some of them for ever. They are hidden, and gaps take their place.

// These are the types of the events with which a server records stream metadata and hard deletions.
const (
	metadataType  = "$metadata"
	tombstoneType = "$streamDeleted"
)

// truncationMark is the metadata of the events with which a drop sets $tb.
const truncationMark = `{"shardyDrop":true}`

// droppedError is the error for a stream that was dropped as a whole. It does not exist, and cannot be created.
type droppedError struct{ stream string }

func (e droppedError) Error() string {
	return fmt.Sprintf("the stream %q was dropped with old history, and this database cannot use its name again", e.stream)
}

func (droppedError) Is(target error) bool {
	return target == events.ErrNotFound || target == events.ErrDeleted
}

func categoryOf(stream string) string {
	category, _, _ := strings.Cut(stream, "-")
	return category
}

// mayHaveDropped reports whether a drop may be the cause of a stream's tombstone, which does not say who wrote it.
func (s *dropState) mayHaveDropped(stream string) bool {
	return slices.Contains(s.Categories, categoryOf(stream))
}

// hides reports whether a record only serves to make drops.
func (s *dropState) hides(r *events.Record) bool {
	switch r.Type {
	case entryType, objectType:
		return r.Stream == DropJournal || strings.HasPrefix(r.Stream, objectPrefix)
	case metadataType:
		return string(r.Meta) == truncationMark
	case tombstoneType:
		return strings.HasPrefix(r.Stream, objectPrefix) || s.mayHaveDropped(r.Stream)
	}
	return false
}

// A pageReader reads one page with a state laid over it.
type pageReader func(ctx context.Context, s *dropState, q *query) (rs []events.Record, more bool, err error)

// readOverlaid repeats a read until the state is the same before and after it.
func (l *Log) readOverlaid(ctx context.Context, q *query, read pageReader) ([]events.Record, bool, error) {
	for s := l.journal.latest.Load().state; ; {
		rs, more, err := read(ctx, s, q)
		// No state changes these answers, because a drop never makes a stream that it has cut look absent.
		absent := q.stream != events.BaseStream && errors.Is(err, events.ErrNotFound)
		if len(rs) == 0 && (absent || errors.Is(err, events.ErrUnavailable)) {
			return nil, false, err
		}
		after, stateErr := l.currentDrops(ctx)
		if stateErr != nil {
			return nil, false, stateErr
		}
		if after == s {
			return rs, more, err
		}
		s = after
	}
}

// readLogPage reads a page of the whole log. It may set q.seen to a position beyond the page's last record, from
// which the read continues.
func (l *Log) readLogPage(ctx context.Context, q *query) ([]events.Record, bool, error) {
	if l.linked {
		return l.readPageWithRetry(ctx, q)
	}
	rs, more, err := l.readOverlaid(ctx, q, l.overlayLogPage)
	if len(rs) == 0 && err != nil {
		q.seen = 0 // It may stem from an outdated state.
	}
	return rs, more, err
}

func (l *Log) overlayLogPage(ctx context.Context, s *dropState, q *query) (rs []events.Record, more bool, err error) {
	rs, more, err = l.readPageWithRetry(ctx, q)
	q.drops = s.Number
	if len(rs) == 0 && (err != nil || !q.back) {
		return nil, false, err
	}
	var gaps []storedGap
	var cut bool
	var gapErr error
	if q.back {
		gaps, cut, gapErr = l.gapsBefore(ctx, s, q, rs, !more && err == nil)
	} else {
		gaps, cut, gapErr = l.gapsAfter(ctx, s, q, rs[len(rs)-1].Pos)
	}
	if gapErr != nil {
		return nil, false, gapErr
	}
	return s.overlay(q, rs, gaps), more || cut, err
}

// gapsAfter returns the gaps for a forward page that ends at a position, and sets q.seen. It reports whether the page
// must be cut there, which keeps the number of gaps bounded.
func (l *Log) gapsAfter(ctx context.Context, s *dropState, q *query, last events.Position) (gaps []storedGap, cut bool, err error) {
	q.seen = last
	i := s.pageAt(q.after + 1)
	if i == len(s.Pages) {
		return nil, false, nil
	}
	gaps, err = l.loadGaps(ctx, s.Pages[i])
	if err != nil {
		return nil, false, err
	}
	gaps = gaps[gapAt(gaps, q.after+1):]
	switch {
	case last > s.Pages[i].Last && i < len(s.Pages)-1:
		q.seen = s.Pages[i].Last
	case covers(gaps, last):
		q.seen = gaps[gapAt(gaps, last)].Last
	}
	return gaps[:gapAt(gaps, q.seen+1)], q.seen < last, nil
}

// gapsBefore is gapsAfter for a backward page, which may reach the beginning of the log. The last gap of the result
// may end after the page.
func (l *Log) gapsBefore(
	ctx context.Context, s *dropState, q *query, rs []events.Record, atBeginning bool,
) (gaps []storedGap, cut bool, err error) {
	if !atBeginning && len(rs) > 0 {
		q.seen = rs[len(rs)-1].Pos
	}
	if q.seen > s.end() || len(s.Pages) == 0 {
		return nil, false, nil
	}
	i := min(s.pageAt(q.before-1), len(s.Pages)-1)
	// A read can continue only from the position of a record, so the page ends with the last gap of the previous one.
	if i > 0 && q.seen <= s.Pages[i-1].Last {
		q.seen = s.Pages[i-1].Last
		cut = true
		gaps, err = l.loadGaps(ctx, s.Pages[i-1])
	}
	if err != nil {
		return nil, false, err
	}
	own, err := l.loadGaps(ctx, s.Pages[i])
	gaps = slices.Concat(gaps[gapAt(gaps, q.seen):], own[gapAt(own, q.seen):])
	return gaps[:min(gapAt(gaps, q.before)+1, len(gaps))], cut, err
}

// overlay returns the records and the gaps of a page up to q.seen, in the order of the read.
func (s *dropState) overlay(q *query, rs []events.Record, gaps []storedGap) []events.Record {
	rs = slices.DeleteFunc(rs, func(r events.Record) bool {
		beyond := q.back && r.Pos < q.seen || !q.back && r.Pos > q.seen
		return beyond || s.hides(&r) || covers(gaps, r.Pos)
	})
	if len(gaps) == 0 {
		return rs
	}
	for i := range gaps {
		if !q.back || gaps[i].Last < q.before {
			rs = append(rs, gaps[i].record())
		}
	}
	slices.SortFunc(rs, func(a, b events.Record) int { return cmp.Compare(a.Pos, b.Pos) })
	if q.back {
		slices.Reverse(rs)
	}
	return rs
}

// checkPassed returns events.ErrDropped if a backward read has arrived in the gap of a drop with a later number than
// the given one. It would never reach that gap's record.
func (l *Log) checkPassed(ctx context.Context, number uint64, before events.Position) error {
	s := l.journal.latest.Load().state
	i := s.pageAt(before)
	if s.Number == number || i == len(s.Pages) {
		return nil
	}
	gaps, err := l.loadGaps(ctx, s.Pages[i])
	if errors.Is(err, errObjectGone) || covers(gaps, before) && gaps[gapAt(gaps, before)].number > number {
		return events.ErrDropped
	}
	return err
}

// overlayStreamPage reads a page of one stream.
func (l *Log) overlayStreamPage(ctx context.Context, s *dropState, q *query) ([]events.Record, bool, error) {
	if q.stream == events.BaseStream {
		return l.overlayBasePage(ctx, s, q)
	}
	rs, more, err := l.readPageWithRetry(ctx, q)
	if errors.Is(err, events.ErrDeleted) && s.mayHaveDropped(q.stream) {
		return nil, false, droppedError{q.stream}
	}
	if !s.unfinished || len(rs) == 0 && err != nil || len(rs) > 0 && min(rs[0].Pos, rs[len(rs)-1].Pos) > s.end() {
		return rs, more, err
	}
	cut, cutErr := l.cutOf(ctx, s, q.stream)
	switch {
	case cutErr != nil:
		return nil, false, cutErr
	case cut.Whole:
		return nil, false, droppedError{q.stream}
	case !q.back && q.rev < cut.Keep:
		rest := *q
		rest.rev = cut.Keep
		return l.readPageWithRetry(ctx, &rest)
	}
	read := len(rs)
	rs = slices.DeleteFunc(rs, func(r events.Record) bool { return r.Rev < cut.Keep })
	return rs, more && len(rs) == read, err
}

func (l *Log) overlayBasePage(ctx context.Context, s *dropState, q *query) ([]events.Record, bool, error) {
	if s.Number == 0 {
		return l.readServerBase(ctx, q)
	}
	stored := *q
	stored.stream = s.Base.stream()
	rs, more, err := l.readPageWithRetry(ctx, &stored)
	for i := range rs {
		rs[i] = events.BaseRecord(s.Number, rs[i].Rev, rs[i].Data)
	}
	return rs, more, objectError(s.Base, err)
}

// cutOf returns the cut that a state's drop makes in a stream, or the zero Cut.
func (l *Log) cutOf(ctx context.Context, s *dropState, stream string) (events.Cut, error) {
	work, err := l.workOf(ctx, s)
	if err != nil {
		return events.Cut{}, err
	}
	i, found := slices.BinarySearchFunc(work.Cuts, stream, func(c events.Cut, name string) int { return cmp.Compare(c.Stream, name) })
	if !found {
		return events.Cut{}, nil
	}
	return work.Cuts[i], nil
}

// refuseDropped returns an error for a stream that is dropped, but may not be deleted yet. The server would take a
// repetition of its first append for a retry, and confirm it.
func (l *Log) refuseDropped(ctx context.Context, stream string, want events.Expect) error {
	v := l.journal.latest.Load()
	mayBeCut := v.state.unfinished && v.state.mayHaveDropped(stream) || v.pending && want == events.Absent
	if !mayBeCut {
		return nil
	}
	_, _, err := l.readOverlaid(ctx, new(query), func(ctx context.Context, s *dropState, _ *query) ([]events.Record, bool, error) {
		if !s.unfinished {
			return nil, false, nil
		}
		cut, err := l.cutOf(ctx, s, stream)
		if cut.Whole {
			err = droppedError{stream}
		}
		return nil, false, err
	})
	return err
}

// explainDeleted replaces the error of an append to a stream that a drop has deleted.
func (l *Log) explainDeleted(ctx context.Context, stream string, err error) error {
	if !errors.Is(err, events.ErrDeleted) {
		return err
	}
	s, stateErr := l.currentDrops(ctx)
	if stateErr == nil && s.mayHaveDropped(stream) {
		return droppedError{stream}
	}
	return cmp.Or(stateErr, err)
}

// noteReceived must be called before the feed moves past positions that the server has sent. Afterwards, the cached
// state has a gap for every record that a drop and a scavenge have removed from among them.
func (l *Log) noteReceived(ctx context.Context) error {
	if l.linked {
		return nil
	}
	_, err := l.leasedJournal(ctx)
	return err
}
