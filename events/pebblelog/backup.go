package pebblelog

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Backup makes a copy of the log in a folder that must not exist yet, while the log goes on. The copy holds every
// event acknowledged before the call and is opened like the log itself; on the same file system it shares the log's
// unchanging files by hard links. Several calls may run at once.
func (l *Log) Backup(ctx context.Context, dir string) error {
	if err := l.beginCall(ctx); err != nil {
		return err
	}
	defer l.calls.Done()
	if l.disk.hasFailed() {
		return l.unavailable()
	}
	l.filesMu.RLock()
	defer l.filesMu.RUnlock()
	// The index first: it may lack the end of the segments, but must not know of more.
	err := wrapCorruption(l.db.Checkpoint(dir, pebble.WithFlushedWAL()))
	if err == nil {
		err = l.copyArchives(filepath.Join(dir, archiveDir))
	}
	if err == nil {
		err = l.copySegments(filepath.Join(dir, segmentDir))
	}
	if err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	return nil
}

func (l *Log) copyArchives(to string) error {
	fs := l.opts.fs
	archives, err := listArchives(fs, l.archiveDir())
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
		names = slices.DeleteFunc(names, func(name string) bool { return name == lockFile }) // a linked one would lock both
		if err := linkAll(fs, a.dir, filepath.Join(to, a.name()), names); err != nil {
			return err
		}
	}
	return nil
}

const lockFile = "LOCK"

// copySegments copies the last segment, which may still grow, and links the others.
func (l *Log) copySegments(to string) error {
	s, end := l.segments, l.tip().end
	if end.segment == 0 {
		return nil
	}
	var names []string
	for n := uint32(1); n < end.segment; n++ {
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

// linkAll makes a folder with files of another one that never change, by hard links where that is possible.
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
