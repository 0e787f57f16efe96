package limits

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/durable"
)

// This file connects commands to a running worker, through a Unix socket in a directory that only the worker's
// user can enter. On Windows, the directory inherits its permissions, as the key file does.
//
// A connection carries one request, which is a JSON string, and one JSON answer.

const (
	socketName     = "control"
	maxSocketPath  = 100 // in bytes; below the limit of every system
	maxRequest     = 4096
	maxAnswer      = 16 << 20
	requestTimeout = time.Second
	answerTimeout  = 5 * time.Second
)

// ErrNotRunning means that no worker listens in the directory.
var ErrNotRunning = errors.New("no worker is running")

// ErrInUse means that a running worker has locked the directory.
var ErrInUse = errors.New("another worker uses the directory")

// ErrNoSockets means that no command can reach a worker on this system, such as Windows Server 2016 or Wine.
var ErrNoSockets = errors.New("pause, resume, finish and status need Unix sockets, which this system does not offer")

func lacksSockets(err error) bool {
	const onWindows = syscall.Errno(10047) // WSAEAFNOSUPPORT
	return errors.Is(err, syscall.EAFNOSUPPORT) || errors.Is(err, onWindows)
}

// An Endpoint is a listening socket, and the exclusive use of its directory.
type Endpoint struct {
	socket   string
	lock     *os.File
	listener *net.UnixListener // nil on a system without Unix sockets
}

// Listen creates dir if necessary, locks it, and listens in it if the system has Unix sockets.
func Listen(dir string) (*Endpoint, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	info, err := os.Stat(dir)
	if err != nil {
		return nil, err
	}
	if runtime.GOOS != "windows" && info.Mode().Perm()&0o077 != 0 {
		return nil, fmt.Errorf("other users have access to %s; restrict it with chmod 700", dir)
	}
	e := &Endpoint{socket: filepath.Join(dir, socketName)}
	e.lock, err = durable.Lock(filepath.Join(dir, "lock"))
	if errors.Is(err, durable.ErrLocked) {
		return nil, fmt.Errorf("%w %s", ErrInUse, dir)
	}
	if err != nil {
		return nil, err
	}
	_ = os.Remove(e.socket) // A killed worker leaves its socket behind.
	err = withSocketPath(dir, func(path string) (err error) {
		e.listener, err = net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
		return err
	})
	if lacksSockets(err) {
		return e, nil
	}
	if err != nil {
		return nil, errors.Join(err, durable.Unlock(e.lock))
	}
	e.listener.SetUnlinkOnClose(false)
	return e, nil
}

// Listens reports whether the endpoint has a socket, which Serve requires.
func (e *Endpoint) Listens() bool { return e.listener != nil }

// withSocketPath calls use with a path of the socket. If the real one is too long, it leads through a temporary link.
func withSocketPath(dir string, use func(path string) error) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	if path := filepath.Join(dir, socketName); len(path) <= maxSocketPath {
		return use(path)
	}
	temp, err := os.MkdirTemp("", "shardy")
	if err != nil {
		return err
	}
	defer os.Remove(temp)
	link := filepath.Join(temp, "d")
	if err := os.Symlink(dir, link); err != nil {
		return fmt.Errorf("the path %s is too long for a socket: %w", dir, err)
	}
	defer os.Remove(link)
	return use(filepath.Join(link, socketName))
}

// Serve answers one request at a time until ctx ends. A request for which handle returns nil gets no answer.
func (e *Endpoint) Serve(ctx context.Context, handle func(request string) any) {
	defer context.AfterFunc(ctx, func() { _ = e.listener.Close() })()
	for ctx.Err() == nil {
		conn, err := e.listener.Accept()
		if err != nil { // The process may have run out of descriptors.
			_ = ctxtime.Sleep(ctx, requestTimeout)
			continue
		}
		serveConn(conn, handle)
	}
}

func serveConn(conn net.Conn, handle func(string) any) {
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(requestTimeout))
	var request string
	if json.NewDecoder(io.LimitReader(conn, maxRequest)).Decode(&request) != nil {
		return
	}
	// A request to a stopped process waits in the kernel. If its sender has given up and reported a failure, this
	// write fails, and the request is not carried out.
	if _, err := io.WriteString(conn, "\n"); err != nil {
		return
	}
	if answer := handle(request); answer != nil {
		_ = conn.SetDeadline(time.Now().Add(requestTimeout))
		_ = json.NewEncoder(conn).Encode(answer) // The sender reports a missing answer.
	}
}

// Close removes the socket and releases the directory.
func (e *Endpoint) Close() {
	if e.Listens() {
		_ = e.listener.Close()
	}
	_ = os.Remove(e.socket)
	_ = durable.Unlock(e.lock)
}

// Ask sends a request to the worker that uses dir, and decodes its answer.
func Ask(dir, request string, answer any) error {
	var conn net.Conn
	err := withSocketPath(dir, func(path string) (err error) {
		conn, err = net.DialTimeout("unix", path, answerTimeout)
		return err
	})
	if lacksSockets(err) {
		return ErrNoSockets
	}
	if errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("only the worker's own user can control it: %w", err)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotRunning, err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(answerTimeout))
	err = json.NewEncoder(conn).Encode(request)
	if err == nil {
		err = json.NewDecoder(io.LimitReader(conn, maxAnswer)).Decode(answer)
	}
	if err != nil {
		return fmt.Errorf("the worker does not answer; if it was stopped with Ctrl+Z, continue it with fg: %w", err)
	}
	return nil
}
