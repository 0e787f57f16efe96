package esdbserver

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// These are the limits and timeouts of a group (a persistent subscription).
const (
	maxOutstanding  = 10_000           // the number of unsettled events at which the group stops reading
	groupTimeout    = 10 * time.Second // the timeout of the group's reads and writes of the log
	groupRetryDelay = time.Second      // the delay before a retry after the log has failed
)

var errGroupDropped = errors.New("group was dropped")

// group is a persistent subscription. It delivers each event of its source, which is a stream or
// the whole log, to one of its readers. It redelivers the event until it is settled, which means
// acknowledged, skipped, or parked (set aside for a later replay). One goroutine reads the log,
// saves progress and dispatches events. The gRPC handlers change the state with mu held and wake
// that goroutine.
//
// Every event below the saved checkpoint is settled. After a restart, the events from the
// checkpoint onwards are delivered again.
type group struct {
	s            *Server
	source, name string
	filter       *filter

	wakeup  chan struct{} // capacity 1; signalled when the goroutine has work to do
	dropped chan struct{} // closed when the group has been deleted

	starting sync.Mutex // guards started
	started  bool

	cursor cursor // used only by the group's goroutine

	mu         sync.Mutex // guards the following fields
	cfg        *esdbv1.GroupConfig
	gone       bool
	readers    []*groupReader
	nextReader int           // the index in readers at which round-robin dispatch continues
	ready      []*groupEvent // events that have been read but not yet dispatched
	retries    []*groupEvent // events to redeliver; they are dispatched before ready
	inFlight   map[events.ID][]*groupEvent
	expiry     []expiry // the message timeouts of dispatched events, in order of dispatch
	toPark     []parkRequest

	unsettled      outstanding // keyed by revision for a stream, and by position for the whole log
	dispatched     int64
	checkpointed   uint64 // the checkpoint stored in the log
	checkpointedAt time.Time
	settled        int // the number of events settled since the last checkpoint

	parked parkedState
}

// groupEvent is an event that a persistent subscription has read, with the state of its delivery.
type groupEvent struct {
	record     *events.Record
	number     uint64 // its number in group.unsettled, or in parkedState.unsettled if replay is set
	replay     bool
	tries      int32
	reader     *groupReader // the reader that holds the event, or nil
	deliveries int          // the number of times it has been dispatched
	settled    bool
}

type expiry struct {
	f        *groupEvent
	delivery int
	at       time.Time
}

type parkRequest struct {
	f      *groupEvent
	reason string
}

// groupReader is one consumer of a group.
type groupReader struct {
	user, addr string
	ch         chan *delivery // its capacity is the buffer size that the client requested
	size       int
	free       int
	total      int64
}

// hasCapacity reports whether the reader can take another event. An event that times out frees its
// slot but stays in ch, so ch can be full although slots are free. group.mu must be held.
func (r *groupReader) hasCapacity() bool { return r.free > 0 && len(r.ch) < cap(r.ch) }

// delivery is an event that is queued for sending to a reader.
type delivery struct {
	record *events.Record
	tries  int32
}

func newGroup(s *Server, c *esdbv1.GroupConfig) (*group, error) {
	f, err := filterOf(c.GetFilter())
	if err != nil {
		return nil, err
	}
	return &group{
		s: s, source: c.GetSource(), name: c.GetName(), filter: f, cfg: c,
		wakeup: make(chan struct{}, 1), dropped: make(chan struct{}), inFlight: make(map[events.ID][]*groupEvent),
	}, nil
}

func (g *group) config() *esdbv1.GroupConfig {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.cfg
}

func (g *group) configure(c *esdbv1.GroupConfig) {
	g.mu.Lock()
	g.cfg = c
	g.mu.Unlock()
	g.wake()
}

func (g *group) wake() {
	select {
	case g.wakeup <- struct{}{}:
	default:
	}
}

// start loads the group's saved state and starts its goroutine, unless it is already running.
func (g *group) start(ctx context.Context) error {
	g.starting.Lock()
	defer g.starting.Unlock()
	if g.started {
		return nil
	}
	low, err := g.loadCheckpoint(ctx)
	if err != nil {
		return err
	}
	if err := g.parked.load(ctx, g.s, g.parkedStream()); err != nil {
		return err
	}
	if err := g.s.hub.start(); err != nil {
		return err
	}
	g.unsettled.bound, g.checkpointed, g.checkpointedAt = low, low, time.Now()
	g.cursor = cursor{s: g.s, stream: g.source, next: low}
	if g.source == "" {
		g.cursor.pos = events.Position(max(low, 1) - 1)
	}
	g.started = true
	g.s.work.Go(g.run)
	return nil
}

// drop stops the group and ends the calls of its readers.
func (g *group) drop() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.gone {
		g.gone = true
		close(g.dropped)
	}
}

// run is the group's goroutine. It returns when the group is dropped or the server closes.
func (g *group) run() {
	var p page
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		g.expire(time.Now()) // Expire events first, because they may then have to be parked or dispatched again.
		parkErr := g.parkAll()
		saveErr := g.saveProgress(false)
		wait := g.dispatch()
		var changed <-chan struct{}
		var readErr error
		if g.wantsMore() {
			var more bool
			if more, changed, readErr = g.readMore(&p); more {
				continue
			}
		}
		if err := errors.Join(parkErr, saveErr, readErr); err != nil {
			if g.s.shutdown.Err() == nil && !errors.Is(err, events.ErrUnavailable) && !errors.Is(err, events.ErrClosed) {
				g.s.cfg.Logger.Warn("persistent subscription failed to use the log and will retry", "source", sourceName(g.source), "group", g.name, "error", err)
			}
			changed, wait = nil, groupRetryDelay
		}
		timer.Reset(wait)
		select {
		case <-g.wakeup:
		case <-changed:
		case <-timer.C:
		case <-g.dropped:
			g.cleanUp()
			return
		case <-g.s.shutdown.Done():
			_ = g.saveProgress(true) // If this fails, the events since the last checkpoint are delivered again.
			return
		}
	}
}

// wantsMore reports whether the group should read more events: none are queued, and a reader has
// capacity.
func (g *group) wantsMore() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.ready) > 0 || len(g.retries) > 0 || len(g.unsettled.items) >= maxOutstanding {
		return false
	}
	return g.hasCapacity()
}

func (g *group) hasCapacity() bool {
	return slices.ContainsFunc(g.readers, (*groupReader).hasCapacity)
}

// readMore queues the next events. Parked events that are due for replay come first.
func (g *group) readMore(p *page) (more bool, changed <-chan struct{}, err error) {
	ctx, cancel := context.WithTimeout(g.s.shutdown, groupTimeout)
	defer cancel()
	if more, err = g.unpark(ctx); more || err != nil {
		return more, nil, err
	}
	changed, err = g.cursor.read(ctx, p)
	if _, ok := errors.AsType[*refusal](err); ok {
		return false, nil, nil // The stream has been tombstoned, so there will be no more events.
	}
	if err != nil {
		return false, nil, errors.Join(err, g.s.hub.start())
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, e := range p.records {
		if !g.filter.passes(e) || g.isInternal(e) {
			continue
		}
		key := e.Rev
		if g.source == "" {
			key = uint64(e.Pos)
		}
		g.ready = append(g.ready, &groupEvent{record: e, number: g.unsettled.add(key)})
	}
	bound := g.cursor.next
	if g.source == "" {
		bound = uint64(g.cursor.pos) + 1
	}
	g.unsettled.bound = max(g.unsettled.bound, bound)
	return changed == nil, changed, nil
}

// isInternal reports whether groups themselves wrote e. A group on the whole log skips such events,
// which would otherwise keep it busy forever.
func (g *group) isInternal(e *events.Record) bool {
	return g.source == "" && (e.Type == typeCheckpoint || e.Type == typeConfig || e.Type == typeLink && isGroupStream(e.Stream))
}
