package socket

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	chunkSize = 32 << 10
	// zeroCopyThreshold is the size from which a write is queued by reference instead of being
	// copied.
	zeroCopyThreshold = 16 << 10
	// tinySize is the size up to which a write is cloned instead of starting a new chunk. This
	// matters because thousands of connections are pinged at once, and because a long message has a
	// mark and a header between every two frames.
	tinySize = 32
	// writeSize is the number of bytes after which a write gets a new deadline.
	writeSize = 256 << 10
	// maxQueuedPongs is the number of pings that an accepted connection answers between two writes.
	maxQueuedPongs = 64
)

var chunks = sync.Pool{New: func() any { return new([chunkSize]byte) }}

// ErrQueueFull means that the write queue has reached its limit because the peer reads too slowly.
var ErrQueueFull = errors.New("socket: outgoing queue is full")

// bufferedConn is the net.Conn that the WebSocket library uses. Write only queues data. A flusher
// goroutine, which exists only while there is work, writes the whole queue with one system call.
// Read takes a pooled buffer when data is available and returns it once it is consumed.
type bufferedConn struct {
	traffic *atomic.Int64 // may be nil
	memory  *atomic.Int64 // Options.Memory; may be nil

	raw          net.Conn
	rawConn      syscall.RawConn // nil if raw does not expose a file descriptor
	writeTimeout time.Duration
	poller       *Lobby // nil if idle connections keep their reader goroutine; see Conn.Rest
	gather       func() // Options.Gather; may be nil
	refill       func() // Conn.refill
	start        func(func())
	writer       func() // the method value flush, stored to avoid an allocation per use

	lastRead   atomic.Int64 // Clock time at which data was last received
	backlogged atomic.Bool  // the flusher must call refill; set under mu

	// The following fields belong to the reader goroutine, except where noted.
	in       *[chunkSize]byte
	pos, lim int
	tryRead  func(uintptr) bool // the method value readReady, stored to avoid an allocation per read
	readN    int
	readErr  error
	watched  bool  // the descriptor is registered with the poller
	fd       int32 // the registered descriptor; guarded by the poller's mu

	mu         sync.Mutex
	queue      []segment // guarded by mu; writes may be appended to the last segment
	spare      []segment // guarded by mu
	queued     int       // in bytes, including the write in progress; guarded by mu
	largest    int       // the largest message since one found the queue empty, in bytes; guarded by mu
	flushing   bool      // the flusher goroutine is running; guarded by mu
	kicked     bool      // gather must be called again; guarded by mu
	zeroCopy   bool      // large writes may be queued by reference; set by Accept before the connection is shared
	ending     bool      // shut down the sending side once the queue is empty; guarded by mu
	readDone   bool      // reading has ended, so close completely once the queue is empty; guarded by mu
	err        error     // the first write error, or net.ErrClosed; guarded by mu
	onReadable func()    // set while parked; called once when data arrives or the connection ends; guarded by mu
	closed     chan struct{}
	once       sync.Once

	// mu also guards these fields.
	pongs           int             // the number of pongs in queue
	waiting         int             // the bytes in the backlog
	waitingInMemory int             // of these, the bytes that are not in a Stream
	ctx             context.Context // see lifetime
	cancel          context.CancelFunc
}

type segment struct {
	b    []byte
	pool *[chunkSize]byte // the pooled chunk that backs b; nil if b is not pooled
}

func newBufferedConn(raw net.Conn, opt Options) *bufferedConn {
	bc := &bufferedConn{
		raw:          raw,
		writeTimeout: opt.writeTimeout(),
		poller:       opt.Lobby,
		gather:       opt.Gather,
		start:        opt.Go,
		closed:       make(chan struct{}),
	}
	if bc.start == nil {
		bc.start = func(f func()) { go f() }
	}
	bc.writer = bc.flush
	bc.traffic = opt.Traffic
	bc.memory = opt.Memory
	bc.lastRead.Store(Clock())
	if sc, ok := raw.(syscall.Conn); ok && canTryRead {
		if rc, err := sc.SyscallConn(); err == nil {
			bc.rawConn = rc
			bc.tryRead = bc.readReady
		}
	}
	return bc
}

// Read copies buffered data to p, and refills the buffer with one system call if it is empty. The
// buffer is held only until its data is consumed.
func (bc *bufferedConn) Read(p []byte) (int, error) {
	if bc.in == nil {
		if bc.rawConn == nil || len(p) >= chunkSize {
			n, err := bc.raw.Read(p)
			if n > 0 {
				bc.count(int64(n))
				bc.lastRead.Store(Clock())
			}
			return n, err
		}
		if err := bc.fill(); err != nil {
			return 0, err
		}
	}
	n := copy(p, bc.in[bc.pos:bc.lim])
	bc.pos += n
	if bc.pos == bc.lim {
		chunks.Put(bc.in)
		bc.in = nil
	}
	return n, nil
}

func (bc *bufferedConn) fill() error {
	bc.readN = 0
	bc.readErr = nil
	if err := bc.rawConn.Read(bc.tryRead); err != nil {
		return err
	}
	if bc.readErr != nil {
		return bc.readErr
	}
	if bc.readN <= 0 {
		return io.EOF
	}
	bc.lastRead.Store(Clock())
	bc.count(int64(bc.readN))
	bc.pos = 0
	bc.lim = bc.readN
	return nil
}

// readReady is called when the descriptor may be readable. Taking the buffer only here means that a
// waiting connection holds none.
func (bc *bufferedConn) readReady(fd uintptr) bool {
	buf := chunks.Get().(*[chunkSize]byte)
	n, again, err := tryRead(fd, buf[:])
	if n > 0 {
		bc.in = buf
		bc.readN = n
		return true
	}
	chunks.Put(buf)
	if again {
		return false
	}
	if err != nil {
		bc.readErr = &net.OpError{Op: "read", Net: "tcp", Addr: bc.raw.RemoteAddr(), Err: os.NewSyscallError("read", err)}
	}
	return true
}

// Write queues p. It never blocks.
func (bc *bufferedConn) Write(p []byte) (int, error) {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	if bc.err != nil {
		return 0, bc.err
	}
	bc.queued += len(p)
	bc.countMemory(len(p))
	switch {
	case bc.zeroCopy && len(p) >= zeroCopyThreshold:
		bc.queue = append(bc.queue, segment{b: p})
	case len(p) <= tinySize && bc.nearReference():
		bc.queue = append(bc.queue, segment{b: bytes.Clone(p)})
	default:
		bc.copyIn(p)
	}
	bc.startFlusher()
	return len(p), nil
}

// nearReference reports whether the queue is empty, or has at most a few tiny writes after one that
// was queued by reference. The caller holds mu.
func (bc *bufferedConn) nearReference() bool {
	for _, s := range bc.queue[max(len(bc.queue)-3, 0):] {
		if s.pool == nil && len(s.b) > tinySize {
			return true
		}
	}
	return len(bc.queue) == 0
}

func (bc *bufferedConn) copyIn(p []byte) {
	for len(p) > 0 {
		if n := len(bc.queue); n > 0 && bc.queue[n-1].pool != nil && len(bc.queue[n-1].b) < chunkSize {
			s := &bc.queue[n-1]
			k := copy(s.b[len(s.b):chunkSize], p)
			s.b = s.b[:len(s.b)+k]
			p = p[k:]
			continue
		}
		buf := chunks.Get().(*[chunkSize]byte)
		bc.queue = append(bc.queue, segment{b: buf[:0], pool: buf})
	}
}

// startFlusher starts the flusher goroutine unless it is running. The caller holds mu.
func (bc *bufferedConn) startFlusher() {
	if !bc.flushing {
		bc.flushing = true
		bc.start(bc.writer)
	}
}

// kick makes the flusher call gather soon.
func (bc *bufferedConn) kick() {
	bc.mu.Lock()
	if bc.gather != nil && !bc.kicked && bc.err == nil {
		bc.kicked = true
		bc.startFlusher()
	}
	bc.mu.Unlock()
}

// admit returns an error unless a message of n bytes may be queued. The largest message does not
// count, so that one of any size leaves room for others. The caller MUST write the message before
// admit is called again.
func (bc *bufferedConn) admit(n, limit int) error {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	// The flusher cannot reset largest, because the queue may run empty while a message is written.
	queued := bc.queued + bc.waiting
	if queued == 0 {
		bc.largest = 0
	}
	switch {
	case bc.err != nil:
		return bc.err
	case bc.ending:
		return net.ErrClosed
	case queued+min(n-bc.largest, 0) > limit:
		return ErrQueueFull
	}
	bc.largest = max(bc.largest, n)
	return nil
}

// admitPong reports whether another pong may be queued. A peer that pings faster than it reads loses the others.
func (bc *bufferedConn) admitPong() bool {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	bc.pongs++
	return bc.pongs <= maxQueuedPongs
}

// isFull reports whether the queue exceeds limit, not counting its largest message.
func (bc *bufferedConn) isFull(limit int) bool {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	return bc.queued-bc.largest > limit
}

// flush is the flusher goroutine. It writes until the queue is empty, and is the only writer to
// raw.
func (bc *bufferedConn) flush() {
	for {
		if bc.gather != nil {
			bc.mu.Lock()
			bc.kicked = false
			bc.mu.Unlock()
			bc.gather()
		}
		if bc.backlogged.Load() {
			bc.refill()
		}
		bc.mu.Lock()
		bc.pongs = 0
		if len(bc.queue) == 0 || bc.err != nil {
			if bc.kicked && bc.err == nil || bc.backlogged.Load() {
				bc.mu.Unlock()
				continue
			}
			bc.flushing = false
			ending := bc.ending && bc.waiting == 0
			over := bc.readDone || bc.err != nil
			bc.releaseQueue()
			bc.mu.Unlock()
			if over || ending && !bc.closeWrite() {
				_ = bc.Close()
			}
			return
		}
		batch := bc.queue
		bc.queue = bc.spare[:0]
		bc.spare = nil
		bc.mu.Unlock()
		n, err := bc.write(batch)
		bc.mu.Lock()
		bc.queued -= n
		bc.countMemory(-n)
		bc.spare = batch[:0]
		if err != nil && bc.err == nil {
			bc.err = err
		}
		bc.mu.Unlock()
	}
}

// renewWriteDeadline gives writing another writeTimeout, unless end has set the final deadline.
func (bc *bufferedConn) renewWriteDeadline() {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	if !bc.ending {
		_ = bc.raw.SetWriteDeadline(time.Now().Add(bc.writeTimeout))
	}
}

// write writes a batch, with a new deadline after about every writeSize bytes, and releases it.
func (bc *bufferedConn) write(batch []segment) (total int, err error) {
	for rest := batch; len(rest) > 0 && err == nil; {
		n, size := 0, 0
		for ; n < len(rest) && size < writeSize; n++ {
			size += len(rest[n].b)
		}
		bc.renewWriteDeadline()
		err = bc.writeSegments(rest[:n])
		rest = rest[n:]
	}
	for i := range batch {
		total += len(batch[i].b)
		if batch[i].pool != nil {
			chunks.Put(batch[i].pool)
		}
		batch[i] = segment{}
	}
	return total, err
}

// writeSegments writes segments with as few system calls as possible.
func (bc *bufferedConn) writeSegments(segments []segment) error {
	if len(segments) == 1 {
		n, err := bc.raw.Write(segments[0].b)
		bc.count(int64(n))
		return err
	}
	bufs := make(net.Buffers, len(segments))
	for i := range segments {
		bufs[i] = segments[i].b
	}
	n, err := bufs.WriteTo(bc.raw)
	bc.count(n)
	return err
}

func (bc *bufferedConn) count(bytes int64) {
	if bc.traffic != nil {
		bc.traffic.Add(bytes)
	}
}

func (bc *bufferedConn) countMemory(bytes int) {
	if bc.memory != nil && bytes != 0 {
		bc.memory.Add(int64(bytes))
	}
}

// releaseQueue drops any unwritten data and frees the queue's memory. The caller holds mu.
func (bc *bufferedConn) releaseQueue() {
	for i := range bc.queue {
		if bc.queue[i].pool != nil {
			chunks.Put(bc.queue[i].pool)
		}
	}
	bc.queue = nil
	bc.spare = nil
	bc.countMemory(-bc.queued)
	bc.queued = 0
}

// closeWrite shuts down only the sending side, so that the peer can read the final messages before
// it sees the end of the connection. It reports whether it succeeded.
func (bc *bufferedConn) closeWrite() bool {
	half, ok := bc.raw.(interface{ CloseWrite() error })
	return ok && half.CloseWrite() == nil
}

// end shuts down the sending side once the queue is written, and makes reads and writes fail after
// linger.
func (bc *bufferedConn) end(linger time.Duration) {
	bc.mu.Lock()
	_ = bc.raw.SetDeadline(time.Now().Add(linger))
	bc.ending = true
	bc.startFlusher()
	bc.mu.Unlock()
	bc.unpark()
}

// finish closes the connection once the final messages are written, because a peer that has stopped
// sending may still be reading.
func (bc *bufferedConn) finish() {
	bc.mu.Lock()
	bc.readDone = true
	writing := bc.ending && bc.flushing && bc.err == nil
	bc.mu.Unlock()
	if !writing {
		_ = bc.Close()
	}
}

// Close closes the connection immediately and drops queued data.
func (bc *bufferedConn) Close() error {
	var err error
	bc.once.Do(func() {
		bc.mu.Lock()
		if bc.err == nil {
			bc.err = net.ErrClosed
		}
		if !bc.flushing {
			bc.releaseQueue()
		}
		if bc.cancel != nil {
			bc.cancel()
		}
		bc.mu.Unlock()
		bc.unpark()
		if bc.poller != nil {
			bc.poller.remove(bc)
		}
		err = bc.raw.Close()
		close(bc.closed)
	})
	return err
}

func (bc *bufferedConn) LocalAddr() net.Addr                { return bc.raw.LocalAddr() }
func (bc *bufferedConn) RemoteAddr() net.Addr               { return bc.raw.RemoteAddr() }
func (bc *bufferedConn) SetDeadline(t time.Time) error      { return bc.raw.SetReadDeadline(t) }
func (bc *bufferedConn) SetReadDeadline(t time.Time) error  { return bc.raw.SetReadDeadline(t) }
func (bc *bufferedConn) SetWriteDeadline(_ time.Time) error { return nil } // The flusher sets its own deadline.
