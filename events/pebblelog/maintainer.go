package pebblelog

import (
	"errors"
	"io/fs"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// A maintainer moves, copies and replaces the log's files while appends and reads continue. It
// implements archiving (archive.go), backups (backup.go), drops (drop.go, retire.go), and the removal
// of blobs from the files (sweep.go, erase.go, purge.go, legacyblobs.go).
//
// It never modifies a segment in place, because readers and backups may share the file, and it
// never moves or replaces the last segment, which the committer writes. To change that one, it
// first has the sequencer start a new segment.
type maintainer struct {
	dir      string
	opts     Options
	life     *lifecycle
	index    *diskIndex
	legacy   *legacyRecords
	segments *segments
	records  *recordReader
	seq      *sequencer

	// inherited is the last segment that existed before Open. The previous process may have crashed
	// in a write to it, so unacknowledged content may follow its last group.
	inherited uint32
	// inheritedWALs are Pebble's write-ahead logs that existed before Open. If format 1 or 2 wrote
	// them, they may hold the content of blobs.
	inheritedWALs []string

	// mu is locked while files are moved or replaced, and read-locked while they are copied. Its
	// holder may wait for a commit, so it must be acquired before the sequencer's lock.
	mu        sync.RWMutex
	summaries summaryCache // guarded by mu

	// These fields belong to retire.go, and are guarded by mu.
	uses             map[uint32]*segmentUse // by the number of a complete segment
	lastDrop         time.Time
	uncompactedCuts  uint64
	freeSpaceFailure string // the last error that was logged
}

func (m *maintainer) archiveDir() string { return filepath.Join(m.dir, archiveDir) }

// syncIfPresent syncs a directory, unless it is missing or on a read-only file system.
func (m *maintainer) syncIfPresent(dir string) error {
	err := syncDir(m.opts.fs, dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EINVAL) {
		return nil
	}
	return err
}
