// Package guardedfs lets a process survive the failed writes of a Pebble database. Without it, Pebble would exit the
// process or panic while holding a lock.
package guardedfs

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// An FS is a file system that fails for good at its first failed write.
//
// After a failure the files stay as a crash at that moment would have left them. Writes to Pebble's
// journals (see isJournal) are silently discarded, no file is removed, and every other write fails.
// The owner MUST therefore check Cause before it relies on a write. In particular, the manifest never
// lists a table whose directory entry may not be durable. Reads are not affected.
type FS struct {
	vfs.FS
	// LacksSpace, if it is set before the first use, reports whether a journal must not preallocate space.
	LacksSpace func(name string) bool

	report func(error)
	failed chan struct{} // closed on the first failure
	once   sync.Once
	err    error // the first failure; set before failed is closed
	// opening is set while Pebble opens a database. It would retry a failed flush for ever then, so
	// writes to tables are discarded like those to journals.
	opening atomic.Bool
}

// New wraps a file system. report is called with the first failure.
func New(fs vfs.FS, report func(error)) *FS {
	return &FS{FS: fs, report: report, failed: make(chan struct{})}
}

// OpenDB opens a database whose options name this file system.
func (d *FS) OpenDB(dir string, o *pebble.Options) (*pebble.DB, error) {
	d.opening.Store(true)
	defer d.opening.Store(false)
	return pebble.Open(dir, o)
}

// Fail puts the file system into its failed state. Only the first error is kept.
func (d *FS) Fail(err error) {
	d.once.Do(func() {
		d.err = err
		d.report(err)
		close(d.failed)
	})
}

// Failed returns a channel that is closed on the first failure.
func (d *FS) Failed() <-chan struct{} { return d.failed }

// Cause returns the first failure, or nil.
func (d *FS) Cause() error {
	select {
	case <-d.failed:
		return d.err
	default:
		return nil
	}
}

// HasFailed reports whether there has been a failure.
func (d *FS) HasFailed() bool { return d.Cause() != nil }

// TableSuffix ends the names of Pebble's tables.
const TableSuffix = ".sst"

// IsWAL reports whether name is one of Pebble's write-ahead logs.
func IsWAL(name string) bool { return strings.HasSuffix(name, ".log") }

// isJournal reports whether name is a file whose write errors Pebble cannot survive: a write-ahead
// log, a manifest, or a marker that names the current manifest. After a failed manifest write,
// Pebble would continue with a partly updated list of its tables.
func isJournal(name string) bool {
	base := filepath.Base(name)
	return IsWAL(base) || strings.HasPrefix(base, "MANIFEST-") || strings.HasPrefix(base, "marker.")
}

func (d *FS) Unwrap() vfs.FS { return d.FS }

func (d *FS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if hidden := isJournal(name) || d.opening.Load() && strings.HasSuffix(name, TableSuffix); !hidden {
		if err := d.Cause(); err != nil {
			return nil, err
		}
		f, err := d.FS.Create(name, c)
		if err != nil {
			return nil, err
		}
		return &regularFile{File: f, d: d}, nil
	}
	if d.HasFailed() {
		return discardFile{}, nil
	}
	f, err := d.FS.Create(name, c)
	return d.journal(name, f, err)
}

func (d *FS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if !isJournal(to) {
		if err := d.Cause(); err != nil {
			return nil, err
		}
		return d.FS.ReuseForWrite(from, to, c)
	}
	if d.HasFailed() {
		return discardFile{}, nil
	}
	f, err := d.FS.ReuseForWrite(from, to, c)
	return d.journal(to, f, err)
}

func (d *FS) journal(name string, f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		d.Fail(err)
		return discardFile{}, nil
	}
	return &journalFile{File: f, d: d, name: name}, nil
}

func (d *FS) OpenDir(name string) (vfs.File, error) {
	f, err := d.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return &dirFile{File: f, d: d}, nil
}

func (d *FS) Rename(from, to string) error {
	if err := d.Cause(); err != nil {
		return err
	}
	return d.FS.Rename(from, to)
}

func (d *FS) Link(from, to string) error {
	if err := d.Cause(); err != nil {
		return err
	}
	return d.FS.Link(from, to)
}

func (d *FS) Remove(name string) error {
	if d.HasFailed() {
		return nil
	}
	return d.FS.Remove(name)
}

func (d *FS) RemoveAll(name string) error {
	if d.HasFailed() {
		return nil
	}
	return d.FS.RemoveAll(name)
}

// A journalFile is a write-ahead log, manifest or marker (see isJournal) that is open for writing.
// It reports write errors to the FS and hides them from Pebble.
type journalFile struct {
	vfs.File
	name string
	d    *FS
}

// guard runs write unless the disk has already failed, and fails the disk if write returns an
// error.
func (f *journalFile) guard(write func() error) {
	if f.d.HasFailed() {
		return
	}
	if err := write(); err != nil {
		f.d.Fail(err)
	}
}

func (f *journalFile) Write(p []byte) (int, error) {
	f.guard(func() error { _, err := f.File.Write(p); return err })
	return len(p), nil
}

func (f *journalFile) Sync() error {
	f.guard(f.File.Sync)
	return nil
}

func (f *journalFile) SyncData() error {
	f.guard(f.File.SyncData)
	return nil
}

func (f *journalFile) SyncTo(n int64) (full bool, err error) {
	f.guard(func() error { full, err = f.File.SyncTo(n); return err })
	return full, nil
}

func (f *journalFile) Preallocate(off, n int64) error {
	if f.d.HasFailed() || f.d.LacksSpace != nil && f.d.LacksSpace(f.name) {
		return nil
	}
	// Pebble tolerates a failed preallocation. If space is short, the write itself fails.
	return f.File.Preallocate(off, n)
}

func (f *journalFile) Close() error {
	if err := f.File.Close(); err != nil {
		f.d.Fail(err)
	}
	return nil
}

// A regularFile is a file that is open for writing and is not a write-ahead log, manifest or marker
// (see isJournal). Its writes return an error once the disk has failed.
type regularFile struct {
	vfs.File
	d *FS
}

func (f *regularFile) Write(p []byte) (int, error) {
	if err := f.d.Cause(); err != nil {
		return 0, err
	}
	return f.File.Write(p)
}

func (f *regularFile) Sync() error {
	if err := f.d.Cause(); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *regularFile) SyncData() error {
	if err := f.d.Cause(); err != nil {
		return err
	}
	return f.File.SyncData()
}

func (f *regularFile) SyncTo(n int64) (bool, error) {
	if err := f.d.Cause(); err != nil {
		return false, err
	}
	return f.File.SyncTo(n)
}

// A dirFile is a directory that is open for syncing. Pebble syncs the directory when it creates a
// write-ahead log, and cannot survive an error there. Like a journalFile, a dirFile therefore
// reports errors to the FS and hides them from Pebble.
type dirFile struct {
	vfs.File
	d *FS
}

func (f *dirFile) Sync() error {
	if f.d.HasFailed() {
		return nil
	}
	if err := f.File.Sync(); err != nil {
		f.d.Fail(err)
	}
	return nil
}

// A discardFile stands in for a write-ahead log, manifest or marker that could not be created. It
// discards all writes.
type discardFile struct{ vfs.File }

func (discardFile) Close() error                   { return nil }
func (discardFile) Write(p []byte) (int, error)    { return len(p), nil }
func (discardFile) Preallocate(int64, int64) error { return nil }
func (discardFile) Sync() error                    { return nil }
func (discardFile) SyncData() error                { return nil }
func (discardFile) SyncTo(int64) (bool, error)     { return true, nil }
func (discardFile) Prefetch(int64, int64) error    { return nil }
func (discardFile) Fd() uintptr                    { return vfs.InvalidFd }
func (discardFile) Stat() (vfs.FileInfo, error)    { return discardFileInfo{}, nil }

type discardFileInfo struct{}

func (discardFileInfo) Name() string           { return "" }
func (discardFileInfo) Size() int64            { return 0 }
func (discardFileInfo) Mode() fs.FileMode      { return 0 }
func (discardFileInfo) ModTime() time.Time     { return time.Time{} }
func (discardFileInfo) IsDir() bool            { return false }
func (discardFileInfo) Sys() any               { return nil }
func (discardFileInfo) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }

// retryPause is the delay after a background error. Pebble retries failed background work without a
// delay of its own.
const retryPause = 100 * time.Millisecond

// BackgroundError is the handler for Pebble's event of that name.
func (d *FS) BackgroundError(err error) {
	if errors.Is(err, pebble.ErrCancelledCompaction) || errors.Is(err, pebble.ErrClosed) {
		return
	}
	d.Fail(err)
	time.Sleep(retryPause)
}
