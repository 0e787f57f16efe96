package socket

import (
	"os"
	"sync"
	"syscall"
)

// Lobby is an epoll-based poller that watches all parked connections (see [Conn.Rest]) with one
// goroutine. Its methods are safe for concurrent use.
//
// Connections are identified by their descriptor numbers. A descriptor is registered only inside
// RawConn.Control, which keeps it from being closed meanwhile. An event for a number that has since
// been reused causes a harmless spurious wakeup of the new connection.
type Lobby struct {
	mu     sync.Mutex
	parked map[int32]*bufferedConn // by file descriptor; guarded by mu
	epoll  *os.File                // nil until the first connection is parked; guarded by mu
	events syscall.RawConn         // raw access to epoll; guarded by mu
	closed bool                    // guarded by mu
	ended  sync.WaitGroup
}

// NewLobby returns a new poller. The caller must call Close.
func NewLobby() *Lobby { return &Lobby{parked: make(map[int32]*bufferedConn)} }

// Close stops the poller. Its connections MUST already be closed.
func (l *Lobby) Close() {
	l.mu.Lock()
	l.closed = true
	if l.epoll != nil {
		_ = l.epoll.Close()
	}
	l.mu.Unlock()
	l.ended.Wait()
}

// open creates the epoll instance and starts the goroutine, unless that has been done. The caller
// holds mu.
func (l *Lobby) open() error {
	if l.epoll != nil {
		return nil
	}
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return os.NewSyscallError("epoll_create1", err)
	}
	// A non-blocking descriptor lets the runtime's network poller wait for epoll events without
	// blocking a thread.
	if err := syscall.SetNonblock(fd, true); err != nil {
		_ = syscall.Close(fd)
		return os.NewSyscallError("fcntl", err)
	}
	file := os.NewFile(uintptr(fd), "epoll")
	events, err := file.SyscallConn()
	if err != nil {
		_ = file.Close()
		return err
	}
	l.epoll, l.events = file, events
	l.ended.Go(func() { l.run(events) })
	return nil
}

// watch arranges for the connection to be unparked when it becomes readable. It reports false if
// that is not possible.
func (l *Lobby) watch(bc *bufferedConn) bool {
	var err error
	closed := bc.rawConn.Control(func(fd uintptr) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.closed {
			err = os.ErrClosed
			return
		}
		if err = l.open(); err == nil {
			err = l.arm(bc, int32(fd))
		}
	})
	return err == nil && closed == nil
}

// arm registers the descriptor for one event. The caller holds mu and keeps the descriptor open.
func (l *Lobby) arm(bc *bufferedConn, fd int32) error {
	op := syscall.EPOLL_CTL_ADD
	if bc.watched {
		op = syscall.EPOLL_CTL_MOD
	}
	e := syscall.EpollEvent{Events: syscall.EPOLLIN | syscall.EPOLLRDHUP | oneShot, Fd: fd}
	var err error
	if control := l.events.Control(func(epoll uintptr) { err = syscall.EpollCtl(int(epoll), op, int(fd), &e) }); control != nil {
		return control
	}
	if err != nil {
		return os.NewSyscallError("epoll_ctl", err)
	}
	bc.watched, bc.fd = true, fd
	l.parked[fd] = bc // This cannot miss the event, because run needs mu to handle it.
	return nil
}

const oneShot = 1 << 30 // EPOLLONESHOT

// remove removes a connection that is about to be closed. Closing the descriptor also removes it
// from epoll.
func (l *Lobby) remove(bc *bufferedConn) {
	l.mu.Lock()
	if l.parked[bc.fd] == bc {
		delete(l.parked, bc.fd)
	}
	l.mu.Unlock()
}

// run unparks readable connections until the poller is closed.
func (l *Lobby) run(events syscall.RawConn) {
	var batch [64]syscall.EpollEvent
	for {
		n := 0
		err := events.Read(func(epoll uintptr) bool {
			n, _ = syscall.EpollWait(int(epoll), batch[:], 0)
			return n > 0
		})
		if err != nil {
			return
		}
		for _, e := range batch[:n] {
			l.mu.Lock()
			bc := l.parked[e.Fd]
			delete(l.parked, e.Fd)
			l.mu.Unlock()
			if bc != nil {
				bc.unpark()
			}
		}
	}
}
