// Package fanout lets many readers share one tail of the event log.
//
// One goroutine follows the log and appends each record to a [Window], which keeps the newest
// records within a count limit and a size limit. Readers copy records out at their own pace and
// wait on a channel when they have caught up. The writer never waits for a reader: a reader that is
// too slow finds that its next record has been evicted, and must catch up from the log itself.
//
// The package serves the log clients, the log server and the projection runner of this module. It
// is not meant for other programs.
package fanout

import (
	"sort"

	"github.com/shardy-network/orchestrator/events"
)

// Window holds the newest items of a log in order of position. It covers the range of positions
// from an exclusive start to an inclusive [Window.End], and holds every item appended in that range.
//
// A Window is not safe for concurrent use. Its owner guards it with the lock that guards the state
// of the tail, so that a reader sees the items and that state together.
type Window[T any] struct {
	maxItems, maxBytes int

	ring        []entry[T] // indexed by Cursor.items modulo its length, which is a power of two
	first, next Cursor     // before the oldest item, and after the newest
	start, end  events.Position

	changed chan struct{} // closed by Wake; nil if no reader is waiting
	waiters int           // calls of Wait since the last Wake
}

type entry[T any] struct {
	item  T
	pos   events.Position
	bytes uint64 // Cursor.bytes after this item
}

// Cursor is a point between two items of a Window. Using a cursor takes constant time, whereas
// finding a position takes a binary search.
type Cursor struct {
	items, bytes uint64 // the number and total size of all items ever appended before this point
}

// NewWindow returns an empty window at position zero that keeps at most maxItems items with a total
// size of at most maxBytes. The newest item is kept even if it alone exceeds a limit.
func NewWindow[T any](maxItems, maxBytes int) *Window[T] {
	return &Window[T]{maxItems: maxItems, maxBytes: maxBytes}
}

// Reset empties the window and moves it to the position at. Earlier cursors must not be used again.
func (w *Window[T]) Reset(at events.Position) {
	w.Release(w.next)
	w.start, w.end = at, at
}

// Append adds an item of the given size in bytes, and evicts the oldest items as needed to stay
// within the limits. Items must be appended in order of position. Append does not wake readers.
func (w *Window[T]) Append(item T, pos events.Position, size int) {
	n, bytes := w.Backlog(w.first)
	for n > 0 && (n >= w.maxItems || bytes+size > w.maxBytes) {
		w.evict()
		n, bytes = w.Backlog(w.first)
	}
	if n == len(w.ring) {
		w.grow()
	}
	*w.slot(w.next.items) = entry[T]{item, pos, w.next.bytes + uint64(size)}
	w.next = Cursor{w.next.items + 1, w.next.bytes + uint64(size)}
	w.Advance(pos)
}

// Advance records that the log has no further items up to pos. It never moves the end backwards,
// and it does not wake readers.
func (w *Window[T]) Advance(pos events.Position) { w.end = max(w.end, pos) }

// End returns the position up to which the log has been seen.
func (w *Window[T]) End() events.Position { return w.end }

// EndCursor returns the cursor after the newest item.
func (w *Window[T]) EndCursor() Cursor { return w.next }

// Seek returns the cursor before the first item whose position is greater than after. It reports
// false if after precedes the window, in which case the reader must read from the log instead.
func (w *Window[T]) Seek(after events.Position) (Cursor, bool) {
	if after < w.start {
		return Cursor{}, false
	}
	n, _ := w.Backlog(w.first)
	skip := uint64(sort.Search(n, func(i int) bool { return w.slot(w.first.items+uint64(i)).pos > after }))
	if skip == 0 {
		return w.first, true
	}
	items := w.first.items + skip
	return Cursor{items, w.slot(items - 1).bytes}, true
}

// Holds reports whether the window still has every item after c.
func (w *Window[T]) Holds(c Cursor) bool { return c.items >= w.first.items }

// Backlog returns the number and total size of the items appended after c.
func (w *Window[T]) Backlog(c Cursor) (items, bytes int) {
	return int(w.next.items - c.items), int(w.next.bytes - c.bytes)
}

// Next returns the item after c and moves c past it. It reports false if there is no such item yet.
// The window must hold c.
func (w *Window[T]) Next(c *Cursor) (item T, ok bool) {
	if c.items == w.next.items {
		return item, false
	}
	e := w.slot(c.items)
	*c = Cursor{c.items + 1, e.bytes}
	return e.item, true
}

// Release evicts the items before c. An owner that knows the cursors of all its readers calls
// Release with the oldest one, so that items are freed as soon as every reader has seen them.
func (w *Window[T]) Release(c Cursor) {
	for w.first.Before(c) {
		w.evict()
	}
}

// Before reports whether c precedes d.
func (c Cursor) Before(d Cursor) bool { return c.items < d.items }

// Wait returns a channel that the next call of Wake closes. A reader that found nothing to read
// calls Wait before it releases the owner's lock, so that it cannot miss an update.
func (w *Window[T]) Wait() <-chan struct{} {
	if w.changed == nil {
		w.changed = make(chan struct{})
	}
	w.waiters++
	return w.changed
}

// Wake wakes the waiting readers and returns the number of calls of Wait since the previous Wake.
// The owner calls it after changing the window or the state of the tail.
func (w *Window[T]) Wake() int {
	n := w.waiters
	if n > 0 {
		close(w.changed)
		w.changed, w.waiters = nil, 0
	}
	return n
}

func (w *Window[T]) slot(i uint64) *entry[T] { return &w.ring[i&uint64(len(w.ring)-1)] }

// evict removes the oldest item.
func (w *Window[T]) evict() {
	e := w.slot(w.first.items)
	w.first, w.start = Cursor{w.first.items + 1, e.bytes}, e.pos
	*e = entry[T]{}
}

// grow doubles the ring. Starting small keeps a window with large limits cheap while it is idle.
func (w *Window[T]) grow() {
	ring := make([]entry[T], max(16, 2*len(w.ring)))
	for i := w.first.items; i < w.next.items; i++ {
		ring[i&uint64(len(ring)-1)] = *w.slot(i)
	}
	w.ring = ring
}
