package kurrent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/events"
)

// ErrReplaced means that the server lacks an event that this process has seen: it restarted with an
// empty log, a different log or an older copy. Errors that wrap it also wrap events.ErrUnavailable,
// because the right log may still return.
var ErrReplaced = errors.New("the server's event log is empty, different or shorter than before")

// Guard keeps a Log from using a server whose log was replaced. It remembers the newest event that
// the Log has appended or read. After every reconnect, the Log checks that the server has that
// event, and the one passed to Pin, before it sends any other call. The newest event may be
// missing if the horizon of the server's log has passed it; see [events.Dropper].
//
// A Guard serves one Log and is safe for concurrent use.
type Guard struct {
	permanent func(stream, eventType string) bool
	at        atomic.Uint64 // the log position of the event in g.newest; written with mu held

	mu       sync.Mutex // guards the following fields
	pinned   events.Bookmark
	newest   events.Bookmark
	replaced error // result of the last completed check
}

// NewGuard returns a guard that remembers events of streams with the given prefixes. These streams
// must never be deleted or truncated, except by a drop.
func NewGuard(streams ...string) *Guard {
	streams = slices.Clone(streams)
	return NewGuardFunc(func(stream, _ string) bool {
		return slices.ContainsFunc(streams, func(prefix string) bool { return strings.HasPrefix(stream, prefix) })
	})
}

// NewGuardFunc returns a guard that remembers the events for which permanent returns true.
func NewGuardFunc(permanent func(stream, eventType string) bool) *Guard {
	return &Guard{permanent: permanent}
}

// Pin sets an event that identifies the log. A server that lacks this event is rejected.
func (g *Guard) Pin(b events.Bookmark) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pinned = b
}

// Newest returns the newest event that the Log has appended or read.
func (g *Guard) Newest() events.Bookmark {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.newest
}

// Err returns the ErrReplaced of a failed check, until a later check passes. A nil Guard returns
// nil.
func (g *Guard) Err() error {
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.replaced
}

// observe records a durable event. It does nothing on a nil Guard.
func (g *Guard) observe(stream string, at events.Appended, d *events.Draft) {
	if g == nil || uint64(at.Pos) <= g.at.Load() || g.permanent == nil || !g.permanent(stream, d.Type) {
		return
	}
	b := d.Bookmark(stream, at.Rev)
	g.mu.Lock()
	defer g.mu.Unlock()
	if uint64(at.Pos) > g.at.Load() {
		g.newest = b
		g.at.Store(uint64(at.Pos))
	}
}

// observeRecord ignores a tombstone, which no read of its stream finds.
func (g *Guard) observeRecord(r *events.Record) {
	if r.Type != tombstoneType {
		g.observe(r.Stream, events.Appended{Rev: r.Rev, Pos: r.Pos}, &r.Draft)
	}
}

// A wantedEvent is an event that the server must have.
type wantedEvent struct {
	events.Bookmark
	pos events.Position // 0 if not even a drop may remove the event
}

// check calls the function has for the pinned and the newest event, and returns an ErrReplaced if
// the server lacks either. The result first is true if this check found the log replaced and the
// previous one did not.
func (g *Guard) check(ctx context.Context, has func(context.Context, wantedEvent) (bool, error)) (first bool, err error) {
	g.mu.Lock()
	wanted := []wantedEvent{{Bookmark: g.pinned}, {Bookmark: g.newest, pos: events.Position(g.at.Load())}}
	g.mu.Unlock()
	var replaced error
	for _, b := range wanted {
		found, err := has(ctx, b)
		if err != nil {
			return false, err
		}
		if !found {
			replaced = fmt.Errorf("%w: %w: it lacks the event %v, and nothing is written to it; start the server on the right log, "+
				"or, after a deliberate restore, stop this process and run `shardy log adopt`", events.ErrUnavailable, ErrReplaced, b)
			break
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	first, g.replaced = g.replaced == nil && replaced != nil, replaced
	return first, replaced
}
