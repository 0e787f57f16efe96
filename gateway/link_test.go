package gateway_test

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/agent"
)

// link is a network path between a worker and a pipe rig, on synctest's fake clock.
type link struct {
	delay    time.Duration // in each direction
	down, up direction

	mu    sync.Mutex
	conns []net.Conn
}

// direction is one direction of a link.
type direction struct {
	rate    atomic.Int64 // in bytes per second; 0 is unlimited
	carried atomic.Int64 // in bytes
}

// linkBuffer is the number of packets that a direction accepts ahead of delivering them, like the
// buffers of a kernel.
const linkBuffer, packetSize = 256, 1400

// carry copies packets from one connection to another until either ends.
func (d *direction) carry(ctx context.Context, from, to net.Conn, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	packets := make(chan packet, linkBuffer)
	go func() {
		defer close(packets)
		for {
			data := make([]byte, packetSize)
			n, err := from.Read(data)
			if err != nil {
				return
			}
			packets <- packet{data[:n], time.Now().Add(delay)}
		}
	}()
	for p := range packets {
		_ = ctxtime.Sleep(ctx, time.Until(p.due))
		if rate := d.rate.Load(); rate > 0 {
			_ = ctxtime.Sleep(ctx, time.Duration(len(p.data))*time.Second/time.Duration(rate))
		}
		if _, err := to.Write(p.data); err != nil {
			break
		}
		d.carried.Add(int64(len(p.data)))
	}
	_, _ = to.Close(), from.Close()
	for range packets {
	}
}

// dialer returns a dialer whose connections to r pass through the link.
func (l *link) dialer(t *testing.T, r *rig) func(context.Context, string, string) (net.Conn, error) {
	direct := r.dialer
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		server, err := direct(ctx, network, address)
		if err != nil {
			return nil, err
		}
		worker, near := net.Pipe()
		l.mu.Lock()
		l.conns = append(l.conns, near, server)
		l.mu.Unlock()
		go l.up.carry(t.Context(), near, server, l.delay)
		go l.down.carry(t.Context(), server, near, l.delay)
		return worker, nil
	}
}

// cut breaks the link's connections, and loses the packets in transit.
func (l *link) cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		_ = c.Close()
	}
}

// startAgent starts an agent with one runner behind the link, and waits until it is ready.
func (l *link) startAgent(t *testing.T, r *rig, edit func(*agent.Config)) *agent.Agent {
	t.Helper()
	key, a, _ := startAgent(t, r, func(c *agent.Config) {
		c.Runners, c.Dial = 1, l.dialer(t, r)
		c.HTTP = &http.Client{Transport: &http.Transport{DialContext: r.dialer, DisableKeepAlives: true}}
		if edit != nil {
			edit(c)
		}
	})
	r.host.waitReady(t, key)
	return a
}

// timedRunner is a reverseRunner whose tasks take a set time.
type timedRunner struct {
	reverseRunner
	takes atomic.Int64 // a time.Duration
}

func newTimedRunner(takes time.Duration) *timedRunner {
	m := new(timedRunner)
	m.takes.Store(int64(takes))
	return m
}

func (m *timedRunner) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	if t.Job != "" {
		if err := ctxtime.Sleep(ctx, time.Duration(m.takes.Load())); err != nil {
			return agent.Result{}, err
		}
	}
	return m.reverseRunner.Run(ctx, t)
}
