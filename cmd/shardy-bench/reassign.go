package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/relay"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	// taskTime is how long a worker holds each task, so that a dropped connection has tasks in
	// flight.
	taskTime         = 400 * time.Millisecond
	minConnectionAge = time.Second // minConnectionAge is how long a connection must have been open before it is cut.
	// reconnectDelay is how long a disconnected worker is prevented from reconnecting. It exceeds
	// the orchestrator's grace period (serve --drop-grace, 1 s), so the worker always loses its
	// slots, and every reassignment can be attributed to one cut connection.
	reconnectDelay = 1500 * time.Millisecond
)

// measureReassign cuts the connections of workers that hold tasks and blocks them from
// reconnecting. It measures the time until the log has the next attempt of each affected slot,
// which includes the orchestrator's grace period.
func measureReassign(ctx context.Context, cfg config) (f metrics, err error) {
	d, err := deploy(ctx, cfg, roster{processes: 3, each: cfg.agents, owned: true})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	net, err := relay.Start(d.addr)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, net.Close()) }()
	for _, addr := range []string{d.addr, d.addr, net.Addr()} {
		if err := d.startWorker(addr, taskTime); err != nil {
			return nil, err
		}
	}
	if err := d.awaitWorkers(ctx, 3*cfg.agents); err != nil {
		return nil, err
	}
	l, err := d.newLoad(ctx)
	if err != nil {
		return nil, err
	}
	tracker := &reassignments{stripped: make(map[string]int64)}
	if err := d.follow(ctx, tracker.observe, "AssignmentStripped", "AssignmentDispatched"); err != nil {
		return nil, err
	}
	stop := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { l.runOpenLoop(ctx, cfg.rate, cfg.uniform, stop) })
	err = cutAll(ctx, net, tracker, cfg.n)
	close(stop)
	running.Wait()
	if err != nil {
		return nil, err
	}
	l.drain(cfg.drain)
	return tracker.result(cfg, l)
}

// cutAll cuts n connections, one after another.
func cutAll(ctx context.Context, net *relay.Relay, m *reassignments, n int) error {
	if err := ctxtime.Sleep(ctx, minConnectionAge+taskTime); err != nil {
		return err
	}
	idle := time.Now()
	for done := 0; done < n; {
		link := net.Oldest(minConnectionAge)
		if link == nil {
			if time.Since(idle) > readyTimeout {
				return errors.New("timed out waiting for disconnected workers to reconnect")
			}
			if err := ctxtime.Sleep(ctx, minConnectionAge/50); err != nil {
				return err
			}
			continue
		}
		net.Bar(reconnectDelay)
		m.cut(link.Cut())
		done++
		idle = time.Now()
		if err := ctxtime.Sleep(ctx, reconnectDelay); err != nil {
			return err
		}
	}
	return ctxtime.Sleep(ctx, minConnectionAge)
}

// reassignments matches connection cuts with the log's events for the affected slots.
type reassignments struct {
	mu       sync.Mutex // guards the fields below
	last     int64      // Unix time of the latest cut, in µs
	cuts     int
	stripped map[string]int64 // time of the cut that revoked the slot, by stream
	strip    []float64        // ms from the cut to AssignmentStripped
	next     []float64        // ms from the cut to the next AssignmentDispatched
	bad      error
}

func (m *reassignments) cut(at time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last = at.UnixMicro()
	m.cuts++
}

func (m *reassignments) observe(e *operatorv1.Event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f, err := events.Decode(events.Record{Draft: events.Draft{Type: e.GetType(), Data: e.GetData()}, Stream: e.GetStream(), Rev: e.GetRevision()})
	if err != nil {
		m.bad = err
		return
	}
	switch f := f.(type) {
	case *eventv1.AssignmentStripped:
		if f.GetReason() == eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED && m.last > 0 {
			m.stripped[e.GetStream()] = m.last
			m.strip = append(m.strip, float64(e.GetTimeUs()-m.last)/1000)
		}
	case *eventv1.AssignmentDispatched:
		if cut, ok := m.stripped[e.GetStream()]; ok {
			m.next = append(m.next, float64(e.GetTimeUs()-cut)/1000)
			delete(m.stripped, e.GetStream())
		}
	}
}

func (m *reassignments) result(cfg config, l *load) (metrics, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.bad != nil {
		return nil, m.bad
	}
	f := metrics{
		"peer": "shardy", "variant": cfg.label(), "mode": cfg.mode, "rate": cfg.rate, "cuts": m.cuts, "slots_lost": len(m.strip),
		"slots_reassigned": len(m.next), "slots_not_reassigned": len(m.stripped),
		"submitted": l.submitted.Load(), "verified": l.done.Load(), "errors": l.failures.Load(), "dups": l.dups.Load(),
	}
	if text := l.lastErr.Load(); text != nil {
		f["last_err"] = text
	}
	f.percentiles(m.next)
	stripped := metrics{}
	stripped.percentiles(m.strip)
	f["strip_p50_ms"], f["strip_p99_ms"] = stripped["p50_ms"], stripped["p99_ms"]
	return f, nil
}

// follow calls handle for every new event of the given types, in the background, until ctx is done.
func (d *deployment) follow(ctx context.Context, handle func(*operatorv1.Event), types ...string) error {
	st, err := d.client.system.GetStatus(ctx, &operatorv1.GetStatusRequest{})
	if err != nil {
		return fmt.Errorf("get status: %w", err)
	}
	return d.followFrom(ctx, st.GetHead(), handle, types...)
}

// followFrom is like follow, but starts after the given log position.
func (d *deployment) followFrom(ctx context.Context, after uint64, handle func(*operatorv1.Event), types ...string) error {
	stream, err := d.client.events.ReadEvents(ctx, &operatorv1.ReadEventsRequest{After: after, Follow: true, Types: types})
	if err != nil {
		return fmt.Errorf("read events: %w", err)
	}
	go func() {
		for stream.Receive() {
			for _, e := range stream.Msg().GetEvents() {
				handle(e)
			}
		}
		_ = stream.Close()
	}()
	return nil
}
