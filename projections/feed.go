package projections

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/fanout"
	"github.com/shardy-network/orchestrator/events/logread"
)

// These constants limit the records that a feed retains for subscriptions that have not read them
// yet.
const (
	feedRecords = 1 << 15
	feedBytes   = 16 << 20
)

// errEvicted means that the feed no longer holds the next record of a subscription.
var errEvicted = errors.New("projection fell too far behind the shared feed")

// feed reads the log once for all projections that are near its end, so that each record is read
// and decoded only once. A projection that has not caught up yet, or that falls so far behind that
// the window evicts its next record, reads from a tail of its own.
//
// The window releases a record as soon as every subscription has read it.
type feed struct {
	log    Log
	filter events.Filter // matches at least what the subscriptions want; set before loop runs
	facts  factCache
	wanted chan struct{} // capacity 1; signalled when a projection subscribes to a stopped feed

	mu      sync.Mutex              // guards the following fields
	stop    context.CancelCauseFunc // cancels the feed's call of Log.Tail; nil until the first call
	running bool                    // whether that call is running or about to start
	window  *fanout.Window[*events.Record]
	live    bool            // whether that call has reached the end of the log
	subs    []*subscription // copied on removal, so that a loop over it may remove elements
}

func newFeed(log Log, records, bytes int) *feed {
	return &feed{log: log, window: fanout.NewWindow[*events.Record](records, bytes), wanted: make(chan struct{}, 1)}
}

// shareable reports whether the feed carries every event that f matches. The feed omits system
// events.
func shareable(f events.Filter) bool {
	for _, t := range f.Types {
		if t == "" || strings.HasPrefix(t, "$") {
			return false
		}
	}
	return len(f.Types) > 0 || len(f.Streams) == 0
}

// union returns a filter that matches every event that one of the shareable filters matches. A remote log need not
// send the other events.
func union(filters []events.Filter) (all events.Filter) {
	for _, f := range filters {
		if len(f.Types) == 0 {
			return events.Filter{}
		}
		all.Types = append(all.Types, f.Types...)
	}
	slices.Sort(all.Types)
	all.Types = slices.Compact(all.Types)
	return all
}

// subscribe returns a subscription for a projection that has reached the end of the log. If the
// feed is stopped, it restarts at the position at. The subscription begins at the feed's position,
// which may be ahead of the projection's.
func (f *feed) subscribe(at events.Position, filter events.Filter, records, bytes int) *subscription {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.running {
		f.running = true
		f.live = false
		f.window.Reset(at)
		signal(f.wanted)
	}
	s := &subscription{
		f: f, filter: filter, maxRecords: records, maxBytes: bytes, filled: make(chan struct{}, 1),
		begin: f.window.End(), seen: f.window.End(), cursor: f.window.EndCursor(),
	}
	f.subs = append(f.subs, s)
	return s
}

// loop starts the feed's call of Log.Tail whenever a projection subscribes while the feed is
// stopped. It returns when ctx is done.
func (f *feed) loop(ctx context.Context) {
	for {
		select {
		case <-f.wanted:
		case <-ctx.Done():
			return
		}
		reading, stop := context.WithCancelCause(ctx)
		f.mu.Lock()
		f.stop = stop
		at := f.window.End()
		f.mu.Unlock()
		err := f.follow(reading, at)
		stop(nil)
		f.dropAll(err)
	}
}

// follow publishes the log's records until an error occurs.
func (f *feed) follow(ctx context.Context, after events.Position) error {
	return logread.Tail(ctx, f.log, after, f.filter.WithGaps(), func(tick events.Tick) error {
		if r := tick.Event; r != nil {
			if r.IsGap() { // Only a projection's own tail can tell what the gap means for it.
				return errEvicted
			}
			r.Shared = f.facts.factOf(r)
		}
		f.put(tick)
		return nil
	})
}

// abort cancels the feed's call of Log.Tail with err. The next subscription starts a new call.
func (f *feed) abort(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stop != nil {
		f.stop(err)
	}
}

// dropAll marks the feed as stopped and drops all subscriptions with err.
func (f *feed) dropAll(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.running = false
	f.stop = nil
	for _, s := range f.subs {
		f.drop(s, err)
	}
}

// drop removes a subscription and makes its next read fail with err. f.mu must be held.
func (f *feed) drop(s *subscription, err error) {
	f.remove(s)
	s.err = err
	f.window.Wake()
	signal(s.filled)
}

// remove removes a subscription, if it is still there. f.mu must be held.
func (f *feed) remove(s *subscription) {
	f.subs = slices.DeleteFunc(slices.Clone(f.subs), func(x *subscription) bool { return x == s })
	f.release()
}

// release frees the records that every subscription has read. f.mu must be held.
func (f *feed) release() {
	oldest := f.window.EndCursor()
	for _, s := range f.subs {
		if s.cursor.Before(oldest) {
			oldest = s.cursor
		}
	}
	f.window.Release(oldest)
}

// put publishes a tick, and drops the subscriptions whose next record it evicts.
func (f *feed) put(t events.Tick) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r := t.Event; r != nil {
		f.window.Append(r, r.Pos, len(r.Data)+len(r.Meta))
	}
	f.window.Advance(t.Pos)
	f.live = t.Live
	f.window.Wake()
	for _, s := range f.subs {
		switch {
		case !f.window.Holds(s.cursor):
			f.drop(s, errEvicted)
		case s.filling && s.full():
			s.filling = false
			signal(s.filled)
		}
	}
	if len(f.subs) == 0 {
		f.release()
	}
}

// subscription is a source that reads from the feed. It is used by one goroutine.
type subscription struct {
	f                    *feed
	filter               events.Filter
	ownStreams           bool            // see Options.OwnStreams
	maxRecords, maxBytes int             // the limits of one batch
	begin                events.Position // only records after this position are returned
	filled               chan struct{}   // capacity 1; signalled when a full batch is available

	// The following fields are guarded by f.mu.
	cursor  fanout.Cursor   // precedes the next record
	seen    events.Position // the position that the last read returned
	live    bool            // the live flag that the last read returned
	filling bool            // whether waitFull wants a signal on filled
	err     error           // the reason why the subscription was dropped

	shared []*events.Record // scratch space for readAndUnlock
	spare  []events.Record  // a recycled batch
}

// full reports whether a full batch is available. f.mu must be held.
func (s *subscription) full() bool {
	records, bytes := s.f.window.Backlog(s.cursor)
	return records >= s.maxRecords || bytes >= s.maxBytes
}

// next waits until the feed has changed, and returns up to one batch of records.
func (s *subscription) next(ctx context.Context) (batch []events.Record, upTo events.Position, live bool, err error) {
	for {
		if ctx.Err() != nil {
			return nil, 0, false, context.Cause(ctx)
		}
		f := s.f
		f.mu.Lock()
		if s.err != nil {
			f.mu.Unlock()
			return nil, 0, false, s.err
		}
		if s.seen != f.window.End() || s.live != f.live || s.cursor != f.window.EndCursor() {
			return s.readAndUnlock(s.spare[:0])
		}
		changed := f.window.Wait()
		f.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// readAndUnlock appends the next records to the slice into, until it has maxRecords elements. It is
// called with f.mu held, and releases it before it filters and copies the records.
func (s *subscription) readAndUnlock(
	into []events.Record,
) (batch []events.Record, upTo events.Position, live bool, err error) {
	f, shared := s.f, s.shared[:0]
	for len(into)+len(shared) < s.maxRecords {
		r, ok := f.window.Next(&s.cursor)
		if !ok {
			break
		}
		shared = append(shared, r)
	}
	upTo = s.seen
	if s.cursor == f.window.EndCursor() {
		upTo, live = f.window.End(), f.live
	} else if len(shared) > 0 {
		upTo = shared[len(shared)-1].Pos
	}
	s.seen = upTo
	s.live = live
	f.release()
	f.mu.Unlock()

	for _, r := range shared {
		if r.Pos > s.begin && s.filter.Match(r.Stream, r.Type) && (!s.ownStreams || rooms.Owns(r.Stream)) {
			into = append(into, *r)
		}
	}
	clear(shared)
	s.shared = shared
	return into, max(upTo, s.begin), live, nil
}

// waitFull waits until a full batch is available, d has passed, or the channel hurry is signalled.
func (s *subscription) waitFull(ctx context.Context, d time.Duration, hurry <-chan struct{}) {
	waitFull(ctx, d, hurry, s.filled, func() bool {
		s.f.mu.Lock()
		defer s.f.mu.Unlock()
		s.filling = s.err == nil && !s.full()
		return !s.filling
	})
}

// extend appends the records that have arrived since the batch was read. It does not wait.
func (s *subscription) extend(
	ctx context.Context, batch []events.Record, upTo events.Position, live bool,
) ([]events.Record, events.Position, bool, error) {
	if ctx.Err() != nil {
		return nil, 0, false, context.Cause(ctx)
	}
	s.f.mu.Lock()
	if s.err != nil { // The batch is still valid. The following call of next reports the error.
		s.f.mu.Unlock()
		return batch, upTo, live, nil
	}
	return s.readAndUnlock(batch)
}

// recycle keeps the memory of an applied batch for the next one.
func (s *subscription) recycle(batch []events.Record) {
	clear(batch)
	s.spare = batch[:0]
}

// progress returns the position of the feed's tail, which is never blocked by a slow reader.
func (s *subscription) progress() (events.Position, bool) {
	s.f.mu.Lock()
	defer s.f.mu.Unlock()
	return s.f.window.End(), false
}

// close ends the subscription.
func (s *subscription) close() {
	s.f.mu.Lock()
	defer s.f.mu.Unlock()
	s.f.remove(s)
}
