//go:build unix

package durable

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// Lock takes an exclusive lock on the named file, or returns ErrLocked. The lock is released by
// Unlock, or when the process exits.
func Lock(name string) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %s", ErrLocked, name), f.Close())
	}
	return f, nil
}

// Unlock releases the lock of a file that Lock returned, and closes the file. Closing alone is not
// enough: a child process that is being started holds a copy of the descriptor, and thus the lock,
// until it calls exec.
func Unlock(f *os.File) error {
	return errors.Join(syscall.Flock(int(f.Fd()), syscall.LOCK_UN), f.Close())
}
