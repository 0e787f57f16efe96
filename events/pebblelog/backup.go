package pebblelog

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Backup copies the log into dir, which must not exist yet, while appends and reads continue. The
// copy holds every event that was acknowledged before the call and can be passed to Open. On the
// same file system it shares the log's immutable files through hard links. Concurrent calls are
// allowed.
func (l *Log) Backup(ctx context.Context, dir string) error {
	return l.files.backup(ctx, dir)
}

// backup implements Log.Backup.
func (m *maintainer) backup(ctx context.Context, dir string) error {
	if err := m.life.beginCall(ctx); err != nil {
		return err
	}
	defer m.life.endCall()
	if m.life.disk.HasFailed() {
		return m.life.unavailable()
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	// Copy the index first. It may lag behind the segments, but it must never refer to data that
	// the copied segments lack.
	err := wrapCorruption(m.index.db.Checkpoint(dir, pebble.WithFlushedWAL()))
	if err == nil {
		err = m.copyArchives(filepath.Join(dir, archiveDir))
	}
	if err == nil {
		err = m.copySegments(filepath.Join(dir, segmentDir))
	}
	if err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	return nil
}

// copyArchives links or copies all archives into the directory to. m.mu must be held, at least for
// reading, so that no file is moved or replaced meanwhile.
func (m *maintainer) copyArchives(to string) error {
	fs := m.opts.fs
	archives, err := listArchives(fs, m.archiveDir())
	if err != nil || len(archives) == 0 {
		return err
	}
	if err := makeDir(fs, to); err != nil {
		return err
	}
	for _, a := range archives {
		names, err := fs.List(a.dir)
		if err != nil {
			return err
		}
		// A hard link to the lock file would lock both the original and the copy.
		names = slices.DeleteFunc(names, func(name string) bool { return name == lockFile })
		if err := linkAll(fs, a.dir, filepath.Join(to, a.name()), names); err != nil {
			return err
		}
	}
	return nil
}

const lockFile = "LOCK"

// copySegments copies the last segment, which may still grow, and links the other unarchived
// segments.
//
// The committer writes only beyond the durable tip, so the bytes before it can be copied without
// the sequencer's lock. m.mu must be held, at least for reading.
func (m *maintainer) copySegments(to string) error {
	s, end := m.segments, m.seq.durableTip().end
	if end.segment == 0 {
		return nil
	}
	var names []string
	for _, n := range s.numbers(end.segment) {
		if s.dirOf(n) == s.dir {
			names = append(names, segmentName(n))
		}
	}
	if err := linkAll(s.fs, s.dir, to, names); err != nil {
		return err
	}
	name := filepath.Join(to, segmentName(end.segment))
	if err := s.copy(name+tempSuffix, end, nil); err != nil {
		return err
	}
	return renameIntoPlace(s.fs, name)
}

// linkAll copies the named immutable files from one directory to another, which it creates. It uses
// hard links where possible.
func linkAll(fs vfs.FS, from, to string, names []string) error {
	if err := makeDir(fs, to); err != nil {
		return err
	}
	for _, name := range names {
		if err := vfs.LinkOrCopy(fs, filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	return syncDir(fs, to)
}
