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

// A localDir provides the operations on a directory-backed bucket that the bucket interface lacks:
// syncing directory entries, renewing modification times, and conditional removal.
type localDir struct {
	root   string
	mu     sync.Mutex      // guards synced
	synced map[string]bool // directories whose own entries are durable; at most 65,792
}

func newLocalDir(root string) *localDir { return &localDir{root: root, synced: make(map[string]bool)} }

// sync makes the directory entry of a key's file durable, and on first use those of its parent
// directories.
func (f *localDir) sync(key string) error {
	dir := path.Dir(key)
	if err := durable.SyncDir(f.path(dir)); err != nil {
		return err
	}
	f.mu.Lock()
	done := f.synced[dir]
	f.mu.Unlock()
	if done || dir == "." {
		return nil
	}
	// Other writes skip the parents of a directory that is marked, so the mark must follow their sync.
	if err := f.sync(dir); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.synced[dir] = true
	return nil
}

func (f *localDir) path(key string) string { return filepath.Join(f.root, filepath.FromSlash(key)) }

// touch sets a file's modification time to now and returns its size. If it reports true, a
// concurrent removeOlder keeps the file. This holds because touch checks, after setting the time,
// that the file still has its name. removeOlder can therefore only rename the file afterwards, and
// it then sees the new time.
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

// sweptSuffix is the suffix of a file that removeOlder has temporarily renamed.
const sweptSuffix = ".swept"

// removeOlder removes a file unless it was modified at or after the given time, even concurrently
// by another process. It renames the file first, so that touch cannot succeed between the check and
// the removal.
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

// restore renames a file that removeOlder has moved aside back to its original name.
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
