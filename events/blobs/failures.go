package blobs

import (
	"errors"
	"io"
	"sync/atomic"
)

// Failures counts the operations of a Store that have failed since it was opened. A missing blob is not a failure.
type Failures struct {
	Reads, Writes uint64 // The bucket was unavailable.
	Corrupt       uint64 // The content did not match its hash.
}

type failureCounts struct{ reads, writes, corrupt atomic.Uint64 }

// read counts the error of a read, and returns it.
func (c *failureCounts) read(err error) error {
	switch {
	case errors.Is(err, ErrCorrupt):
		c.corrupt.Add(1)
	case errors.Is(err, ErrUnavailable):
		c.reads.Add(1)
	}
	return err
}

// write counts the error of a write, and returns it.
func (c *failureCounts) write(err error) error {
	if errors.Is(err, ErrUnavailable) {
		c.writes.Add(1)
	}
	return err
}

// Failures returns the numbers of failed operations.
func (s *Store) Failures() Failures {
	return Failures{
		Reads:   s.backend.failures.reads.Load(),
		Writes:  s.backend.failures.writes.Load(),
		Corrupt: s.backend.failures.corrupt.Load(),
	}
}

// Dir returns the store's directory, or "" if it is not a directory.
func (s *Store) Dir() string {
	if s.backend.dir == nil {
		return ""
	}
	return s.backend.dir.root
}

// A countedReader counts the failures of its reads.
type countedReader struct {
	io.ReadCloser
	failures *failureCounts
}

func (r countedReader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	return n, r.failures.read(err)
}
