package kurrent

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// This file lets the server filter the feed's subscription by event type. See Options.Selective.

// These are the limits of a Shardy log server on the prefixes of a filter.
const (
	maxPrefixes    = 64
	maxPrefixBytes = 256
)

const (
	// checkpointEvents is the number of events that EventStoreDB scans between two checkpoints of a filtered
	// subscription. It bounds what closeGap has to read.
	checkpointEvents = 256
	// gapDelay is the time that the subscription gets to pass a head of the log by itself. In a busy log it does.
	gapDelay = 5 * time.Millisecond
)

// A selection counts the running tails that need each prefix of event types. The empty prefix matches every event.
type selection map[string]int

// count adds n to the counts for a tail's filter.
func (s selection) count(f events.Filter, n int) {
	prefixes := f.Types
	if len(prefixes) == 0 {
		prefixes = []string{""}
	}
	for _, p := range prefixes {
		s[p] += n
		if s[p] == 0 {
			delete(s, p)
		}
	}
}

// types returns the sorted prefixes for the subscription, of which none begins with another. It returns nil if the
// subscription needs every event, or a server would refuse the prefixes.
func (s selection) types() (types []string) {
	for _, p := range slices.Sorted(maps.Keys(s)) {
		if len(types) == 0 || !strings.HasPrefix(p, types[len(types)-1]) {
			types = append(types, p)
		}
	}
	unfit := func(p string) bool { return p == "" || len(p) > maxPrefixBytes || !utf8.ValidString(p) }
	if len(types) > maxPrefixes || slices.ContainsFunc(types, unfit) {
		return nil
	}
	return types
}

// serve makes the feed carry the events that match a tail's filter, until the tail calls release.
func (f *feed) serve(filter events.Filter) (release func()) {
	f.reselect(filter, 1)
	f.start()
	return func() { f.reselect(filter, -1) }
}

// reselect adds n tails with a filter to the selection. If the subscription then needs other types, it is ended. The
// window may lack events of those types, so tails do not use it until the next subscription has moved it to the head
// of the log. Without any tail the types stay, because tails that have failed are usually repeated.
func (f *feed) reselect(filter events.Filter, n int) {
	if !f.l.opts.Selective {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.selection.count(filter, n)
	types := f.selection.types()
	if len(f.selection) == 0 || slices.Equal(types, f.types) {
		return
	}
	f.types = types
	f.started = false
	if f.cancel != nil {
		f.cancel(errReselected)
	}
}

// noteHead records that a caller has learnt of a head of the log, and may wait for a tail to reach it.
func (f *feed) noteHead(head events.Position) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.head = max(f.head, head)
	select {
	case f.headMoved <- struct{}{}:
	default:
	}
}

// closeGaps moves the window to each head that noteHead reports, until ctx is done. A filtered subscription does not
// say when the events at the end of the log were filtered out, so tails would stay before them until another arrives.
func (f *feed) closeGaps(ctx context.Context, types []string) {
	for ctx.Err() == nil {
		f.mu.Lock()
		head := f.head
		behind := head > f.window.End()
		f.mu.Unlock()
		if !behind {
			select {
			case <-f.headMoved:
			case <-ctx.Done():
			}
			continue
		}
		if ctxtime.Sleep(ctx, gapDelay) == nil && !f.closeGap(ctx, head, events.Filter{Types: types}) {
			_ = ctxtime.Sleep(ctx, retryPause) // The subscription reports an outage.
		}
	}
}

// closeGap reads the log from the end of the window up to head. It reports false if a read has made no progress. The
// window moves only to positions that the server has named, because a node that lags ends a read early.
//
// The subscription may store the same events meanwhile. Each of the two continues from a position that the window had
// reached, so neither can make it skip an event.
func (f *feed) closeGap(ctx context.Context, head events.Position, filter events.Filter) bool {
	for {
		f.mu.Lock()
		end := f.window.End()
		f.mu.Unlock()
		if end >= head {
			return true
		}
		q := &query{after: end, filter: &filter}
		rs, _, _ := f.l.readPageWithRetry(ctx, q) // The records before an error are valid.
		reached := q.seen
		if len(rs) > 0 {
			reached = max(reached, rs[len(rs)-1].Pos)
		}
		if reached <= end || f.l.noteReceived(ctx) != nil {
			return false
		}
		rs = keepMatching(rs, reached, &filter)
		f.update(func() {
			f.append(rs)
			f.window.Advance(reached)
			if len(rs) > 0 {
				f.missed = max(f.missed, rs[len(rs)-1].Pos)
			}
		})
	}
}
