package socket

import (
	"bufio"
	"encoding/binary"
	"sync"
)

// readers lend their buffers to connections that do not rest.
var readers = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, readBuffer) }}

// borrow gives the library's reader a buffer.
func (c *Conn) acquireReadBuffer() {
	c.pooledReader = readers.Get().(*bufio.Reader)
	c.pooledReader.Reset(c.buffered)
	*c.in = *c.pooledReader
}

// giveBack takes the empty buffer from the library's reader.
func (c *Conn) releaseReadBuffer() {
	*c.in = bufio.Reader{}
	c.pooledReader.Reset(nil)
	readers.Put(c.pooledReader)
	c.pooledReader = nil
}

// Rest gives the waiting for more to the lobby. When it reports true the caller MUST read no more: wake is called,
// once, in a goroutine that takes over, as soon as there is something to read or the connection ends. False means that
// there is something to read already, or that nobody can watch: then the caller goes on. It belongs to the goroutine
// that reads, between messages; no read deadline may be set.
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

// unread reports whether something has arrived that was not read.
func (c *Conn) hasUnread() bool { return c.in.Buffered() > 0 || c.buffered.in != nil }

// Await waits for something to read, on less stack than Next needs, and takes the answers to pings. It reports false
// when there was nothing else; else Next is next. It belongs to the goroutine that reads, between messages.
func (c *Conn) Await() bool {
	if c.in == nil || c.buffered.rawConn == nil {
		return true
	}
	if c.pooledReader == nil {
		c.acquireReadBuffer()
	}
	if !c.hasUnread() && c.buffered.fill() != nil {
		return true // Next says why
	}
	answered := false
	for c.consumePong() {
		answered = true
	}
	return !answered || c.hasUnread()
}

// pongFrame is the length of a worker's answer to Ping: head, mask, the eight bytes that it repeats.
const pongFrame = 2 + 4 + 8

// takePong takes an answer to a ping off the front, if one is there as a whole. Any other pong is the library's.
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

// rest lets the lobby call wake. It reports false when it cannot.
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
		stillParked := bc.onReadable != nil // else somebody was quicker: wake has been called
		bc.onReadable = nil
		return !stillParked
	}
	bc.mu.Lock()
	gone := bc.err != nil
	bc.mu.Unlock()
	if gone { // Close may have come before watch
		bc.poller.remove(bc)
	}
	return true
}

// rouse wakes the reader, if it rests.
func (bc *bufferedConn) unpark() {
	bc.mu.Lock()
	wake := bc.onReadable
	bc.onReadable = nil
	bc.mu.Unlock()
	if wake != nil {
		go wake()
	}
}
