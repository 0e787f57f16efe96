package socket

import (
	"bufio"
	"encoding/binary"
	"sync"
)

// readers is the pool of read buffers for connections that are not parked.
var readers = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, readBuffer) }}

// acquireReadBuffer gives the library's reader a buffer from the pool.
func (c *Conn) acquireReadBuffer() {
	c.pooledReader = readers.Get().(*bufio.Reader)
	c.pooledReader.Reset(c.buffered)
	*c.in = *c.pooledReader
}

// releaseReadBuffer returns the library's read buffer, which must be empty, to the pool.
func (c *Conn) releaseReadBuffer() {
	*c.in = bufio.Reader{}
	c.pooledReader.Reset(nil)
	readers.Put(c.pooledReader)
	c.pooledReader = nil
}

// Rest parks the connection, so that the poller waits for data instead of the calling goroutine. If
// Rest returns true, the caller MUST stop reading. wake is then called once, in a new goroutine
// that becomes the reader, when data arrives or the connection ends. If Rest returns false, data is
// already available or the connection cannot be parked, and the caller continues reading.
//
// Only the reader goroutine may call Rest, between messages and with no read deadline set.
func (c *Conn) Rest(wake func()) bool {
	if c.in == nil || c.buffered.poller == nil || c.buffered.rawConn == nil || c.hasUnread() {
		return false
	}
	c.releaseReadBuffer()
	if c.buffered.park(wake) {
		return true
	}
	c.acquireReadBuffer()
	return false
}

// hasUnread reports whether any received data is still buffered.
func (c *Conn) hasUnread() bool { return c.in.Buffered() > 0 || c.buffered.in != nil }

// Await waits for data, using less stack than Next, and consumes any pongs. It returns false if
// only pongs arrived. Otherwise the caller should call Next. Only the reader goroutine may call
// Await, between messages.
func (c *Conn) Await() bool {
	if c.in == nil || c.buffered.rawConn == nil {
		return true
	}
	if c.pooledReader == nil {
		c.acquireReadBuffer()
	}
	if !c.hasUnread() && c.buffered.fill() != nil {
		return true // Next will return the error.
	}
	answered := false
	for c.consumePong() {
		answered = true
	}
	return !answered || c.hasUnread()
}

// pongFrame is the length of a client's reply to Ping: the header, the mask and the eight echoed
// bytes.
const pongFrame = 2 + 4 + 8

// consumePong consumes a complete reply to Ping at the start of the buffered data, and reports
// whether there was one. Other pongs are left to the library.
func (c *Conn) consumePong() bool {
	for c.in.Buffered() < pongFrame && c.buffered.in != nil {
		if _, err := c.in.Peek(c.in.Buffered() + 1); err != nil {
			return false
		}
	}
	if c.in.Buffered() < pongFrame {
		return false
	}
	b, err := c.in.Peek(pongFrame)
	const final, pong, masked = 0x80, 0xA, 0x80
	if err != nil || b[0] != final|pong || b[1] != masked|8 {
		return false
	}
	mask := uint64(binary.BigEndian.Uint32(b[2:]))
	c.recordPong(binary.BigEndian.Uint64(b[6:]) ^ (mask<<32 | mask))
	_, _ = c.in.Discard(pongFrame)
	return true
}

// park registers wake with the poller. It reports false if wake will not be called.
func (bc *bufferedConn) park(wake func()) bool {
	bc.mu.Lock()
	if bc.err != nil || bc.ending {
		bc.mu.Unlock()
		return false
	}
	bc.onReadable = wake
	bc.mu.Unlock()
	if !bc.poller.watch(bc) {
		bc.mu.Lock()
		defer bc.mu.Unlock()
		stillParked := bc.onReadable != nil // Otherwise another goroutine has already called wake.
		bc.onReadable = nil
		return !stillParked
	}
	bc.mu.Lock()
	gone := bc.err != nil
	bc.mu.Unlock()
	if gone { // Close may have run before watch.
		bc.poller.remove(bc)
	}
	return true
}

// unpark starts a new reader goroutine if the connection is parked.
func (bc *bufferedConn) unpark() {
	bc.mu.Lock()
	wake := bc.onReadable
	bc.onReadable = nil
	bc.mu.Unlock()
	if wake != nil {
		go wake()
	}
}
