package diskspace

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

// allocate creates a file that occupies the given number of bytes. It leaves none if it fails.
func allocate(name string, bytes int64) error {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	err = errors.Join(syscall.Fallocate(int(file.Fd()), 0, 0, bytes), file.Close())
	if err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}

// ballastOn returns the bytes that the ballast file in the directory home occupies on the file system of dir.
func ballastOn(dir, home string) int64 {
	var file, disk syscall.Stat_t
	if syscall.Stat(filepath.Join(home, ballastFile), &file) != nil || syscall.Stat(dir, &disk) != nil {
		return 0
	}
	if file.Dev != disk.Dev {
		return 0
	}
	return file.Size
}
