package sandbox

import (
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// pipeBytes is the capacity of the pipe to a child. A larger pipe needs fewer context switches
	// for an input, but Linux limits the total for all pipes of a user to 64 MiB.
	pipeBytes = 256 << 10
	// minSplice is the size, in bytes, from which lending pages to the pipe is faster than copying.
	minSplice = 32 << 10
)

// requestWriter returns a writer for the pipe to a child. The caller MUST keep written data alive
// and unmodified until the child has read it or has been stopped.
func requestWriter(pipe *os.File) io.Writer {
	conn, err := pipe.SyscallConn()
	if err != nil {
		return pipe
	}
	_ = conn.Control(func(fd uintptr) { _, _ = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, pipeBytes) }) // any size works
	return spliceWriter{pipe: pipe, conn: conn}
}

// spliceWriter passes large data to a pipe by reference, so that the kernel neither allocates pages
// for it nor copies it.
type spliceWriter struct {
	pipe *os.File
	conn syscall.RawConn
}

func (w spliceWriter) Write(data []byte) (int, error) {
	sent := 0
	// The ordinary write below sends whatever remains. It thereby reports a broken pipe, and covers
	// systems that forbid vmsplice.
	_ = w.conn.Write(func(fd uintptr) (done bool) {
		for len(data)-sent >= minSplice {
			rest := unix.Iovec{Base: &data[sent]}
			rest.SetLen(len(data) - sent)
			n, err := unix.Vmsplice(int(fd), []unix.Iovec{rest}, unix.SPLICE_F_NONBLOCK)
			if err != nil {
				return err != unix.EAGAIN
			}
			sent += n
		}
		return true
	})
	n, err := w.pipe.Write(data[sent:])
	return sent + n, err
}
