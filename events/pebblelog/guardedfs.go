package pebblelog

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// disk is the engine's file system and logger. It turns the first failed write into the log's failed state, in place
// of the engine's own answers, which are to end the process or to panic with a lock held.
//
// From then on the disk is as a crash at that moment would have left it: the engine's journals swallow what comes
// (nobody is told that it is durable, see Log.finish), nothing is removed, and every other write fails. In particular
// no table is entered in the manifest whose name may not be durable. Reads are untouched.
type guardedFS struct {
	vfs.FS
	log    *slog.Logger
	slow   slowDiskLog
	failed chan struct{} // closed when err is set
	once   sync.Once
	err    error // set before failed is closed
}

func newGuardedFS(fs vfs.FS, log *slog.Logger) *guardedFS {
	return &guardedFS{FS: fs, log: log, slow: slowDiskLog{log: log}, failed: make(chan struct{})}
}

// fail stops the log. The first cause counts.
func (d *guardedFS) fail(err error) {
	d.once.Do(func() {
		d.err = err
		d.log.Error("event log stopped taking appends", "error", err)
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

// isWAL tells the engine's write-ahead logs by their names.
func isWAL(name string) bool { return strings.HasSuffix(name, ".log") }

// isJournal tells the files whose failed writes the engine cannot go on after: write-ahead logs, the manifest, and the
// markers that name the manifest in use. After a failed manifest it would keep a half-changed list of its tables.
func isJournal(name string) bool {
	base := filepath.Base(name)
	return isWAL(base) || strings.HasPrefix(base, "MANIFEST-") || strings.HasPrefix(base, "marker.")
}

func (d *guardedFS) Unwrap() vfs.FS { return d.FS }

func (d *guardedFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if !isJournal(name) {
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
	return d.journal(f, err)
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
	return d.journal(f, err)
}

func (d *guardedFS) journal(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		d.fail(err)
		return discardFile{}, nil
	}
	return &journalFile{File: f, d: d}, nil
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

// journalFile is a journal being written.
type journalFile struct {
	vfs.File
	d *guardedFS
}

// hold runs a write unless the disk is frozen, and freezes it when the write fails.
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
	if f.d.hasFailed() {
		return nil
	}
	return f.File.Preallocate(off, n) // the engine takes a refusal lightly, and so may we: the write will tell
}

func (f *journalFile) Close() error {
	if err := f.File.Close(); err != nil {
		f.d.fail(err)
	}
	return nil
}

// otherFile is any other file being written.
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

// dirFile is a folder being synced. A new write-ahead log needs that, so that a failure must not reach the engine.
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

// sink stands in for a journal that could not be made.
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

// retryPause slows the engine down when it repeats failed background work without a pause of its own.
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
			d.log.Warn("event log stalls: the disk does not keep up", "reason", info.Reason)
		},
		WriteStallEnd: func() { d.log.Warn("event log goes on after a stall") },
		DiskSlow:      d.reportStuckWrite,
	}
}

func (d *guardedFS) reportStuckWrite(info vfs.DiskSlowInfo) {
	d.slow.warn(info.OpType.String()+" "+filepath.Base(info.Path), info.Duration, time.Now())
}

// Infof leaves out the engine's chatter.
func (d *guardedFS) Infof(string, ...any) {}

// Errorf passes the engine's complaints on.
func (d *guardedFS) Errorf(format string, args ...any) {
	d.log.Error("event log engine", "message", fmt.Sprintf(format, args...))
}

// Fatalf stops the log where the engine would end the process.
func (d *guardedFS) Fatalf(format string, args ...any) {
	for _, a := range args {
		if err, ok := a.(error); ok {
			d.fail(err)
		}
	}
	d.fail(fmt.Errorf(format, args...))
}
