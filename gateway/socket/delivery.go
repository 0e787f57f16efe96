package socket

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/gorilla/websocket"
)

// A finished write says little about a slow link, because kernels and proxies buffer megabytes. An
// accepted connection therefore sends marks between its data: pings that carry the number of bytes
// sent so far. Every WebSocket client answers them as it reads, which shows how much has arrived.
const (
	// markFlag distinguishes a mark from a ping that carries a Clock time.
	markFlag = 1 << 63
	// The distance between marks, in bytes, grows with the measured rate, to make them cheap.
	minMarkDistance, maxMarkDistance = 32 << 10, 256 << 10
	marksPerSecond                   = 64
	// minTimedMessage is the size of the smallest message whose delivery measures the rate.
	minTimedMessage = 128 << 10
)

// Delivery tells how much of an accepted connection's data has reached the peer. The counts are
// bytes of messages since the connection opened.
type Delivery struct {
	Sent      uint64 // queued for writing; see Conn.Admitted
	Marked    uint64 // followed by a ping that asks the peer to confirm them
	Confirmed uint64 // read by the peer, according to its pongs
	Rate      uint64 // the throughput of recent large messages in bytes per second; 0 if unknown
}

// deliveryTracker maintains a Delivery. Only the holder of Conn.sendMu changes Sent and Marked, or the flusher while
// there is a backlog.
type deliveryTracker struct {
	mu sync.Mutex // guards all fields
	Delivery
	// The bytes from timedFrom to timedTo are being timed, since the Clock time timedSince. timedTo
	// is 0 if none are.
	timedFrom, timedTo uint64
	timedSince         int64
}

// Delivery returns the progress of the messages that were sent. It is zero for a dialled connection.
func (c *Conn) Delivery() Delivery {
	c.delivery.mu.Lock()
	defer c.delivery.mu.Unlock()
	return c.delivery.Delivery
}

// begin is called before a message is sent. It returns the distance between marks.
func (d *deliveryTracker) begin(size int) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if size >= minTimedMessage && d.timedTo == 0 {
		d.timedFrom, d.timedTo, d.timedSince = d.Sent, d.Sent+uint64(size), Clock()
		if d.Confirmed < d.Marked { // The message has to wait for earlier data.
			d.timedFrom = d.Confirmed
		}
	}
	return int(min(max(d.Rate/marksPerSecond, minMarkDistance), maxMarkDistance))
}

// advance counts n bytes as sent. If at least distance bytes have no mark, it returns a new one.
func (d *deliveryTracker) advance(n, distance int) (mark []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.Sent += uint64(n)
	if d.Sent-d.Marked < uint64(distance) && d.Sent != d.timedTo {
		return nil
	}
	d.Marked = d.Sent
	return binary.BigEndian.AppendUint64(nil, d.Sent|markFlag)
}

// confirm handles the answer to a mark, and reports whether it shows progress.
func (d *deliveryTracker) confirm(offset uint64, rtt time.Duration) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if offset <= d.Confirmed || offset > d.Marked {
		return false
	}
	d.Confirmed = offset
	if d.timedTo != 0 && offset >= d.timedTo {
		took := time.Duration(Clock() - d.timedSince)
		took = max(took-rtt, took/8, time.Microsecond)
		rate := uint64(float64(offset-d.timedFrom) / took.Seconds())
		if d.Rate != 0 {
			rate = (d.Rate + rate) / 2
		}
		d.Rate, d.timedTo = rate, 0
	}
	return true
}

// writeMarked queues a message with marks. A long one is split into frames, so that marks can go
// between them. The caller holds sendMu.
func (c *Conn) writeMarked(m []byte) error {
	distance := c.delivery.begin(len(m))
	if len(m) <= distance {
		if err := c.ws.WriteMessage(websocket.BinaryMessage, m); err != nil {
			return err
		}
		return c.mark(len(m), distance)
	}
	w, err := c.ws.NextWriter(websocket.BinaryMessage)
	if err != nil {
		return err
	}
	for ; len(m) > distance; m = m[distance:] {
		if _, err := w.Write(m[:distance]); err != nil {
			return err
		}
		if err := c.mark(distance, distance); err != nil {
			return err
		}
	}
	if _, err := w.Write(m); err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	return c.mark(len(m), distance)
}

// mark counts n bytes as sent, and sends a mark if one is due.
func (c *Conn) mark(n, distance int) error {
	if mark := c.delivery.advance(n, distance); mark != nil {
		return c.ws.WriteControl(websocket.PingMessage, mark, noDeadline)
	}
	return nil
}
