package kurrent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/fanout"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// feedBytes limits the total data and metadata of the events that the feed keeps.
const feedBytes = 32 << 20

// feed holds one subscription to the log on behalf of all tails, and keeps the newest events for
// them. It never waits for a tail; a tail that is too slow reads history from the server. The
// feed's goroutine starts with the first tail and exits when the Log is closed.
type feed struct {
	l    *Log
	once sync.Once
	done chan struct{} // closed when the goroutine has exited

	headMoved chan struct{} // capacity 1; signalled by noteHead
	events    atomic.Uint64 // see Log.Received

	mu      sync.Mutex // guards the following fields
	window  *fanout.Window[events.Record]
	started bool  // whether window has been moved to the head of the log
	err     error // set after an outage longer than CallTimeout, or at once for any other kind of error

	selection selection               // empty unless the Log is selective
	types     []string                // the prefixes that the window covers once started is set; nil for every event
	cancel    context.CancelCauseFunc // ends the current subscription; nil before the first
	head      events.Position         // the greatest position that noteHead has received
	received  events.Position         // the position that the current subscription has reached
	missed    events.Position         // the position of the last event that closeGap has stored for it
	// checkpoint is the subscription's latest. Some servers name the position of the next event in the one that they
	// send at the end of the log, so the window advances to a checkpoint only when a later one has arrived.
	checkpoint events.Position
}

func newFeed(l *Log) *feed {
	return &feed{
		l:         l,
		done:      make(chan struct{}),
		headMoved: make(chan struct{}, 1),
		selection: selection{},
		window:    fanout.NewWindow[events.Record](l.opts.Window, feedBytes),
	}
}

// start starts the feed unless it is running. The caller must have called beginCall.
func (f *feed) start() { f.once.Do(func() { go f.run() }) }

// wait waits for the feed's goroutine to exit. No call may be in flight, and the Log must be
// closed.
func (f *feed) wait() {
	f.once.Do(func() { close(f.done) })
	<-f.done
}

func (f *feed) run() {
	defer close(f.done)
	ctx := f.l.lifetime
	var since time.Time // the start of the current outage
	for ctx.Err() == nil {
		up, err := f.follow(ctx)
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, errReselected) {
			if up {
				since = time.Time{}
			}
			continue
		}
		if up || since.IsZero() {
			since = time.Now()
			f.l.log.Debug("subscription to the event log ended", "error", err)
		}
		if time.Since(since) >= f.l.opts.CallTimeout || !errors.Is(err, events.ErrUnavailable) {
			f.update(func() { f.err = err })
		}
		_ = ctxtime.Sleep(ctx, retryPause)
	}
}

// update calls do with f.mu held, and wakes the waiting tails.
func (f *feed) update(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
	f.window.Wake()
}

var (
	errStalled    = errors.New("the subscription to the event log has stalled")
	errReselected = errors.New("the tails need other event types")
)

// follow subscribes after the feed's last position and stores events until the subscription ends.
// It reports whether the server confirmed the subscription.
func (f *feed) follow(ctx context.Context) (up bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	sub, err := f.resume(ctx, cancel)
	if err == nil {
		up, err = f.subscribe(ctx, cancel, sub)
	}
	if errors.Is(context.Cause(ctx), errReselected) {
		return up, errReselected
	}
	return up, err
}

// A subscription requests the events after a position.
type subscription struct {
	after events.Position
	types []string // the prefixes of their types; nil for every event
}

// subscribe runs one subscription. cancel MUST cancel ctx.
func (f *feed) subscribe(ctx context.Context, cancel context.CancelCauseFunc, sub subscription) (up bool, err error) {
	cc, err := f.l.reads.conn(ctx)
	if err != nil {
		return false, err
	}
	var trailer metadata.MD
	confirmTimer := time.AfterFunc(f.l.opts.CallTimeout, func() { cancel(errStalled) })
	defer confirmTimer.Stop()
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel(nil)
	confirmed := func() {
		if !up {
			up = true
			confirmTimer.Stop()
			f.update(func() { f.err = nil })
			watch.Go(func() { f.watch(ctx, cancel, sub.types != nil) })
			if sub.types != nil {
				watch.Go(func() { f.closeGaps(ctx, sub.types) })
			}
		}
	}
	var invalid error
	if f.l.linked {
		invalid, err = f.receivePages(ctx, cc.ClientConn, sub, &trailer, confirmed)
	}
	if !f.l.linked || status.Code(err) == codes.Unimplemented { // Older Shardy log servers lack the method.
		invalid, err = f.receiveEvents(ctx, cc.ClientConn, sub, &trailer, confirmed)
	}
	if invalid != nil && ctx.Err() == nil {
		return up, invalid
	}
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, errStalled):
		return up, unavailable("%v", errStalled)
	case errors.Is(cause, errReselected): // The connection is not to blame.
		return up, cause
	}
	err = translateError(err, trailer, "")
	f.l.reads.follow(cc, err)
	return up, err
}

// receiveEvents runs a subscription in EventStoreDB's protocol. It ends with an invalid message or
// with the error of the call.
func (f *feed) receiveEvents(
	ctx context.Context, cc *grpc.ClientConn, sub subscription, trailer *metadata.MD, confirmed func(),
) (invalid, err error) {
	s, err := streams.NewStreamsClient(cc).Read(leaderOnly(ctx), sub.request(), grpc.Trailer(trailer), withLinkCodec())
	var b []byte
	for err == nil && invalid == nil {
		if err = s.RecvMsg(&b); err != nil {
			break
		}
		if r, ok := linkwire.ParseReadEvent(b); ok {
			invalid = f.accept(ctx, r)
			continue
		}
		resp := new(streams.ReadResp)
		if err := proto.Unmarshal(b, resp); err != nil {
			return unavailable("the server sent a malformed response: %v", err), nil
		}
		if resp.GetConfirmation() != nil {
			confirmed()
		}
		invalid = f.handleResponse(ctx, resp)
	}
	return invalid, err
}

// receivePages is like receiveEvents, but uses the log link, which sends many events per message.
func (f *feed) receivePages(
	ctx context.Context, cc *grpc.ClientConn, sub subscription, trailer *metadata.MD, confirmed func(),
) (invalid, err error) {
	s, err := cc.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, followMethod, withLinkCodec(), grpc.Trailer(trailer))
	if err != nil {
		return nil, err
	}
	if err := s.SendMsg(&esdbv1.FollowRequest{After: uint64(sub.after), Types: sub.types}); err != nil && !errors.Is(err, io.EOF) {
		return nil, err // After io.EOF, RecvMsg returns the cause.
	}
	var page []events.Record
	for {
		var b []byte
		if err := s.RecvMsg(&b); err != nil {
			return nil, err
		}
		confirmed()
		if page, err = linkwire.ParseRecords(page[:0], b); err != nil {
			return fmt.Errorf("%w: %w", events.ErrCorrupt, err), nil
		}
		f.store(page...)
		clear(page)
	}
}

// resume returns the next subscription, which cancel must end. The first subscription, and the
// first after a change of the selection, starts at the head of the log.
func (f *feed) resume(ctx context.Context, cancel context.CancelCauseFunc) (sub subscription, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.started {
		f.mu.Unlock()
		head, err := f.l.head(ctx)
		f.mu.Lock()
		if err != nil {
			return sub, err
		}
		f.started = true
		f.window.Reset(head)
		f.window.Wake()
	}
	f.cancel = cancel
	f.received = f.window.End()
	f.missed = 0
	f.checkpoint = 0
	return subscription{after: f.window.End(), types: f.types}, nil
}

// request returns the subscription in EventStoreDB's protocol.
func (s subscription) request() *streams.ReadReq {
	o := &streams.ReadReq_Options{
		StreamOption: allFrom(s.after, false),
		CountOption:  &streams.ReadReq_Options_Subscription{Subscription: &streams.ReadReq_Options_SubscriptionOptions{}},
		FilterOption: &streams.ReadReq_Options_NoFilter{NoFilter: &shared.Empty{}},
		UuidOption:   &streams.ReadReq_Options_UUIDOption{Content: &streams.ReadReq_Options_UUIDOption_Structured{Structured: &shared.Empty{}}},
	}
	if s.types != nil {
		o.FilterOption = &streams.ReadReq_Options_Filter{Filter: &streams.ReadReq_Options_FilterOptions{
			Filter: &streams.ReadReq_Options_FilterOptions_EventType{
				EventType: &streams.ReadReq_Options_FilterOptions_Expression{Prefix: s.types},
			},
			Window:                       &streams.ReadReq_Options_FilterOptions_Max{Max: checkpointEvents},
			CheckpointIntervalMultiplier: 1,
		}}
	}
	return &streams.ReadReq{Options: o}
}

// handleResponse stores the event or checkpoint in a message of the subscription.
func (f *feed) handleResponse(ctx context.Context, resp *streams.ReadResp) error {
	if c := resp.GetCheckpoint(); c != nil {
		// Accepting a position this large would make the feed skip all later events.
		if c.GetCommitPosition() > maxRev {
			return unavailable("the server sent a checkpoint whose position is out of range")
		}
		if err := f.l.noteReceived(ctx); err != nil {
			return err
		}
		at := events.Position(c.GetCommitPosition())
		f.update(func() {
			if at > f.checkpoint {
				f.window.Advance(f.checkpoint)
				f.checkpoint = at
			}
			f.received = max(f.received, at)
		})
		return nil
	}
	r, ok, err := parseReadResponse(resp, "")
	if err != nil || !ok {
		return err
	}
	return f.accept(ctx, r)
}

// accept stores an event of a subscription in EventStoreDB's protocol.
func (f *feed) accept(ctx context.Context, r events.Record) error {
	err := f.l.noteReceived(ctx)
	if err == nil {
		f.store(r)
	}
	return err
}

// store adds records to the window, and wakes the waiting tails.
func (f *feed) store(rs ...events.Record) {
	f.events.Add(uint64(len(rs)))
	for i := range slices.Backward(rs) { // The guard needs only the newest of them.
		f.l.opts.Guard.observeRecord(&rs[i])
	}
	f.update(func() {
		f.append(rs)
		if len(rs) > 0 {
			f.received = max(f.received, rs[len(rs)-1].Pos)
		}
	})
}

// append adds the records that lie beyond the end of the window. f.mu must be held.
func (f *feed) append(rs []events.Record) {
	for _, r := range rs {
		if r.Pos > f.window.End() { // Some servers begin with the event at the requested position.
			f.window.Append(r, r.Pos, len(r.Data)+len(r.Meta))
		}
	}
}

// feedState is the state of the feed as seen from one tail's position.
type feedState struct {
	ready   bool // whether the feed covers the position
	end     events.Position
	changed <-chan struct{} // closed at the next change; nil unless the tail has to wait
	err     error
}

// read appends events after the position at to buf, up to its capacity. Their byte slices are
// shared with other tails.
func (f *feed) read(at events.Position, buf []events.Record) ([]events.Record, feedState) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c, ok := f.window.Seek(at)
	g := feedState{ready: f.started && ok, end: f.window.End(), err: f.err}
	for g.ready && len(buf) < cap(buf) {
		r, ok := f.window.Next(&c)
		if !ok {
			break
		}
		buf = append(buf, r)
	}
	if !f.started || g.ready && len(buf) == 0 {
		g.changed = f.window.Wait()
	}
	return buf, g
}

// watch cancels a subscription that makes no progress although the log has an event for it. Servers
// and networks are known to drop subscriptions without an error. For a filtered subscription, only
// closeGaps can tell whether there is such an event.
func (f *feed) watch(ctx context.Context, cancel context.CancelCauseFunc, filtered bool) {
	var last, due events.Position
	for ctxtime.Sleep(ctx, f.l.opts.Watch) == nil {
		f.mu.Lock()
		received, missed := f.received, f.missed
		f.mu.Unlock()
		if received == last && due > last {
			cancel(errStalled)
			return
		}
		head, err := f.l.head(ctx)
		if err != nil {
			head = 0 // An outage is not a stall; run handles outages.
		}
		last = received
		due = head
		if filtered {
			due = missed
			f.noteHead(head)
		}
	}
}
