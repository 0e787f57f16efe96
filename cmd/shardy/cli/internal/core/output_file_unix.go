//go:build unix

package core

import (
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// CheckWritable returns an error if the current user may not write to the named file or directory.
func CheckWritable(name string) error {
	if err := unix.Access(name, unix.W_OK); err != nil {
		return &fs.PathError{Op: "write to", Path: name, Err: err}
	}
	return nil
}

// copyOwner gives f the owner and group of the file that it replaces. It ignores errors: only root
// may change the owner, and for other users the file belongs to the writing user.
func copyOwner(f *os.File, old fs.FileInfo) {
	if s, ok := old.Sys().(*syscall.Stat_t); ok {
		_ = f.Chown(int(s.Uid), int(s.Gid))
	}
}

// fileNumber returns a number that is the same for all names of a file, and rarely for different files.
func fileNumber(info fs.FileInfo) uint64 {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return s.Ino
	}
	return 0
}
