// Package relay is a TCP proxy that simulates network faults. It can reset connections abruptly, or
// freeze them as if the network dropped every packet. Demonstrations, benchmarks and end-to-end
// tests put it in front of an orchestrator.
//
// It forwards bytes without interpreting them, and is not meant for production traffic.
package relay

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Relay forwards connections to a target.
type Relay struct {
	ln     net.Listener
	target string
	alive  sync.WaitGroup
	ended  chan struct{} // closed by Close
	held   atomic.Int64

	mu          sync.Mutex
	closed      bool
	links       map[*Link]struct{}
	frozen      chan struct{} // closed by Thaw; nil unless frozen
	barredUntil time.Time     // new connections are refused until this time
}

// Link is one forwarded connection.
type Link struct {
	client, server net.Conn // connections to the dialling client and to the target
	since          time.Time
	cut            chan struct{} // closed by Cut
	once           sync.Once
}

// Start starts a relay to the target on a free loopback port.
func Start(target string) (*Relay, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	r := &Relay{ln: ln, target: target, links: map[*Link]struct{}{}, ended: make(chan struct{})}
	r.alive.Go(r.accept)
	return r, nil
}

// Addr returns the address on which the relay listens.
func (r *Relay) Addr() string { return r.ln.Addr().String() }

func (r *Relay) accept() {
	for {
		client, err := r.ln.Accept()
		if err != nil {
			return
		}
		if r.isBarred() {
			_ = client.Close()
			continue
		}
		r.alive.Go(func() { r.link(client) })
	}
}

// link connects a client to the target. While the relay is frozen it waits before dialling, because
// a connection attempt would not get through a failed network either.
func (r *Relay) link(client net.Conn) {
	l := &Link{client: client, since: time.Now(), cut: make(chan struct{})}
	if !r.awaitThaw(l) {
		_ = client.Close()
		return
	}
	server, err := net.Dial("tcp", r.target)
	if err != nil {
		_ = client.Close()
		return
	}
	l.server = server
	r.mu.Lock()
	closed := r.closed
	if !closed {
		r.links[l] = struct{}{}
	}
	r.mu.Unlock()
	if closed {
		l.Cut()
		return
	}
	r.forward(l)
}

func (r *Relay) forward(l *Link) {
	var both sync.WaitGroup
	both.Go(func() { r.pipe(l, l.server, l.client, &r.held) })
	both.Go(func() { r.pipe(l, l.client, l.server, new(atomic.Int64)) })
	both.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.links, l)
}

// pipe copies one direction of a link until it ends, and then closes the destination. While the
// relay is frozen it holds back the data that it has read, as well as EOF.
func (r *Relay) pipe(l *Link, to, from net.Conn, held *atomic.Int64) {
	defer to.Close()
	b := make([]byte, 32<<10)
	for {
		n, err := from.Read(b)
		held.Add(int64(n))
		passed := r.awaitThaw(l)
		held.Add(int64(-n))
		if !passed {
			return
		}
		if n > 0 {
			if _, werr := to.Write(b[:n]); werr != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// awaitThaw waits until the relay is not frozen. It returns false if the link or the relay is
// closed first.
func (r *Relay) awaitThaw(l *Link) bool {
	for {
		r.mu.Lock()
		frozen := r.frozen
		r.mu.Unlock()
		if frozen == nil {
			return true
		}
		select {
		case <-frozen:
		case <-l.cut:
			return false
		case <-r.ended:
			return false
		}
	}
}

// Freeze stops forwarding in both directions without closing any connection, so each side sees a
// silent peer. Data sent in the meantime is delivered after Thaw.
func (r *Relay) Freeze() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.frozen == nil {
		r.frozen = make(chan struct{})
	}
}

// Bar rejects new connections for the duration d, so that a client whose link was cut cannot
// reconnect.
func (r *Relay) Bar(d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.barredUntil = time.Now().Add(d)
}

func (r *Relay) isBarred() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Now().Before(r.barredUntil)
}

// Thaw ends a freeze and delivers the data that was held back.
func (r *Relay) Thaw() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.frozen != nil {
		close(r.frozen)
		r.frozen = nil
	}
}

// Held returns the number of bytes bound for the target that the relay has read but not forwarded.
// The relay holds at most 32 KiB per link; beyond that, TCP applies backpressure to the sender.
func (r *Relay) Held() int64 { return r.held.Load() }

// Oldest returns the oldest link if it is at least age old, and nil otherwise.
func (r *Relay) Oldest(age time.Duration) *Link {
	r.mu.Lock()
	defer r.mu.Unlock()
	var found *Link
	for l := range r.links {
		if time.Since(l.since) >= age && (found == nil || l.since.Before(found.since)) {
			found = l
		}
	}
	return found
}

// Cut resets both connections of the link and returns the time at which it did so.
func (l *Link) Cut() time.Time {
	at := time.Now()
	for _, c := range []net.Conn{l.server, l.client} {
		if tcp, ok := c.(*net.TCPConn); ok {
			_ = tcp.SetLinger(0)
		}
		_ = c.Close()
	}
	l.once.Do(func() { close(l.cut) })
	return at
}

// CutAll cuts every link.
func (r *Relay) CutAll() {
	r.mu.Lock()
	links := make([]*Link, 0, len(r.links))
	for l := range r.links {
		links = append(links, l)
	}
	r.mu.Unlock()
	for _, l := range links {
		l.Cut()
	}
}

// Close stops the relay and cuts its links. It must be called at most once.
func (r *Relay) Close() error {
	err := r.ln.Close()
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	close(r.ended)
	r.CutAll()
	r.alive.Wait()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
