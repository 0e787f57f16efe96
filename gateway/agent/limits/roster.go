package limits

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/gateway/written"
)

const (
	entrySuffix   = ".json"
	lockSuffix    = ".lock"
	maxEntryBytes = 64 << 10
)

// A Member is a running worker.
type Member struct {
	PID      int
	StateDir string // absolute; empty if the worker has none
}

// A Roster lists the running workers that use one settings file. Each has an entry, and holds the lock of a second
// file from before the entry exists. An entry whose lock is free therefore belongs to a worker that was killed.
type Roster struct {
	dirs []string // A worker uses the first one that it can write to.
}

// RosterOf returns the roster of a settings file, whose path is absolute. The file need not exist.
func RosterOf(settingsFile string) Roster {
	if target, err := filepath.EvalSymlinks(settingsFile); err == nil {
		settingsFile = target
	}
	dirs := []string{settingsFile + ".workers"}
	if cache, err := os.UserCacheDir(); err == nil { // The settings may be in a read-only directory.
		name := fmt.Sprintf("%x", sha256.Sum256([]byte(settingsFile)))
		dirs = append(dirs, filepath.Join(cache, "shardy", "workers", name))
	}
	return Roster{dirs: dirs}
}

// Add lists a worker until remove is called or this process ends.
func (r Roster) Add(m Member) (remove func(), err error) {
	_, _ = r.Members() // This keeps the entries of killed workers from accumulating.
	for _, dir := range r.dirs {
		remove, err = addEntry(dir, m)
		if err == nil {
			break
		}
	}
	return remove, err
}

func addEntry(dir string, m Member) (remove func(), err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	entry := filepath.Join(dir, rand.Text()+entrySuffix)
	lock, err := durable.Lock(entry + lockSuffix)
	if err != nil {
		return nil, err
	}
	data, _ := json.Marshal(m) // Numbers and strings always encode.
	if err := durable.Replace(entry, data); err != nil {
		removeEntry(entry, lock)
		return nil, err
	}
	return func() { removeEntry(entry, lock) }, nil
}

// removeEntry ignores errors, because an entry without a locked file does not count.
func removeEntry(entry string, lock *os.File) {
	_ = os.Remove(entry)
	_ = durable.Unlock(lock)
	_ = os.Remove(lock.Name())
}

// Members returns this user's running workers, and removes the entries of those that were killed.
func (r Roster) Members() (members []Member, err error) {
	for _, dir := range r.dirs {
		files, _ := os.ReadDir(dir) // This user's workers cannot have used a missing or unreadable directory.
		for _, file := range files {
			if !strings.HasSuffix(file.Name(), entrySuffix) {
				continue
			}
			m, readErr := readEntry(filepath.Join(dir, file.Name()))
			if readErr == nil {
				members = append(members, m)
			} else if !errors.Is(readErr, fs.ErrNotExist) {
				err = errors.Join(err, fmt.Errorf("cannot list the workers in %s: %w", dir, readErr))
			}
		}
	}
	return members, err
}

// readEntry returns an error that matches fs.ErrNotExist if the worker has ended.
func readEntry(entry string) (m Member, err error) {
	lock, err := durable.Lock(entry + lockSuffix)
	if err == nil {
		removeEntry(entry, lock)
		return m, fs.ErrNotExist
	} else if !errors.Is(err, durable.ErrLocked) {
		return m, err
	}
	data, err := written.File(entry, maxEntryBytes)
	if err != nil {
		return m, err
	}
	err = json.Unmarshal(data, &m)
	return m, err
}
