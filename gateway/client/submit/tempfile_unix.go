//go:build unix

package submit

import (
	"errors"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// hasItsName reports whether the name under which f was opened still refers to it.
func hasItsName(f *os.File) bool {
	opened, err := f.Stat()
	named, nameErr := os.Lstat(f.Name())
	return err == nil && nameErr == nil && os.SameFile(opened, named)
}

// claimTemp protects a new file from removeAbandoned, and reports false if that came first.
func claimTemp(f *os.File) (unlock func(), ok bool) {
	// The lock has a copy of the descriptor, because f is closed before it is renamed. A second open would not do:
	// on an SMB share, its lock would block the writes to f.
	fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, false
	}
	unlock = sync.OnceFunc(func() { unix.Close(fd) })
	// Any other error means that the file system has no locks, in which case nobody removes the file.
	err = unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) || err == nil && !hasItsName(f) {
		unlock()
		return nil, false
	}
	return unlock, true
}

// removeAbandoned removes a temporary file unless its writer is alive. A file that cannot be removed is left.
func removeAbandoned(name string) {
	f, err := os.OpenFile(name, os.O_WRONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return
	}
	defer f.Close()
	if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil && hasItsName(f) {
		os.Remove(name)
	}
}
