package socket

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"
)

const (
	// DefaultMaxQueue is the default for Options.MaxQueue, in bytes.
	DefaultMaxQueue = 32 << 20
	// DefaultWriteTimeout is the default for Options.WriteTimeout.
	DefaultWriteTimeout = 10 * time.Second

	// readBuffer is the size of the WebSocket library's read buffer. It only has to hold a frame
	// header, because bufferedConn does the real buffering. It must exceed 256 bytes, or the
	// library does not reuse the reader that hijacker returns.
	readBuffer = 512
	// A client's messages are masked, which requires a copy. dialWriteBuffer is the size of their
	// fragments.
	dialWriteBuffer   = 64 << 10
	acceptWriteBuffer = 4 << 10
)

var acceptBuffers, dialBuffers sync.Pool

// noDeadline is the deadline of control frames, which are only queued.
var noDeadline time.Time

// Options configures a connection. The zero value selects the defaults.
type Options struct {
	MaxQueue     int           // limit of the write queue in bytes, not counting its largest message
	WriteTimeout time.Duration // how long writing may make no progress
	// Gather, if set, is called before each write, so that the owner can add batched messages with
	// Send. Calls are never concurrent.
	Gather func()
	// Go starts the writer goroutine. The default is the go statement.
	Go func(func())
	// Lobby, if set, is the poller that watches the connection while it is parked (see Conn.Rest).
	// It MUST be closed after the connection.
	Lobby *Lobby
	// Traffic, if set, counts the bytes that are read and written.
	Traffic *atomic.Int64
	// Memory, if set, counts the bytes that wait in memory to be written. Connections can share it.
	Memory *atomic.Int64
	// Dial, if set, opens the network connection of an outgoing WebSocket. Default: TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Conn is a WebSocket connection. Only one goroutine at a time may read from it, with Next, Read,
// Await, Rest and Discard. The other methods are safe for concurrent use.
type Conn struct {
	ws       *websocket.Conn
	buffered *bufferedConn
	maxQueue int
	accepted bool         // opened by Accept rather than Dial
	rtt      atomic.Int64 // lowest round-trip time in nanoseconds; 0 until one is measured
	lastPing atomic.Int64 // Clock time of the last ping
	pongs    atomic.Int64
	delivery deliveryTracker
	next     [1]byte // scratch space for Read

	// These fields are only set for accepted connections, and belong to the reader goroutine. ws
	// reads from in, which uses the buffer of pooledReader. pooledReader is nil while the
	// connection is parked.
	in           *bufio.Reader
	pooledReader *bufio.Reader

	sendMu   sync.Mutex // held while messages are passed to ws, to keep those of one Send together
	backlog  *backlog
	admitted atomic.Uint64 // see Admitted
}

// Accept upgrades an HTTP request to a WebSocket connection. If it returns an error, it has already
// responded to the client.
func Accept(
	w http.ResponseWriter, r *http.Request, subprotocol string, origin func(*http.Request) bool, opt Options,
) (*Conn, error) {
	up := websocket.Upgrader{
		// With a read buffer size of zero, the library uses the reader that hijacker returns.
		WriteBufferSize: acceptWriteBuffer, WriteBufferPool: &acceptBuffers,
		Subprotocols: []string{subprotocol}, CheckOrigin: origin,
	}
	c := newConn(opt)
	ws, err := up.Upgrade(&hijacker{ResponseWriter: w, conn: c, opt: opt}, r, nil)
	if err != nil {
		if c.buffered != nil {
			c.buffered.end(time.Second)
		}
		return nil, fmt.Errorf("accept: %w", err)
	}
	if ws.Subprotocol() != subprotocol {
		_ = ws.WriteControl(websocket.CloseMessage,
			websocket.FormatCloseMessage(websocket.CloseProtocolError, "subprotocol"), noDeadline)
		c.buffered.end(time.Second)
		return nil, fmt.Errorf("accept: the client did not request subprotocol %s", subprotocol)
	}
	c.accepted = true
	c.buffered.zeroCopy = true
	c.start(ws)
	return c, nil
}

// ErrRefused is returned by Dial when the server responds without upgrading the connection. Status
// is the HTTP status code.
type ErrRefused struct {
	Status     int
	RetryAfter string
}

func (e *ErrRefused) Error() string { return fmt.Sprintf("refused with HTTP status %d", e.Status) }

// Dial opens a connection to a ws or wss URL.
func Dial(ctx context.Context, url, subprotocol string, opt Options) (*Conn, error) {
	if opt.Dial == nil {
		opt.Dial = new(net.Dialer).DialContext
	}
	c := newConn(opt)
	d := websocket.Dialer{
		ReadBufferSize: readBuffer, WriteBufferSize: dialWriteBuffer, WriteBufferPool: &dialBuffers,
		Subprotocols: []string{subprotocol},
		NetDialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			raw, err := opt.Dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			c.buffered = newBufferedConn(raw, opt)
			return c.buffered, nil
		},
	}
	useProxy(&d, http.ProxyFromEnvironment)
	ws, resp, err := d.DialContext(ctx, url, nil)
	if err != nil {
		if c.buffered != nil {
			_ = c.buffered.Close()
		}
		if errors.Is(err, websocket.ErrBadHandshake) && resp != nil {
			return nil, &ErrRefused{Status: resp.StatusCode, RetryAfter: resp.Header.Get("Retry-After")}
		}
		return nil, fmt.Errorf("dial: %w", err)
	}
	if ws.Subprotocol() != subprotocol {
		_ = c.buffered.Close()
		return nil, fmt.Errorf("dial: the server does not support subprotocol %s", subprotocol)
	}
	c.start(ws)
	return c, nil
}

func newConn(opt Options) *Conn {
	c := &Conn{maxQueue: opt.MaxQueue, backlog: new(backlog)}
	if c.maxQueue <= 0 {
		c.maxQueue = DefaultMaxQueue
	}
	return c
}

func (o Options) writeTimeout() time.Duration {
	if o.WriteTimeout <= 0 {
		return DefaultWriteTimeout
	}
	return o.WriteTimeout
}

func (c *Conn) start(ws *websocket.Conn) {
	c.ws = ws
	if c.accepted {
		c.buffered.refill = c.refill
	}
	ws.SetReadLimit(0) // Callers limit the size of the messages that they read.
	ws.SetPongHandler(c.handlePong)
	answer := ws.PingHandler()
	ws.SetPingHandler(func(data string) error {
		// A flood of pings must not grow the queue. A client answers more of them, because they measure its downloads.
		if c.accepted && !c.buffered.admitPong() || c.buffered.isFull(c.maxQueue) {
			return nil
		}
		return answer(data)
	})
}

// Next waits for the next message. The returned reader is valid until the next call. After an
// error, the connection cannot be read again.
func (c *Conn) Next() (binary bool, body io.Reader, err error) {
	kind, body, err := c.ws.NextReader()
	return kind == websocket.BinaryMessage, body, err
}

// ErrTooLong means that a message does not fit into the given buffer.
var ErrTooLong = errors.New("socket: message is too long")

// Read reads the rest of a message into buf. If the message does not fit, Read returns ErrTooLong
// and the first byte that did not fit as next. The caller may then continue reading.
func (c *Conn) Read(body io.Reader, buf []byte) (n int, next byte, err error) {
	for {
		into := buf[n:]
		if len(into) == 0 {
			into = c.next[:]
		}
		k, err := body.Read(into)
		if n == len(buf) && k > 0 {
			return n, c.next[0], ErrTooLong
		}
		n += k
		if err == io.EOF {
			return n, 0, nil
		}
		if err != nil {
			return n, 0, err
		}
	}
}

// Send queues binary messages, which are written in order and without other messages between them.
// It does not block. Messages of 16 KiB or more MUST NOT be modified afterwards, while smaller ones
// are copied. After an error, some of the messages may have been queued, and the caller should
// close the connection.
func (c *Conn) Send(messages ...[]byte) error {
	total := 0
	for _, m := range messages {
		total += len(m)
	}
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	if err := c.admit(total); err != nil {
		return err
	}
	for _, m := range messages {
		if err := c.write(m); err != nil {
			return err
		}
	}
	return nil
}

// admit returns an error unless messages of n bytes may be queued. The caller holds sendMu.
func (c *Conn) admit(n int) error {
	if err := cmp.Or(c.buffered.admit(n, c.maxQueue), c.backlog.broken); err != nil {
		return err
	}
	if len(c.backlog.messages) >= maxBacklog {
		return ErrQueueFull
	}
	c.admitted.Add(uint64(n))
	return nil
}

// Admitted returns the number of bytes of all messages so far. Delivery.Sent reaches it once no Stream holds them up.
func (c *Conn) Admitted() uint64 { return c.admitted.Load() }

// write queues one message. The caller holds sendMu.
func (c *Conn) write(m []byte) error {
	if len(c.backlog.messages) > 0 {
		c.postpone(m, false)
		return nil
	}
	if c.accepted {
		return c.writeMarked(m)
	}
	return c.ws.WriteMessage(websocket.BinaryMessage, m)
}

// Kick schedules a call to Options.Gather, if that is set.
func (c *Conn) Kick() { c.buffered.kick() }

// Queued returns the number of bytes that have not been written yet.
func (c *Conn) Queued() int {
	c.buffered.mu.Lock()
	defer c.buffered.mu.Unlock()
	return c.buffered.queued + c.buffered.waiting
}

// Ping sends a ping. The pong shows that the peer is alive and measures the round-trip time.
func (c *Conn) Ping() {
	now := Clock()
	c.lastPing.Store(now)
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(now)&^markFlag) // A fake clock can be negative.
	_ = c.ws.WriteControl(websocket.PingMessage, b[:], noDeadline)
}

func (c *Conn) handlePong(data string) error {
	if len(data) == 8 {
		c.recordPong(binary.BigEndian.Uint64([]byte(data)))
	} else {
		c.pongs.Add(1)
	}
	return nil
}

// recordPong counts a pong. It measures the round-trip time only if echoed matches the last ping,
// because the peer can send arbitrary values.
func (c *Conn) recordPong(echoed uint64) {
	c.pongs.Add(1)
	if echoed&markFlag != 0 {
		if c.delivery.confirm(echoed&^markFlag, c.RTT()) {
			c.buffered.renewWriteDeadline()
		}
		return
	}
	sent := c.lastPing.Load()
	if echoed != uint64(sent)&^markFlag {
		return
	}
	took := max(Clock()-sent, 1)
	if old := c.rtt.Load(); old == 0 || took < old {
		c.rtt.Store(took)
	}
}

// RTT returns the lowest round-trip time measured so far, or 0 if no ping has been answered.
func (c *Conn) RTT() time.Duration { return time.Duration(c.rtt.Load()) }

// Pongs returns the number of pongs received.
func (c *Conn) Pongs() int64 { return c.pongs.Load() }

// Heard returns the time at which data was last received.
func (c *Conn) Heard() time.Time { return epoch.Add(time.Duration(c.buffered.lastRead.Load())) }

// SetReadDeadline makes Next fail at time t. The zero time removes the deadline.
func (c *Conn) SetReadDeadline(t time.Time) { _ = c.buffered.SetReadDeadline(t) }

// RemoteAddr returns the peer's address.
func (c *Conn) RemoteAddr() net.Addr { return c.buffered.RemoteAddr() }

// End queues the final messages, if any, and a close frame, and shuts down the sending side once
// the queue is written. The reader goroutine MUST then call Discard, which closes the connection.
func (c *Conn) End(code int, reason string, linger time.Duration, last ...[]byte) {
	if len(reason) > 120 {
		reason = reason[:120]
	}
	c.sendMu.Lock()
	c.writeLast(last, websocket.FormatCloseMessage(code, reason), linger)
	c.sendMu.Unlock()
	c.buffered.end(linger)
}

// writeLast queues the final messages and the close frame. The caller holds sendMu.
func (c *Conn) writeLast(last [][]byte, closeFrame []byte, linger time.Duration) {
	if len(c.backlog.messages) > 0 {
		for _, m := range last {
			c.postpone(m, false)
		}
		c.postpone(closeFrame, true)
		time.AfterFunc(linger, func() { _ = c.Close() }) // The deadline of the socket does not end the read of a Stream.
		return
	}
	if c.backlog.broken != nil {
		return
	}
	for _, m := range last {
		_ = c.ws.WriteMessage(websocket.BinaryMessage, m)
	}
	_ = c.ws.WriteControl(websocket.CloseMessage, closeFrame, noDeadline)
}

// Discard reads and drops data until the peer closes the connection or the linger time given to End
// has passed. The connection is then closed once its final messages are written. Only the reader
// goroutine may call Discard.
func (c *Conn) Discard() {
	var buf [512]byte // The buffer is small because thousands of goroutines may be waiting here.
	for {
		if _, err := c.buffered.Read(buf[:]); err != nil {
			c.buffered.finish()
			return
		}
	}
}

// Close closes the connection immediately and drops queued messages.
func (c *Conn) Close() error { return c.buffered.Close() }

// Closed returns a channel that is closed when the connection is closed.
func (c *Conn) Closed() <-chan struct{} { return c.buffered.closed }

// CloseCode returns the code and reason of the peer's close frame. ok is false if err does not
// represent a close frame.
func CloseCode(err error) (code int, reason string, ok bool) {
	var e *websocket.CloseError
	if !errors.As(err, &e) {
		return 0, "", false
	}
	return e.Code, e.Text, true
}

// ErrCloseSent is returned by Send after the peer's close frame has been answered.
var ErrCloseSent = websocket.ErrCloseSent

// Broke reports whether an error from Next or Read means that the connection was lost, as opposed
// to the peer closing it or violating the protocol.
func Broke(err error) bool {
	if end, ok := errors.AsType[*websocket.CloseError](err); ok {
		// The library uses this code for an unexpected end of the stream. It never appears in a
		// frame.
		return end.Code == websocket.CloseAbnormalClosure
	}
	var broken net.Error
	return errors.As(err, &broken)
}
