package blobs

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events/durable"
)

// folder does for a bucket in a directory what the bucket's interface cannot: it syncs names and renews files.
type localDir struct {
	root   string
	mu     sync.Mutex      // guards made
	synced map[string]bool // folders whose own names are durable; at most 65,792
}

func newLocalDir(root string) *localDir { return &localDir{root: root, synced: make(map[string]bool)} }

// sync makes a key's name durable: that of the file, and those of the folders above it the first time.
func (f *localDir) sync(key string) error {
	for dir := path.Dir(key); ; dir = path.Dir(dir) {
		if err := durable.SyncDir(f.path(dir)); err != nil {
			return err
		}
		f.mu.Lock()
		done := f.synced[dir]
		f.synced[dir] = true
		f.mu.Unlock()
		if done || dir == "." {
			return nil
		}
	}
}

func (f *localDir) path(key string) string { return filepath.Join(f.root, filepath.FromSlash(key)) }

// touch sets a file's modification time to now and returns its size. If it reports true, removeOlder keeps the file: the file
// still had its name after the time was set, so removeOlder renames it later and sees the new time.
func (f *localDir) touch(key string) (size int64, ok bool) {
	if os.Chtimes(f.path(key), time.Time{}, time.Now()) != nil {
		return 0, false
	}
	info, err := os.Stat(f.path(key))
	if err != nil {
		return 0, false
	}
	return info.Size(), true
}

// sweptSuffix ends the name of a file that removeOlder has set aside.
const sweptSuffix = ".swept"

// removeOlder removes a file unless it was modified at or after a time, even by another process at this very moment. It
// renames the file first, so that nobody can touch it between the decision and the removal.
func (f *localDir) removeOlder(key string, before time.Time) (removed bool, err error) {
	aside := key + "." + rand.Text() + sweptSuffix
	if err := os.Rename(f.path(key), f.path(aside)); err != nil {
		return false, ignoreMissing(err)
	}
	info, err := os.Stat(f.path(aside))
	if err != nil || !info.ModTime().Before(before) {
		return false, errors.Join(ignoreMissing(err), f.restore(aside))
	}
	err = os.Remove(f.path(aside))
	return err == nil, ignoreMissing(err)
}

// putBack gives a file that was set aside its name again.
func (f *localDir) restore(aside string) error {
	if err := os.Rename(f.path(aside), f.path(aside[:keyLen])); err != nil {
		return ignoreMissing(err)
	}
	return f.sync(aside[:keyLen])
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
