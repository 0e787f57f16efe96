package main

import (
	"bytes"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// link describes the network between a simulated worker and the server.
type link struct {
	rtt       time.Duration
	bytesPerS float64 // in each direction
}

// traffic counts the bytes that pass over links, without TCP and IP headers.
type traffic struct{ down, up atomic.Int64 }

// linkConn is a connection with the round-trip time and the bandwidth of a link. The whole delay is
// applied to writes. Neither end can distinguish that from half of it in each direction, and reads
// then need no goroutine that notes when data has arrived.
type linkConn struct {
	net.Conn
	link     link
	count    *traffic
	down, up pacer

	mu      sync.Mutex
	delayed []segment // oldest first, bounded by bandwidth times rtt; guarded by mu
}

// segment is data that is on its way to the server.
type segment struct {
	data []byte
	due  time.Time
}

// segmentSize is the most that is read or written at once, so that a slow transfer makes steady
// progress.
const segmentSize = 16 << 10

func (c *linkConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), segmentSize)])
	c.count.down.Add(int64(n))
	c.down.wait(n, c.link.bytesPerS)
	return n, err
}

// Write returns when the link has had time to send p. If the delayed write fails, the connection is
// closed, which the next Read reports.
func (c *linkConn) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), segmentSize)
		c.up.wait(n, c.link.bytesPerS)
		c.mu.Lock()
		c.delayed = append(c.delayed, segment{bytes.Clone(rest[:n]), time.Now().Add(c.link.rtt)})
		if len(c.delayed) == 1 {
			time.AfterFunc(c.link.rtt, c.deliver)
		}
		c.mu.Unlock()
		rest = rest[n:]
	}
	c.count.up.Add(int64(len(p)))
	return len(p), nil
}

// deliver writes the oldest segment, and schedules itself for the next one. It holds mu while it
// writes, so that Write blocks if the server does not read.
func (c *linkConn) deliver() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, err := c.Conn.Write(c.delayed[0].data); err != nil {
		_ = c.Close()
	}
	c.delayed[0] = segment{}
	if c.delayed = c.delayed[1:]; len(c.delayed) > 0 {
		time.AfterFunc(max(time.Until(c.delayed[0].due), time.Nanosecond), c.deliver)
	}
}

// pacer limits the rate of one direction of a link. It is not safe for concurrent use.
type pacer struct {
	free time.Time // when the link has transmitted everything so far
}

// wait returns when the link has transmitted n more bytes. It carries waits of less than a
// millisecond over to the next call, because timers are not that precise.
func (p *pacer) wait(n int, bytesPerS float64) {
	now := time.Now()
	if p.free.Before(now) {
		p.free = now
	}
	p.free = p.free.Add(time.Duration(float64(n) / bytesPerS * float64(time.Second)))
	if ahead := p.free.Sub(now); ahead >= time.Millisecond {
		time.Sleep(ahead)
	}
}
