package kurrent

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// checkDrop compares a drop with the log in a state, and returns the bookmark of the last event of its announcement.
func (l *Log) checkDrop(ctx context.Context, s *dropState, d *events.Drop) (events.Bookmark, error) {
	if err := l.checkSuccession(ctx, s, d); err != nil {
		return events.Bookmark{}, err
	}
	announcement, err := l.placeAnnouncement(ctx, d.Announcement)
	if err == nil {
		err = concurrently(ctx, d.Cuts, l.checkCut)
	}
	if err == nil {
		err = l.checkGaps(ctx, d)
	}
	if errors.Is(err, events.ErrInvalid) && l.journal.latest.Load().state.Number != s.Number {
		err = errOtherDrop
	}
	return announcement, err
}

func (l *Log) checkSuccession(ctx context.Context, s *dropState, d *events.Drop) error {
	if !d.Follows(s.Number) {
		return fmt.Errorf("%w: drop %d follows drop %d", events.ErrConflict, d.Number, s.Number)
	}
	if len(s.categoriesAfter(d)) > maxCategories {
		return fmt.Errorf("%w: drops of more than %d categories of streams", events.ErrUnsupported, maxCategories)
	}
	if s.Number > 0 {
		return nil
	}
	exists, err := logread.Optional(l, events.BaseStream).Exists(ctx)
	if exists {
		return fmt.Errorf("%w: the log server has dropped history itself; start it without --plain", events.ErrUnsupported)
	}
	return err
}

// placeAnnouncement returns the bookmark that the last event of a batch will have.
func (l *Log) placeAnnouncement(ctx context.Context, b events.Batch) (events.Bookmark, error) {
	last, found, err := logread.Optional(l, b.Stream).Last(ctx)
	if err != nil {
		return events.Bookmark{}, err
	}
	got := events.Absent
	rev := uint64(len(b.Events) - 1)
	if found {
		got = events.At(last.Rev)
		rev += last.Rev + 1
	}
	if b.Want != got && b.Want != events.Any && (b.Want != events.Exists || !found) {
		return events.Bookmark{}, &events.Conflict{Stream: b.Stream, Want: b.Want, Got: got}
	}
	return b.Events[len(b.Events)-1].Bookmark(b.Stream, rev), nil
}

func (l *Log) checkCut(ctx context.Context, c events.Cut) error {
	last, _, err := logread.Required(l, c.Stream).Last(ctx)
	missing := errors.Is(err, events.ErrNotFound) || errors.Is(err, events.ErrDeleted)
	switch {
	case err != nil && !missing:
		return err
	case missing && !c.Whole && !errors.Is(err, events.ErrDeleted):
		return fmt.Errorf("%w: stream %q cannot begin at revision %d", events.ErrUnsupported, c.Stream, c.Keep)
	case missing || c.Whole && last.Rev+1 != c.Keep || !c.Whole && last.Rev < c.Keep:
		return fmt.Errorf("%w: stream %q cannot be cut at revision %d", events.ErrConflict, c.Stream, c.Keep)
	}
	return nil
}

// A coverage counts the records of one cut that lie in gaps.
type coverage struct {
	events.Cut
	count uint64
}

// checkGaps returns an error unless the gaps of a drop cover exactly the records that it cuts.
func (l *Log) checkGaps(ctx context.Context, d *events.Drop) error {
	all := make([]*coverage, len(d.Cuts))
	byStream := make(map[string]*coverage, len(d.Cuts))
	for i, c := range d.Cuts {
		all[i] = &coverage{Cut: c}
		byStream[c.Stream] = all[i]
	}
	q := new(query)
	for gaps := d.Gaps; len(gaps) > 0; {
		q.after = max(q.after, gaps[0].After)
		rs, _, err := l.readLogPage(ctx, q)
		if err != nil {
			return err
		}
		if q.seen <= q.after {
			return fmt.Errorf("%w: no record has position %d", events.ErrInvalid, gaps[0].Last)
		}
		q.after = q.seen
		gaps, err = countCovered(rs, gaps, byStream)
		if err != nil {
			return err
		}
	}
	all = slices.DeleteFunc(all, func(c *coverage) bool { return c.count == c.Keep })
	return concurrently(ctx, all, func(ctx context.Context, c *coverage) error {
		first, _, err := logread.Required(l, c.Stream).First(ctx)
		if err == nil && min(first.Rev, c.Keep)+c.count != c.Keep {
			return fmt.Errorf("%w: the gaps cover only %d of the records that are cut from %q", events.ErrInvalid, c.count, c.Stream)
		}
		return err
	})
}

// countCovered counts the records of a page that lie in gaps, and returns the gaps that end after them.
func countCovered(rs []events.Record, gaps []events.Gap, byStream map[string]*coverage) ([]events.Gap, error) {
	for i := 0; i < len(rs) && len(gaps) > 0; i++ {
		r := &rs[i]
		c := byStream[r.Stream]
		switch {
		case r.Pos <= gaps[0].After:
		case r.Pos > gaps[0].Last:
			return nil, fmt.Errorf("%w: no record has position %d", events.ErrInvalid, gaps[0].Last)
		case r.IsGap():
		case c == nil || r.Rev >= c.Keep:
			return nil, fmt.Errorf("%w: a gap covers position %d, which is not cut", events.ErrInvalid, r.Pos)
		default:
			c.count++
		}
		if r.Pos == gaps[0].Last {
			gaps = gaps[1:]
		}
	}
	return gaps, nil
}
