package pebblelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shardy-network/orchestrator/events"
)

// ErrArchive is returned by Open and Fsck when one of the log's archives is missing.
var ErrArchive = errors.New("an archive of the event log is missing")

const archiveDir = "archive"

// An archive is a directory of old segments, named after its first and last position. Only
// erasures change it. An operator can move it to another disk and leave a symbolic link.
type archive struct {
	first, last uint64
	dir         string
}

func (a archive) name() string { return fmt.Sprintf("%d-%d", a.first, a.last) }

func (m *maintainer) newArchive(first, last uint64) archive {
	a := archive{first: first, last: last}
	a.dir = filepath.Join(m.archiveDir(), a.name())
	return a
}

// listArchives returns the archives in a directory, oldest first.
func listArchives(disk vfs.FS, dir string) (all []archive, err error) {
	names, err := disk.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("event log: listing archives: %w", err)
	}
	for _, name := range names {
		a := archive{dir: filepath.Join(dir, name)}
		if _, err := fmt.Sscanf(name, "%d-%d", &a.first, &a.last); err == nil && a.name() == name {
			all = append(all, a)
		}
	}
	slices.SortFunc(all, func(a, b archive) int { return cmp.Compare(a.first, b.first) })
	return all, nil
}

// Archive moves the segments that were written before the given time, with their events and staged
// blobs, into a new archive. It returns the last position that is archived. Archived events remain
// readable, and appends and reads continue during the call.
func (l *Log) Archive(ctx context.Context, before time.Time) (last events.Position, err error) {
	return l.files.archive(ctx, before, 1)
}

// archive implements Archive. It creates no archive if fewer than minEvents events are old enough.
func (m *maintainer) archive(ctx context.Context, before time.Time, minEvents uint64) (events.Position, error) {
	if err := m.life.beginCall(ctx); err != nil {
		return 0, err
	}
	defer m.life.endCall()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.life.disk.HasFailed() {
		return 0, m.life.unavailable()
	}
	err := m.archiveLegacyRecords(ctx, before, minEvents)
	last := m.legacy.archived()
	// The archives cover a prefix of the log, and the legacy records precede all segments. Segments
	// are therefore archived only after the last legacy record.
	if err == nil && last == m.legacy.last && m.seq.durableTip().end.segment > 0 {
		last, err = m.archiveSegments(ctx, before, minEvents)
	}
	if err != nil {
		return 0, fmt.Errorf("archive: %w", err)
	}
	return events.Position(last), nil
}

// archiveSegments moves the oldest complete segments whose last group precedes before into a new
// archive, and returns the last archived position. m.mu must be held.
//
// The archive is filled under a temporary name, and the rename commits it. After a crash before the
// rename, Open ignores the directory. After a crash that follows it, the segments may exist twice;
// Open then uses the archived copies, and the next call removes the others.
func (m *maintainer) archiveSegments(ctx context.Context, before time.Time, minEvents uint64) (last uint64, err error) {
	s := m.segments
	first := uint32(1)
	now := m.seq.durableTip()
	for first < now.end.segment && s.dirOf(first) != s.dir {
		first++
	}
	from, err := s.tipAfter(first - 1)
	if err != nil {
		return 0, err
	}
	// An idle log may never fill its last segment. If all its events are old enough, a new segment
	// is started, so that this one can be archived too.
	if now.micros < before.UnixMicro() && now.last-from.last >= minEvents {
		if err := m.seq.rollSegment(ctx); err != nil {
			return 0, err
		}
	}
	var ends []address
	last = from.last
	for n := first; n < m.seq.durableTip().end.segment; n++ {
		if s.dirOf(n) == "" { // It was retired.
			continue
		}
		to, err := s.tipAfter(n)
		if err != nil {
			return 0, err
		}
		if to.micros >= before.UnixMicro() {
			break
		}
		ends, last = append(ends, to.end), to.last
	}
	if last-from.last < minEvents {
		return from.last, s.removeArchived()
	}
	a := m.newArchive(from.last+1, last)
	if err := m.fillArchive(ctx, a.dir+tempSuffix, ends); err != nil {
		return 0, errors.Join(err, s.fs.RemoveAll(a.dir+tempSuffix))
	}
	if err := s.fs.Rename(a.dir+tempSuffix, a.dir); err != nil {
		return 0, err
	}
	// The next Open uses the archive even if the sync fails, so EraseStaged must know of it.
	for _, end := range ends {
		s.setDir(end.segment, a.dir)
	}
	return last, s.removeArchived()
}

// fillArchive links or copies segments into dir and verifies every frame of the copies.
//
// The originals are removed afterwards, so this is the last chance to notice a bad copy. ends has
// the address after the last group of each segment.
func (m *maintainer) fillArchive(ctx context.Context, dir string, ends []address) error {
	disk := m.opts.fs
	if err := makeDir(disk, m.archiveDir()); err != nil {
		return err
	}
	if err := errors.Join(m.removeIncompleteArchives(), disk.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	for _, end := range ends {
		n := end.segment
		if err := vfs.LinkOrCopy(disk, m.segments.path(n), filepath.Join(dir, segmentName(n))); err != nil {
			return err
		}
		seg, err := openSegment(disk, dir, n)
		if err != nil {
			return err
		}
		err = seg.scan(firstGroup(n), end.offset, func(f frame) error {
			return cmp.Or(f.checkIntact(), m.life.stopError(ctx))
		})
		if err := errors.Join(err, seg.file.Close()); err != nil {
			return err
		}
	}
	return syncDir(disk, dir)
}

// removeIncompleteArchives removes the directories that an interrupted fillArchive has left behind.
func (m *maintainer) removeIncompleteArchives() error {
	names, err := m.opts.fs.List(m.archiveDir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		if filepath.Ext(name) == tempSuffix {
			err = errors.Join(err, m.opts.fs.RemoveAll(filepath.Join(m.archiveDir(), name)))
		}
	}
	return err
}

// removeArchived removes the segments that exist in an archive from the log's own directory,
// including those that an interrupted call left behind.
func (s *segments) removeArchived() error {
	numbers, err := s.list(s.dir)
	numbers = slices.DeleteFunc(numbers, func(n uint32) bool { return s.dirOf(n) == s.dir || s.dirOf(n) == "" })
	if err != nil || len(numbers) == 0 {
		return err
	}
	// If a crash undid the archive's rename but not these removals, the segments would be missing.
	// The archive's name is therefore made durable first.
	archives := filepath.Dir(s.dirOf(numbers[0]))
	if err := syncDir(s.fs, archives); err != nil {
		return err
	}
	for _, n := range numbers {
		err = errors.Join(err, s.fs.Remove(filepath.Join(s.dir, segmentName(n))))
	}
	return err
}

// archiveLoop periodically creates an archive if there are enough old events. It runs until the log
// is closed.
func (m *maintainer) archiveLoop() {
	defer m.life.endCall()
	tick := time.NewTicker(m.opts.archiveEvery)
	defer tick.Stop()
	var logged events.Position
	for {
		select {
		case <-m.life.done:
			return
		case <-tick.C:
		}
		until, err := m.archive(context.Background(), time.Now().Add(-m.opts.ArchiveAfter), m.opts.archiveMinEvents)
		switch {
		case err != nil && !errors.Is(err, events.ErrClosed):
			m.opts.Logger.Warn("archiving old events failed", "error", err)
		case until > logged:
			logged = until
			m.opts.Logger.Info("archived old events", "until", until, "folder", m.archiveDir())
		}
	}
}
