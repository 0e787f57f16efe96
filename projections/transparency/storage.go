package transparency

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/shardy-network/orchestrator/events/durable"
)

// storage holds the files of a tree. A write MUST be durable when it returns nil. After a failed
// write, any part of the data may be present.
type storage interface {
	// read returns the contents of a file, or fs.ErrNotExist.
	read(name string) ([]byte, error)
	// readAt returns exactly n bytes of a file from an offset, and the file's length.
	readAt(name string, at, n int64) (_ []byte, length int64, _ error)
	// create writes files that the edge file does not cover yet. It replaces existing files whose
	// contents differ.
	create(files []file) error
	// replace writes a file atomically.
	replace(name string, data []byte) error
	// extend truncates a file at the given offset and appends data.
	extend(name string, at int64, data []byte) error
	// list returns the names within a directory, or none if it does not exist. The top directory is ".".
	list(dir string) ([]string, error)
	// remove removes a file or an empty directory. Unlike a write, that need not be durable.
	remove(name string) error
	close() error
}

// tempSuffix ends the name of a file that is about to replace another.
const tempSuffix = ".new"

type file struct {
	name string
	data []byte
}

// maxFile is the size of the largest file that is read. Only the positions and checkpoints files
// grow.
const maxFile = 1 << 30

// diskStorage is a storage in a file system directory.
type diskStorage struct {
	dir       string
	lock      *os.File   // nil if opened read-only
	replacing sync.Mutex // serialises replace, because two callers may repair the same tile
}

func openDisk(dir string, write bool) (*diskStorage, error) {
	if !write {
		if _, err := os.Stat(dir); err != nil {
			return nil, err
		}
		return &diskStorage{dir: dir}, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	lock, err := durable.Lock(filepath.Join(dir, "lock"))
	if err != nil {
		return nil, err
	}
	return &diskStorage{dir: dir, lock: lock}, nil
}

func (d *diskStorage) path(name string) string { return filepath.Join(d.dir, filepath.FromSlash(name)) }

func (d *diskStorage) read(name string) ([]byte, error) {
	info, err := os.Stat(d.path(name))
	if err != nil {
		return nil, err
	}
	if info.Size() > maxFile {
		return nil, fmt.Errorf("%w: %s has %d bytes", ErrDamaged, name, info.Size())
	}
	return os.ReadFile(d.path(name))
}

func (d *diskStorage) readAt(name string, at, n int64) ([]byte, int64, error) {
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, 0, err
	}
	b := make([]byte, n)
	_, err = f.ReadAt(b, at)
	return b, info.Size(), err
}

// syncAllThreshold is the number of files from which one sync of the whole file system is cheaper
// than a sync of each file. File system work dominates the cost of a tile.
const syncAllThreshold = 5

func (d *diskStorage) create(files []file) error {
	if len(files) == 0 {
		return nil
	}
	each := len(files) < syncAllThreshold || !canSyncAll
	dirs := map[string]bool{}
	for _, f := range files {
		path := d.path(f.name)
		if err := d.mkdir(filepath.Dir(path), dirs); err != nil {
			return err
		}
		err := writeFile(path, os.O_CREATE|os.O_EXCL, 0, f.data, each)
		if errors.Is(err, fs.ErrExist) {
			err = d.rewriteExisting(f)
		}
		if err != nil {
			return err
		}
	}
	if !each {
		return syncAll(d.dir)
	}
	for dir := range dirs {
		if err := durable.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

// rewriteExisting writes a file that already exists. It syncs the file even if the contents are
// equal, because a crash may have preceded the earlier sync.
func (d *diskStorage) rewriteExisting(f file) error {
	there, err := os.ReadFile(d.path(f.name))
	if err == nil && string(there) == string(f.data) {
		return writeFile(d.path(f.name), 0, int64(len(there)), nil, true)
	}
	return d.replace(f.name, f.data)
}

// mkdir creates a subdirectory, and adds it and its parents within the tree's directory to changed.
func (d *diskStorage) mkdir(dir string, changed map[string]bool) error {
	if changed[dir] {
		return nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for ; len(dir) >= len(d.dir); dir = filepath.Dir(dir) {
		changed[dir] = true
	}
	return nil
}

func (d *diskStorage) replace(name string, data []byte) error {
	d.replacing.Lock()
	defer d.replacing.Unlock()
	path := d.path(name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	temp := path + tempSuffix
	if err := writeFile(temp, os.O_CREATE|os.O_TRUNC, 0, data, true); err != nil {
		return err
	}
	if err := os.Rename(temp, path); err != nil {
		return err
	}
	if filepath.Dir(path) != filepath.Clean(d.dir) { // The subdirectory may be new.
		if err := durable.SyncDir(d.dir); err != nil {
			return err
		}
	}
	return durable.SyncDir(filepath.Dir(path))
}

func (d *diskStorage) extend(name string, at int64, data []byte) error {
	path := d.path(name)
	_, err := os.Stat(path)
	fresh := errors.Is(err, fs.ErrNotExist)
	dirs := map[string]bool{}
	if fresh { // If the first leaves are in gaps, no tile has created the subdirectory.
		if err := d.mkdir(filepath.Dir(path), dirs); err != nil {
			return err
		}
	}
	if err := writeFile(path, os.O_CREATE, at, data, true); err != nil {
		return err
	}
	for dir := range dirs {
		if err := durable.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

func (d *diskStorage) list(dir string) (names []string, _ error) {
	entries, err := os.ReadDir(d.path(dir))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
}

func (d *diskStorage) remove(name string) error { return os.Remove(d.path(name)) }

func (d *diskStorage) close() error {
	if d.lock == nil {
		return nil
	}
	return durable.Unlock(d.lock)
}

// writeFile writes data at an offset. The file ends after the data.
func writeFile(path string, flags int, at int64, data []byte, sync bool) (err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|flags, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if flags&(os.O_EXCL|os.O_TRUNC) == 0 {
		if err := f.Truncate(at); err != nil {
			return err
		}
	}
	if _, err := f.WriteAt(data, at); err != nil || !sync {
		return err
	}
	return f.Sync()
}

// memoryStorage is a storage in memory.
type memoryStorage struct {
	mu    sync.RWMutex
	files map[string][]byte
}

func newMemoryStorage() *memoryStorage { return &memoryStorage{files: map[string][]byte{}} }

func (m *memoryStorage) read(name string) ([]byte, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	data, ok := m.files[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return append([]byte(nil), data...), nil
}

func (m *memoryStorage) readAt(name string, at, n int64) ([]byte, int64, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	data, ok := m.files[name]
	if !ok {
		return nil, 0, fs.ErrNotExist
	}
	if at+n > int64(len(data)) {
		return nil, 0, io.EOF
	}
	return append([]byte(nil), data[at:at+n]...), int64(len(data)), nil
}

func (m *memoryStorage) create(files []file) error {
	for _, f := range files {
		if err := m.replace(f.name, f.data); err != nil {
			return err
		}
	}
	return nil
}

func (m *memoryStorage) replace(name string, data []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.files[name] = append([]byte(nil), data...)
	return nil
}

func (m *memoryStorage) extend(name string, at int64, data []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	there := m.files[name]
	if int64(len(there)) < at {
		there = append(there, make([]byte, at-int64(len(there)))...)
	}
	m.files[name] = append(there[:at:at], data...)
	return nil
}

func (m *memoryStorage) list(dir string) ([]string, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	prefix := strings.TrimPrefix(dir+"/", "./")
	names := map[string]bool{}
	for name := range m.files {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			first, _, _ := strings.Cut(rest, "/")
			names[first] = true
		}
	}
	return slices.Sorted(maps.Keys(names)), nil
}

func (m *memoryStorage) remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.files, name)
	return nil
}

func (m *memoryStorage) close() error { return nil }
