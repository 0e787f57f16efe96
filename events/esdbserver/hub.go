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

// errBehind tells a follower that the hub has forgotten what it needs: it reads the log.
var errBehind = errors.New("behind the hub")

// The hub remembers the last records, for the followers that keep up.
const (
	hubRecords = 1024
	hubBytes   = 4 << 20
	// With many followers waiting, each news wakes them all; it is then told at most once in this time.
	manyWaiters  = 64
	wakeInterval = 2 * time.Millisecond
)

// hub is the one tail of the log for all followers. It begins with the first follower and ends with the server.
type hub struct {
	log      events.Log
	shutdown context.Context
	work     *sync.WaitGroup

	mu      sync.Mutex // guards what follows
	running bool
	window  *fanout.Window[*events.Record]
	failed  error // the error that ended the last tail
}

func newHub(end context.Context, log events.Log, work *sync.WaitGroup) *hub {
	return &hub{shutdown: end, log: log, work: work, window: fanout.NewWindow[*events.Record](hubRecords, hubBytes)}
}

// start begins the tail unless it runs.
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

// run follows the log until it ends.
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

// take remembers a record and wakes those who wait. It says whether they were many.
func (h *hub) publish(tick events.Tick) (crowd bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r := tick.Event; r != nil {
		h.window.Append(r, r.Pos, len(r.Data)+len(r.Meta))
	}
	h.window.Advance(tick.Pos)
	return h.window.Wake() > manyWaiters
}

// after fills a page with what comes after a position and says up to where that is. If there is nothing it returns a
// channel that is closed when there may be. It fails with errBehind, or with why the tail ended.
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
