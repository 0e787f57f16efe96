//go:build unix

package inference

import (
	"os"

	"golang.org/x/sys/unix"
)

func mapFile(f *os.File, size int) ([]byte, error) {
	return unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ, unix.MAP_SHARED)
}

// release removes the pages from the process's memory. They are loaded again when they are read.
func release(data []byte) {
	_ = unix.Madvise(data, unix.MADV_DONTNEED) // After a failure, the system reclaims them when it needs to.
}

func unmap(data []byte) error { return unix.Munmap(data) }
