//go:build !unix

package submit

import (
	"io/fs"
	"os"
)

// checkWritable returns an error if name is a regular file with the read-only attribute. It cannot
// check other permissions on these systems.
func checkWritable(name string) error {
	info, err := os.Stat(name)
	if err == nil && info.Mode().IsRegular() && info.Mode().Perm()&0o200 == 0 {
		err = &fs.PathError{Op: "write to", Path: name, Err: fs.ErrPermission}
	}
	return err
}

func copyOwner(*os.File, fs.FileInfo) {}

// fileNumber returns a hash key for a file. All names of one file have the same number, and
// different files rarely do.
func fileNumber(info fs.FileInfo) uint64 { return uint64(info.ModTime().UnixNano() ^ info.Size()) }
