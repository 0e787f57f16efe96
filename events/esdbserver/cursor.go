package esdbserver

import (
	"context"
	"errors"
	"slices"

	"github.com/shardy-network/orchestrator/events"
)

// cursor is a subscriber's position in the whole log or in one stream. It switches without gaps or
// duplicates between reading history from the log and receiving live events from the hub, the tail
// that all subscribers share. For a stream, it notes the head of the log before it reads the
// history to its end. It then reads from the hub after that head, and skips the revisions that it
// has already delivered.
type cursor struct {
	s      *Server
	stream string // empty for the whole log
	next   uint64 // the next revision to deliver
	pos    events.Position
	live   bool // for a stream, whether its history has been read up to pos
}

// read fills p with the next records, of which there may be none. If the cursor has caught up, read
// returns a channel that is closed when there may be more.
func (c *cursor) read(ctx context.Context, p *page) (changed <-chan struct{}, err error) {
	if c.stream != "" && !c.live {
		return nil, c.readHistory(ctx, p)
	}
	seen, changed, err := c.s.hub.readAfter(p, c.pos)
	if errors.Is(err, errBehind) {
		if c.stream != "" {
			c.live = false
			return nil, nil
		}
		seen, err = c.s.pageAll(ctx, p, c.pos)
	}
	if err != nil {
		return nil, err
	}
	c.pos = seen
	if c.stream != "" {
		return changed, c.filterStream(p)
	}
	return changed, nil
}

// readHistory fills p by reading the stream from the log.
func (c *cursor) readHistory(ctx context.Context, p *page) error {
	head, err := c.s.log.Head(ctx)
	if err != nil {
		return err
	}
	w, err := c.s.streams.visibleRange(ctx, c.stream)
	if err != nil {
		return err
	}
	c.next = max(c.next, w.first)
	atEnd, err := c.s.pageStream(ctx, p, c.stream, c.next)
	if err != nil {
		return err
	}
	if n := len(p.records); n > 0 {
		c.next = p.records[n-1].Rev + 1
	}
	p.keep(func(e *events.Record) bool { return w.contains(e) })
	if atEnd {
		c.live = true
		c.pos = head
	}
	return nil
}

// filterStream reduces a page of the whole log to the new events of the cursor's stream. It returns
// an error if the stream has been tombstoned.
func (c *cursor) filterStream(p *page) error {
	var ended error
	p.keep(func(e *events.Record) bool {
		if e.Stream != c.stream || e.Rev < c.next || ended != nil {
			return false
		}
		if e.Type == typeTombstone {
			ended = streamDeleted(c.stream)
			return false
		}
		c.next = e.Rev + 1
		return true
	})
	return ended
}

// keep removes the records for which wanted reports false.
func (p *page) keep(wanted func(*events.Record) bool) {
	p.records = slices.DeleteFunc(p.records, func(e *events.Record) bool { return !wanted(e) })
}
