package esdbserver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/fanout"
)

// errBehind means that the hub, the tail that all subscribers share, no longer holds a subscriber's
// next record. The subscriber must then read from the log.
var errBehind = errors.New("the subscriber has fallen behind the shared tail")

// The hub keeps the newest records, within these limits, for the subscribers that keep up.
const (
	hubRecords = 1 << 14
	hubBytes   = 8 << 20
	// Each new record wakes all waiting subscribers. After waking more than manyWaiters, the hub
	// sleeps for wakeInterval, which limits the rate of such wake-ups.
	manyWaiters  = 64
	wakeInterval = 2 * time.Millisecond
)

// hub is the single tail of the log that all subscribers share. It starts with the first subscriber
// and stops with the server.
type hub struct {
	log      events.Log
	shutdown context.Context
	work     *sync.WaitGroup

	mu      sync.Mutex // guards the following fields
	running bool
	window  *fanout.Window[*events.Record]
	failed  error // the error that ended the last tail
}

func newHub(end context.Context, log events.Log, work *sync.WaitGroup) *hub {
	return &hub{shutdown: end, log: log, work: work, window: fanout.NewWindow[*events.Record](hubRecords, hubBytes)}
}

// start starts the goroutine that follows the log, unless it is already running.
func (h *hub) start() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.running {
		return nil
	}
	if h.shutdown.Err() != nil {
		return events.ErrClosed
	}
	head, err := h.log.Head(h.shutdown)
	if err != nil {
		return err
	}
	h.window.Reset(head)
	h.running, h.failed = true, nil
	h.work.Add(1)
	go h.run(head)
	return nil
}

// run follows the log until the tail fails or the server closes.
func (h *hub) run(after events.Position) {
	defer h.work.Done()
	var failure error
	for tick, err := range h.log.Tail(h.shutdown, after, allEvents) {
		if err != nil {
			failure = err
			break
		}
		if h.publish(tick) {
			_ = ctxtime.Sleep(h.shutdown, wakeInterval)
		}
	}
	if h.shutdown.Err() != nil {
		failure = events.ErrClosed
	} else if failure == nil {
		failure = events.ErrUnavailable
	}
	h.mu.Lock()
	h.running, h.failed = false, fmt.Errorf("tail: %w", failure)
	h.window.Wake()
	h.mu.Unlock()
}

// publish adds a tick to the window and wakes the waiting subscribers. It reports whether there
// were more than manyWaiters.
func (h *hub) publish(tick events.Tick) (crowd bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r := tick.Event; r != nil {
		h.window.Append(r, r.Pos, len(r.Data)+len(r.Meta))
	}
	h.window.Advance(tick.Pos)
	return h.window.Wake() > manyWaiters
}

// readAfter fills p with the records after pos and returns the position reached. If there is
// nothing new, it returns a channel that is closed when there may be. It fails with errBehind, or
// with the error that ended the tail.
func (h *hub) readAfter(p *page, pos events.Position) (events.Position, <-chan struct{}, error) {
	p.reset()
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.failed != nil:
		return pos, nil, h.failed
	case !h.running:
		return pos, nil, events.ErrUnavailable
	case pos >= h.window.End():
		return pos, h.window.Wait(), nil
	}
	c, ok := h.window.Seek(pos)
	if !ok {
		return pos, nil, errBehind
	}
	for r, ok := h.window.Next(&c); ok; r, ok = h.window.Next(&c) {
		if p.full() {
			return p.records[len(p.records)-1].Pos, nil, nil
		}
		p.add(r)
	}
	return h.window.End(), nil, nil
}
