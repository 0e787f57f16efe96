package socket

import (
	"bytes"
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
	// loanSize is from where on the bytes of a message are written from where they are, instead of being copied.
	zeroCopyThreshold = 16 << 10
	// tinySize is up to where a lone message does not get a chunk of its own: thousands are pinged at a time.
	tinySize = 32
)

var chunks = sync.Pool{New: func() any { return new([chunkSize]byte) }}

// ErrQueueFull means that the peer reads more slowly than it is written to.
var ErrQueueFull = errors.New("socket: outgoing queue is full")

// duct is the net.Conn that the WebSocket library reads from and writes to. Writes only queue; one goroutine, there
// only while something is queued, writes all of it with one system call. Reads take a pooled buffer when data is there
// and give it back when it is used up.
type bufferedConn struct {
	raw          net.Conn
	rawConn      syscall.RawConn // nil: raw has none
	writeTimeout time.Duration
	poller       *Lobby // nil: nobody watches
	gather       func() // asked before each write for what has gathered meanwhile; may be nil
	start        func(func())
	writer       func() // flush, made once

	lastRead atomic.Int64 // when bytes last arrived, by Clock

	// Reading; owned by the one reader.
	in       *[chunkSize]byte
	pos, lim int
	tryRead  func(uintptr) bool // made once: a closure per read would be garbage
	readN    int
	readErr  error
	watched  bool  // the lobby knows the descriptor; owned by the reader
	fd       int32 // as the lobby knows it; guarded by the lobby's mu

	mu         sync.Mutex
	queue      []segment // guarded by mu; the last one may grow
	spare      []segment // guarded by mu
	queued     int       // bytes, the ones being written included; guarded by mu
	flushing   bool      // a flusher goroutine is there; guarded by mu
	kicked     bool      // gather has to be asked again; guarded by mu
	zeroCopy   bool      // large writes may be kept by reference; guarded by the sender's lock
	ending     bool      // close the outgoing half when the queue is empty; guarded by mu
	readDone   bool      // the peer has ended too: close altogether then; guarded by mu
	err        error     // of a write; guarded by mu
	onReadable func()    // called once when there is something to read or the end has come; guarded by mu
	closed     chan struct{}
	once       sync.Once
}

type segment struct {
	b    []byte
	pool *[chunkSize]byte // to give back; nil: b is the sender's
}

func newBufferedConn(raw net.Conn, opt Options) *bufferedConn {
	bc := &bufferedConn{raw: raw, writeTimeout: opt.writeTimeout(), poller: opt.Lobby, gather: opt.Gather, start: opt.Go, closed: make(chan struct{})}
	if bc.start == nil {
		bc.start = func(f func()) { go f() }
	}
	bc.writer = bc.flush
	bc.lastRead.Store(Clock())
	if sc, ok := raw.(syscall.Conn); ok && canTryRead {
		if rc, err := sc.SyscallConn(); err == nil {
			bc.rawConn, bc.tryRead = rc, bc.readReady
		}
	}
	return bc
}

// Read fills p from what one system call brought. It holds a buffer only while that is not used up.
func (bc *bufferedConn) Read(p []byte) (int, error) {
	if bc.in == nil {
		if bc.rawConn == nil || len(p) >= chunkSize {
			n, err := bc.raw.Read(p)
			if n > 0 {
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
	bc.readN, bc.readErr = 0, nil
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
	bc.pos, bc.lim = 0, bc.readN
	return nil
}

// readReady is called when the descriptor may be readable. Only then a buffer is taken.
func (bc *bufferedConn) readReady(fd uintptr) bool {
	buf := chunks.Get().(*[chunkSize]byte)
	n, again, err := tryRead(fd, buf[:])
	if n > 0 {
		bc.in, bc.readN = buf, n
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
	switch {
	case bc.zeroCopy && len(p) >= zeroCopyThreshold:
		bc.queue = append(bc.queue, segment{b: p})
	case len(p) <= tinySize && len(bc.queue) == 0:
		bc.queue = append(bc.queue, segment{b: bytes.Clone(p)})
	default:
		bc.copyIn(p)
	}
	bc.startFlusher()
	return len(p), nil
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

// wake makes sure that a flusher is there. The caller holds mu.
func (bc *bufferedConn) startFlusher() {
	if !bc.flushing {
		bc.flushing = true
		bc.start(bc.writer)
	}
}

// kick makes the flusher ask gather, soon.
func (bc *bufferedConn) kick() {
	bc.mu.Lock()
	if !bc.kicked && bc.err == nil {
		bc.kicked = true
		bc.startFlusher()
	}
	bc.mu.Unlock()
}

// room reports whether n more bytes may be queued. A message larger than the limit may, when it is alone.
func (bc *bufferedConn) checkCapacity(n, limit int) error {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	switch {
	case bc.err != nil:
		return bc.err
	case bc.ending:
		return net.ErrClosed
	case bc.queued > 0 && bc.queued+n > limit:
		return ErrQueueFull
	}
	return nil
}

// flush writes until nothing is left. It is the only goroutine that writes to raw.
func (bc *bufferedConn) flush() {
	for {
		if bc.gather != nil {
			bc.mu.Lock()
			bc.kicked = false
			bc.mu.Unlock()
			bc.gather()
		}
		bc.mu.Lock()
		if len(bc.queue) == 0 || bc.err != nil {
			if bc.kicked && bc.err == nil {
				bc.mu.Unlock()
				continue
			}
			bc.flushing = false
			ending, over := bc.ending, bc.readDone || bc.err != nil
			bc.releaseQueue()
			bc.mu.Unlock()
			if over || ending && !bc.closeWrite() {
				_ = bc.Close()
			}
			return
		}
		batch := bc.queue
		bc.queue, bc.spare = bc.spare[:0], nil
		ending := bc.ending
		bc.mu.Unlock()
		n, err := bc.write(batch, ending)
		bc.mu.Lock()
		bc.queued -= n
		bc.spare = batch[:0]
		if err != nil && bc.err == nil {
			bc.err = err
		}
		bc.mu.Unlock()
	}
}

func (bc *bufferedConn) write(batch []segment, ending bool) (total int, err error) {
	if !ending { // the one who ends has set the deadline
		_ = bc.raw.SetWriteDeadline(time.Now().Add(bc.writeTimeout))
	}
	if len(batch) == 1 {
		_, err = bc.raw.Write(batch[0].b)
	} else {
		bufs := make(net.Buffers, len(batch))
		for i := range batch {
			bufs[i] = batch[i].b
		}
		_, err = bufs.WriteTo(bc.raw)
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

// drop gives back what will not be written, and the slices when they are large. The caller holds mu.
func (bc *bufferedConn) releaseQueue() {
	for i := range bc.queue {
		if bc.queue[i].pool != nil {
			chunks.Put(bc.queue[i].pool)
		}
	}
	bc.queue, bc.spare, bc.queued = nil, nil, 0
}

// closeWrite ends the outgoing half alone, so that the peer reads our last words before it learns that we are gone.
func (bc *bufferedConn) closeWrite() bool {
	half, ok := bc.raw.(interface{ CloseWrite() error })
	return ok && half.CloseWrite() == nil
}

// end closes the outgoing half once what is queued has been written, and lets reads fail after linger.
func (bc *bufferedConn) end(linger time.Duration) {
	_ = bc.raw.SetDeadline(time.Now().Add(linger))
	bc.mu.Lock()
	bc.ending = true
	bc.startFlusher()
	bc.mu.Unlock()
	bc.unpark()
}

// finish closes once the last words have left: a peer that has ended its half still reads.
func (bc *bufferedConn) finish() {
	bc.mu.Lock()
	bc.readDone = true
	writing := bc.ending && bc.flushing && bc.err == nil
	bc.mu.Unlock()
	if !writing {
		_ = bc.Close()
	}
}

// Close closes at once; what is queued is lost.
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
func (bc *bufferedConn) SetWriteDeadline(_ time.Time) error { return nil } // the flusher has its own
