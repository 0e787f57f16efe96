package socket

import (
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/gorilla/websocket"
)

// This file sends messages that are not in memory. Such a message is read in pieces, each after the previous one has
// been written, and all later messages wait behind it in the backlog. While there is a backlog, only the flusher
// passes messages to the WebSocket library. Another goroutine reads the pieces, so that a slow one holds up no pings.

// pieceSize is the number of bytes of a Stream that a connection holds in memory.
const pieceSize = minMarkDistance

// maxBacklog is the number of messages that may wait. It is four for each task that a worker can hold.
const maxBacklog = 16 << 10

// ErrIncomplete means that a Stream has failed, after which nothing can be sent.
var ErrIncomplete = errors.New("socket: an earlier message could not be completed")

// A Stream is a message that is read while it is written.
type Stream struct {
	Size int // in bytes
	// Open is called when the message's turn has come. Its context ends when the connection is closed.
	Open func(ctx context.Context) (io.ReadCloser, error)
	// Failed is called if the message cannot be opened or read. No further message is sent then, and the owner MUST
	// end the connection. The peer sees it break, because it would take a close frame within a message for a violation.
	Failed func(error)
}

// A waiting message is a Stream, a message in memory, or the close frame.
type waiting struct {
	stream  *Stream
	data    []byte
	closing bool
}

// A backlog holds the messages from the first Stream on. Conn.sendMu guards it.
type backlog struct {
	messages []waiting
	broken   error // why no further message can be sent; nil until then

	// current belongs to the goroutine that reads a piece while reading is set, and otherwise to the flusher.
	current *streaming
	reading bool
}

// streaming is the progress of the Stream at the head of a backlog.
type streaming struct {
	body     io.ReadCloser
	message  io.WriteCloser
	left     int // bytes
	distance int // between marks
	buffer   []byte
	piece    []byte // the part of buffer that has been read and not queued; nil if there is none
	err      error  // of the last read
}

// SendStream is like Send for a message and a Stream that follows it. It needs an accepted connection.
func (c *Conn) SendStream(first []byte, s Stream) error {
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	if err := c.admit(len(first) + s.Size); err != nil {
		return err
	}
	if err := c.write(first); err != nil {
		return err
	}
	c.backlog.messages = append(c.backlog.messages, waiting{stream: &s})
	c.buffered.addWaiting(s.Size, 0)
	return nil
}

// postpone adds a message to a backlog that is not empty. The caller holds sendMu.
func (c *Conn) postpone(data []byte, closing bool) {
	if len(data) < zeroCopyThreshold {
		data = bytes.Clone(data)
	}
	c.backlog.messages = append(c.backlog.messages, waiting{data: data, closing: closing})
	c.buffered.addWaiting(len(data), len(data))
}

// refill moves the next part of the backlog to the write queue. The flusher calls it when it has written all earlier
// parts, so the buffer of a piece can be used again.
func (c *Conn) refill() {
	s, err := c.writeUpToStream()
	if s != nil {
		err = c.advanceStream(s)
	}
	if err == nil {
		return
	}
	if s == nil || c.backlog.current == nil || c.backlog.current.err == nil {
		c.dropBacklog(err)
		return
	}
	c.dropBacklog(ErrIncomplete)
	s.Failed(err)
}

// writeUpToStream queues the messages before the first Stream, and returns that. It returns nil if there is none, or if
// a piece is being read.
func (c *Conn) writeUpToStream() (*Stream, error) {
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	if c.backlog.reading {
		c.buffered.backlogged.Store(false)
		return nil, nil
	}
	if err := c.buffered.failure(); err != nil {
		return nil, err
	}
	for len(c.backlog.messages) > 0 {
		m := c.backlog.messages[0]
		if m.stream != nil {
			return m.stream, nil
		}
		var err error
		if m.closing {
			err = c.ws.WriteControl(websocket.CloseMessage, m.data, noDeadline)
		} else {
			err = c.writeMarked(m.data)
		}
		if err != nil {
			return nil, err
		}
		c.buffered.addWaiting(-len(m.data), -len(m.data))
		c.popBacklog()
	}
	return nil, nil
}

// popBacklog removes the first message. The caller holds sendMu.
func (c *Conn) popBacklog() {
	c.backlog.messages[0] = waiting{}
	c.backlog.messages = c.backlog.messages[1:]
	if len(c.backlog.messages) == 0 {
		c.backlog.messages = nil
		c.buffered.clearWaiting()
	}
}

// advanceStream queues the piece that has been read of the Stream at the head of the backlog, or starts to read one.
func (c *Conn) advanceStream(s *Stream) error {
	if c.backlog.current == nil {
		c.backlog.current = &streaming{left: s.Size, buffer: make([]byte, min(s.Size, pieceSize))}
	}
	switch cur := c.backlog.current; {
	case cur.err != nil:
		return cur.err
	case cur.piece != nil:
		return c.writePiece(cur)
	default:
		c.sendMu.Lock()
		defer c.sendMu.Unlock()
		c.backlog.reading = true
		c.buffered.backlogged.Store(false)
		go c.readPiece(s, cur)
		return nil
	}
}

// readPiece reads the next piece of a Stream, and wakes the flusher.
func (c *Conn) readPiece(s *Stream, cur *streaming) {
	if cur.body == nil {
		cur.body, cur.err = s.Open(c.buffered.lifetime())
	}
	if cur.err == nil {
		cur.piece = cur.buffer[:min(cur.left, pieceSize)]
		_, cur.err = io.ReadFull(cur.body, cur.piece)
	}
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	c.backlog.reading = false
	c.buffered.addWaiting(0, 0)
}

func (c *Conn) writePiece(cur *streaming) (err error) {
	if cur.message == nil {
		cur.distance = c.delivery.begin(cur.left)
		cur.message, err = c.ws.NextWriter(websocket.BinaryMessage)
		if err != nil {
			return err
		}
	}
	piece := cur.piece
	cur.piece = nil
	if _, err := cur.message.Write(piece); err != nil {
		return err
	}
	cur.left -= len(piece)
	c.buffered.addWaiting(-len(piece), 0)
	if cur.left > 0 {
		return c.mark(len(piece), cur.distance)
	}
	if err := errors.Join(cur.message.Close(), c.mark(len(piece), cur.distance)); err != nil {
		return err
	}
	c.endStream()
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	c.popBacklog()
	return nil
}

func (c *Conn) endStream() {
	if cur := c.backlog.current; cur != nil && cur.body != nil {
		_ = cur.body.Close() // It was only read.
	}
	c.backlog.current = nil
}

// dropBacklog abandons all waiting messages.
func (c *Conn) dropBacklog(cause error) {
	c.endStream()
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	c.backlog.messages = nil
	c.backlog.broken = cause
	c.buffered.clearWaiting()
}

// addWaiting counts bytes of the backlog, of which some are in memory, and makes the flusher work on it.
func (bc *bufferedConn) addWaiting(bytes, inMemory int) {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	bc.waiting += bytes
	bc.waitingInMemory += inMemory
	bc.countMemory(inMemory)
	bc.backlogged.Store(true)
	bc.startFlusher()
}

// clearWaiting notes that the backlog is empty.
func (bc *bufferedConn) clearWaiting() {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	bc.countMemory(-bc.waitingInMemory)
	bc.waiting = 0
	bc.waitingInMemory = 0
	bc.backlogged.Store(false)
}

func (bc *bufferedConn) failure() error {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	return bc.err
}

// lifetime returns a context that ends with Close. Most connections never need one.
func (bc *bufferedConn) lifetime() context.Context {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	if bc.ctx == nil {
		bc.ctx, bc.cancel = context.WithCancel(context.Background())
	}
	if bc.err != nil {
		bc.cancel()
	}
	return bc.ctx
}
