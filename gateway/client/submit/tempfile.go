package submit

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// maxWriters is the number of processes that can write the same output at once.
const maxWriters = 256

// A tempFile is the hidden file in which an output grows. Its name follows from that of the output, so that the next
// writer finds and removes a file that a killed process has left. A lock distinguishes the file of a live process.
type tempFile struct {
	*os.File
	unlock func() // to be called after the file has been renamed or removed
}

// createTemp creates the temporary file for an output, beside it.
func createTemp(output string, mode fs.FileMode) (tempFile, error) {
	dir, base := filepath.Split(output)
	for i := range maxWriters {
		name := fmt.Sprintf("%s.shardy-%.8x-%d", dir, sha256.Sum256([]byte(base)), i)
		removeAbandoned(name)
		f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
		if errors.Is(err, fs.ErrExist) {
			continue
		}
		if err != nil {
			return tempFile{}, err
		}
		if unlock, ok := claimTemp(f); ok {
			return tempFile{File: f, unlock: unlock}, nil
		}
		f.Close() // Another writer has taken the file for an abandoned one.
	}
	return tempFile{}, fmt.Errorf("%s has %d temporary files: remove the files .shardy-* beside it", output, maxWriters)
}

// withTempPath calls do with an unused hidden path beside an output, and then removes whatever is at that path. If
// the process is killed, the next call for the same output does so.
func withTempPath(output string, do func(path string) error) error {
	f, err := createTemp(output, 0o600)
	if err != nil {
		return err
	}
	defer f.unlock()
	path := f.Name() + ".d"
	err = os.RemoveAll(path)
	if err == nil {
		err = do(path)
	}
	return errors.Join(err, os.RemoveAll(path), f.Close(), os.Remove(f.Name()))
}
