package logcopy

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"iter"

	"github.com/shardy-network/orchestrator/events"
)

// survey counts the source's events, and lists the foreign streams of an embedded source.
func (c *copier) survey(ctx context.Context) error {
	for r, err := range c.allEvents(ctx, c.Source, 0) {
		if err != nil {
			return fmt.Errorf("read %s: %w", c.Source.Name, err)
		}
		if !inTree(&r) {
			c.countForeign(&r)
			continue
		}
		leaves, err := Leaves(&r)
		if err != nil {
			return fmt.Errorf("read %s: %w", c.Source.Name, err)
		}
		c.result.Events += leaves
		if c.history == "" && !r.IsGap() {
			c.history = History(&r)
		}
		c.Progress(Counting, c.result.Events, 0)
	}
	if c.result.Events == 0 {
		return refuse("%s has none of Shardy's events. Check the direction of the copy", c.Source.Name)
	}
	return nil
}

// History returns the value of deployment.Move.History for the log with this first event.
func History(first *events.Record) string {
	return fmt.Sprintf("%v/%08x", first.ID, crc32.ChecksumIEEE(first.Meta))
}

// A prefix is the longest sequence of the product's events with which both logs begin.
type prefix struct {
	events int64           // including dropped ones
	last   events.Position // the position of its last event in the source
	// These are the events that follow it. Each is nil at the end of its log.
	inSource, inTarget *events.Record
}

func (c *copier) commonPrefix(ctx context.Context, phase Phase) (prefix, error) {
	return c.prefixOf(ctx, c.treeRecords(ctx, c.Source, 0), phase)
}

func (c *copier) prefixOf(ctx context.Context, records iter.Seq2[events.Record, error], phase Phase) (p prefix, err error) {
	source, stopSource := iter.Pull2(records)
	defer stopSource()
	target, stopTarget := iter.Pull2(c.treeRecords(ctx, c.Target, 0))
	defer stopTarget()
	for {
		if p.inSource, err = pull(source, c.Source); err != nil {
			return p, err
		}
		if p.inTarget, err = pull(target, c.Target); err != nil {
			return p, err
		}
		if p.inSource == nil || p.inTarget == nil {
			return p, nil
		}
		// The gap of a drop that was repeated in the target stands for records that the source has.
		repeated := p.inTarget.IsGap() && p.inTarget.Rev > c.base.GetNumber()
		if !repeated && !same(p.inSource, p.inTarget) {
			return p, nil
		}
		leaves, err := Leaves(p.inTarget)
		if err != nil {
			return p, err
		}
		last, err := c.skip(source, p.inSource, leaves)
		if err != nil || last == nil {
			return p, err
		}
		p.events += leaves
		p.last = last.Pos
		c.Progress(phase, p.events, c.result.Events)
	}
}

// skip passes a number of the source's leaves, beginning with those of r. It returns the record with which they end, or
// nil if none does.
func (c *copier) skip(source func() (events.Record, error, bool), r *events.Record, leaves int64) (*events.Record, error) {
	for {
		n, err := Leaves(r)
		leaves -= n
		if err != nil || leaves < 0 {
			return nil, err
		}
		if leaves == 0 {
			return r, nil
		}
		r, err = pull(source, c.Source)
		if r == nil {
			return nil, err
		}
	}
}

func pull(next func() (events.Record, error, bool), s Side) (*events.Record, error) {
	r, err, ok := next()
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", s.Name, err)
	}
	if !ok {
		return nil, nil
	}
	return &r, nil
}

// same compares everything but the position and the time, which each log assigns itself. The ID and the revision of
// a gap also depend on its log.
func same(a, b *events.Record) bool {
	if a.IsGap() && b.IsGap() {
		return bytes.Equal(a.Data, b.Data)
	}
	return a.Stream == b.Stream && a.Rev == b.Rev && a.ID == b.ID && a.Type == b.Type && a.JSON == b.JSON &&
		bytes.Equal(a.Data, b.Data) && bytes.Equal(a.Meta, b.Meta)
}

func name(r *events.Record) string {
	if r == nil {
		return "no event"
	}
	return fmt.Sprintf("%q revision %d (%q)", r.Stream, r.Rev, r.Type)
}

// compareEvents returns an error unless both logs have the same events.
func (c *copier) compareEvents(ctx context.Context) (prefix, error) {
	p, err := c.commonPrefix(ctx, ComparingEvents)
	switch {
	case err != nil:
		return p, err
	case p.inSource != nil && p.inTarget == nil && p.events >= c.result.Events:
		return p, c.sourceGrew()
	case p.inSource != nil || p.inTarget != nil:
		return p, fmt.Errorf("%w: after %d events, %s has %s where the source has %s", ErrDiffers, p.events, c.Target.Name, name(p.inTarget), name(p.inSource))
	}
	c.result.Events = p.events
	return p, c.compareForeign(ctx)
}
