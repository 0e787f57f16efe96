//go:build !unix && !windows

package durable

import "os"

// Lock only creates and opens the named file, because this system has no lock that is released when
// its process exits.
func Lock(name string) (*os.File, error) {
	return os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
}

// Unlock closes a file that Lock returned.
func Unlock(f *os.File) error { return f.Close() }
