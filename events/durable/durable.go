// Package durable replaces small files atomically, and locks a directory for use by one process.
//
// When Replace returns, the content is on disk under its name. A crash leaves either the old or the
// new content, and no reader ever sees a partial file. A crash may leave a temporary file behind,
// which Sweep removes. On systems without a lock that is released when its process exits, Lock only
// creates the lock file.
package durable

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// ErrLocked is returned by Lock if another process holds the lock.
var ErrLocked = errors.New("in use by another process")

// Ending is the name suffix of temporary files and directories. After a crash, anything with this
// suffix is garbage.
const Ending = ".new"

// Replace atomically creates or replaces the named file with the concatenation of data. Only the
// owner may read the file.
func Replace(name string, data ...[]byte) (err error) {
	f, err := os.CreateTemp(filepath.Dir(name), "."+filepath.Base(name)+"-*"+Ending) // mode 0600
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, removeIfExists(f.Name()))
		}
	}()
	for _, d := range data {
		if _, err := f.Write(d); err != nil {
			return errors.Join(err, f.Close())
		}
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), name); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(name))
}

func removeIfExists(name string) error {
	if err := os.Remove(name); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil // The file has already been renamed.
}

// SyncDir makes the entries of a directory durable. Windows has no such operation, so there a
// power failure can undo a recent creation or rename.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Sweep removes the temporary files and directories that an earlier process left in dir. No other
// writer may be using dir.
func Sweep(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), Ending) {
			if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}
