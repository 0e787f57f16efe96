//go:build unix

package submit

import (
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// checkWritable returns an error if the current user may not write to the named file or directory.
func checkWritable(name string) error {
	if err := unix.Access(name, unix.W_OK); err != nil {
		return &fs.PathError{Op: "write to", Path: name, Err: err}
	}
	return nil
}

// copyOwner gives f the owner and group of the file that it replaces. It ignores errors, because
// only root may change a file's owner. For other users, the new file belongs to the user who wrote
// it.
func copyOwner(f *os.File, old fs.FileInfo) {
	if s, ok := old.Sys().(*syscall.Stat_t); ok {
		_ = f.Chown(int(s.Uid), int(s.Gid))
	}
}

// fileNumber returns a hash key for a file: its inode number. All names of one file have the same
// number, and different files rarely do.
func fileNumber(info fs.FileInfo) uint64 {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return s.Ino
	}
	return 0
}
