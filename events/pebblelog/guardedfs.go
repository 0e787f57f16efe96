package pebblelog

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A guardedFS is the file system and logger that Pebble uses. It turns the first failed write into
// the log's failed state. Without it, Pebble would exit the process or panic while holding a lock.
//
// After a failure the files stay as a crash at that moment would have left them. Writes to Pebble's
// journals (see isJournal) are silently discarded, no file is removed, and every other write fails.
// Discarded writes are never acknowledged; see Log.commitGroup. In particular, the manifest never
// lists a table whose directory entry may not be durable. Reads are not affected.
type guardedFS struct {
	vfs.FS
	log    *slog.Logger
	slow   slowDiskLog
	failed chan struct{} // closed on the first failure
	once   sync.Once
	err    error // the first failure; set before failed is closed
	// opening is set while Pebble opens a database. It would retry a failed flush for ever then, so
	// writes to tables are discarded like those to journals.
	opening atomic.Bool
}

func newGuardedFS(fs vfs.FS, log *slog.Logger) *guardedFS {
	return &guardedFS{FS: fs, log: log, slow: slowDiskLog{log: log}, failed: make(chan struct{})}
}

// fail puts the log into its failed state. Only the first error is kept.
func (d *guardedFS) fail(err error) {
	d.once.Do(func() {
		d.err = err
		d.log.Error("event log failed and accepts no more appends", "error", err)
		close(d.failed)
	})
}

func (d *guardedFS) cause() error {
	select {
	case <-d.failed:
		return d.err
	default:
		return nil
	}
}

func (d *guardedFS) hasFailed() bool { return d.cause() != nil }

// tableSuffix ends the names of Pebble's tables.
const tableSuffix = ".sst"

// isWAL reports whether name is one of Pebble's write-ahead logs.
func isWAL(name string) bool { return strings.HasSuffix(name, ".log") }

// isJournal reports whether name is a file whose write errors Pebble cannot survive: a write-ahead
// log, a manifest, or a marker that names the current manifest. After a failed manifest write,
// Pebble would continue with a partly updated list of its tables.
func isJournal(name string) bool {
	base := filepath.Base(name)
	return isWAL(base) || strings.HasPrefix(base, "MANIFEST-") || strings.HasPrefix(base, "marker.")
}

func (d *guardedFS) Unwrap() vfs.FS { return d.FS }

func (d *guardedFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if hidden := isJournal(name) || d.opening.Load() && strings.HasSuffix(name, tableSuffix); !hidden {
		if err := d.cause(); err != nil {
			return nil, err
		}
		f, err := d.FS.Create(name, c)
		if err != nil {
			return nil, err
		}
		return &regularFile{File: f, d: d}, nil
	}
	if d.hasFailed() {
		return discardFile{}, nil
	}
	f, err := d.FS.Create(name, c)
	return d.journal(name, f, err)
}

func (d *guardedFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if !isJournal(to) {
		if err := d.cause(); err != nil {
			return nil, err
		}
		return d.FS.ReuseForWrite(from, to, c)
	}
	if d.hasFailed() {
		return discardFile{}, nil
	}
	f, err := d.FS.ReuseForWrite(from, to, c)
	return d.journal(to, f, err)
}

func (d *guardedFS) journal(name string, f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		d.fail(err)
		return discardFile{}, nil
	}
	return &journalFile{File: f, d: d, name: name}, nil
}

func (d *guardedFS) OpenDir(name string) (vfs.File, error) {
	f, err := d.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return &dirFile{File: f, d: d}, nil
}

func (d *guardedFS) Rename(from, to string) error {
	if err := d.cause(); err != nil {
		return err
	}
	return d.FS.Rename(from, to)
}

func (d *guardedFS) Link(from, to string) error {
	if err := d.cause(); err != nil {
		return err
	}
	return d.FS.Link(from, to)
}

func (d *guardedFS) Remove(name string) error {
	if d.hasFailed() {
		return nil
	}
	return d.FS.Remove(name)
}

func (d *guardedFS) RemoveAll(name string) error {
	if d.hasFailed() {
		return nil
	}
	return d.FS.RemoveAll(name)
}

// A journalFile is a write-ahead log, manifest or marker (see isJournal) that is open for writing.
// It reports write errors to the guardedFS and hides them from Pebble.
type journalFile struct {
	vfs.File
	name string
	d    *guardedFS
}

// guard runs write unless the disk has already failed, and fails the disk if write returns an
// error.
func (f *journalFile) guard(write func() error) {
	if f.d.hasFailed() {
		return
	}
	if err := write(); err != nil {
		f.d.fail(err)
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
	if f.d.hasFailed() || lacksSpace(f.d.FS, f.name, preallocateFrom) {
		return nil
	}
	// Pebble tolerates a failed preallocation. If space is short, the write itself fails.
	return f.File.Preallocate(off, n)
}

func (f *journalFile) Close() error {
	if err := f.File.Close(); err != nil {
		f.d.fail(err)
	}
	return nil
}

// A regularFile is a file that is open for writing and is not a write-ahead log, manifest or marker
// (see isJournal). Its writes return an error once the disk has failed.
type regularFile struct {
	vfs.File
	d *guardedFS
}

func (f *regularFile) Write(p []byte) (int, error) {
	if err := f.d.cause(); err != nil {
		return 0, err
	}
	return f.File.Write(p)
}

func (f *regularFile) Sync() error {
	if err := f.d.cause(); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *regularFile) SyncData() error {
	if err := f.d.cause(); err != nil {
		return err
	}
	return f.File.SyncData()
}

func (f *regularFile) SyncTo(n int64) (bool, error) {
	if err := f.d.cause(); err != nil {
		return false, err
	}
	return f.File.SyncTo(n)
}

// A dirFile is a directory that is open for syncing. Pebble syncs the directory when it creates a
// write-ahead log, and cannot survive an error there. Like a journalFile, a dirFile therefore
// reports errors to the guardedFS and hides them from Pebble.
type dirFile struct {
	vfs.File
	d *guardedFS
}

func (f *dirFile) Sync() error {
	if f.d.hasFailed() {
		return nil
	}
	if err := f.File.Sync(); err != nil {
		f.d.fail(err)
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

func (d *guardedFS) listener() *pebble.EventListener {
	return &pebble.EventListener{
		BackgroundError: func(err error) {
			if errors.Is(err, pebble.ErrCancelledCompaction) || errors.Is(err, pebble.ErrClosed) {
				return
			}
			d.fail(err)
			time.Sleep(retryPause)
		},
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			d.fail(wrapCorruption(info.Details))
		},
		WriteStallBegin: func(info pebble.WriteStallBeginInfo) {
			d.log.Warn("event log writes are stalled because the disk is too slow", "reason", info.Reason)
		},
		WriteStallEnd: func() { d.log.Warn("event log writes resumed after a stall") },
		DiskSlow:      d.reportStuckWrite,
	}
}

func (d *guardedFS) reportStuckWrite(info vfs.DiskSlowInfo) {
	d.slow.warn(info.OpType.String()+" "+filepath.Base(info.Path), info.Duration, time.Now())
}

// Infof discards Pebble's informational messages.
func (d *guardedFS) Infof(string, ...any) {}

// Errorf forwards Pebble's error messages to the logger.
func (d *guardedFS) Errorf(format string, args ...any) {
	d.log.Error("event log index (Pebble) reported an error", "message", fmt.Sprintf(format, args...))
}

// Fatalf fails the log. Pebble's default logger would exit the process.
func (d *guardedFS) Fatalf(format string, args ...any) {
	for _, a := range args {
		if err, ok := a.(error); ok {
			d.fail(err)
		}
	}
	d.fail(fmt.Errorf(format, args...))
}
