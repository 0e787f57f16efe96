package pebblelog

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shardy-network/orchestrator/events/internal/guardedfs"
)

// A guardedFS is the file system and logger that Pebble uses. Its failed state is that of the log. The writes that it
// discards are never acknowledged; see committer.commitGroup.
type guardedFS struct {
	*guardedfs.FS
	log  *slog.Logger
	slow slowDiskLog
}

func newGuardedFS(fs vfs.FS, log *slog.Logger) *guardedFS {
	report := func(err error) { log.Error("event log failed and accepts no more appends", "error", err) }
	guarded := guardedfs.New(fs, report)
	guarded.LacksSpace = func(name string) bool { return lacksSpace(fs, name, preallocateFrom) }
	return &guardedFS{FS: guarded, log: log, slow: slowDiskLog{log: log}}
}

func (d *guardedFS) listener() *pebble.EventListener {
	return &pebble.EventListener{
		BackgroundError: d.BackgroundError,
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			d.Fail(wrapCorruption(info.Details))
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
			d.Fail(err)
		}
	}
	d.Fail(fmt.Errorf(format, args...))
}
