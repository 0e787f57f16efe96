package pebblelog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// StagedBefore yields the SHA-256 sums of the blobs that were last staged before the given time.
func (l *Log) StagedBefore(ctx context.Context, at time.Time) iter.Seq2[[32]byte, error] {
	return readSeq(ctx, l, func(emit func([32]byte) error) error {
		return l.seq.eachBlob(func(b *blob) error {
			if b.micros >= at.UnixMicro() {
				return l.life.stopError(ctx)
			}
			return emit(b.sum)
		})
	})
}

// Unstage removes a blob unless it was staged again at or after the given time, and reports whether
// it removed the blob. The content stays in its segment until Reclaim runs.
func (l *Log) Unstage(ctx context.Context, sum [32]byte, before time.Time) (removed bool, err error) {
	err = l.seq.runWrite(ctx, nil, func() (err error) {
		removed, err = l.seq.removeBlobIfOlder(sum, before)
		return err
	})
	return removed && err == nil, err
}

// Reclaim erases removed blobs and duplicate copies of blobs from the segments that are not
// archived. It replaces each affected segment with a sparse file that has holes where the blobs
// were. Addresses therefore stay the same, and a backup that shares the old file is not modified.
func (l *Log) Reclaim(ctx context.Context) error {
	return l.files.reclaimAll(ctx)
}

// reclaimAll implements Log.Reclaim.
func (m *maintainer) reclaimAll(ctx context.Context) error {
	if err := m.life.beginCall(ctx); err != nil {
		return err
	}
	defer m.life.endCall()
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.seq.rollSegment(ctx); err != nil {
		return err
	}
	for _, n := range m.segments.numbers(m.seq.durableTip().end.segment) {
		if m.segments.dirOf(n) != m.segments.dir {
			continue
		}
		if _, err := m.reclaim(ctx, n, func([32]byte) bool { return true }); err != nil {
			return fmt.Errorf("reclaim: %w", err)
		}
	}
	return nil
}

// reclaim erases from a complete segment any torn write or damaged blob, and the unused copies of the blobs for
// which selected returns true. It returns the summary of what remains. m.mu must be held.
func (m *maintainer) reclaim(
	ctx context.Context, n uint32, selected func(sum [32]byte) bool,
) (left summary, err error) {
	after, err := m.segments.tipAfter(n)
	if err != nil {
		return left, err
	}
	changed, err := m.segments.isTorn(after.end)
	if err != nil {
		return left, err
	}
	var holes []extent
	err = m.segments.scan(firstGroup(n), after.end, func(f frame) error {
		changed = changed || f.kind == frameDamagedBlob
		unused := f.kind == frameErased || f.kind == frameDamagedBlob
		if f.kind == frameBlob && selected(f.blobSum()) {
			b, err := m.seq.findBlob(f.blobSum())
			if err != nil {
				return err
			}
			// The index refers to at most one copy of a blob. Any other copy is a duplicate, or
			// belongs to a removed blob.
			unused = b.extent != f.extent
			changed = changed || unused
		}
		if unused {
			holes = addHole(holes, f.extent)
		} else if f.kind == frameBlob {
			left.add(f.blobSum())
		}
		return m.life.stopError(ctx)
	})
	if err != nil || !changed {
		return left, err
	}
	// The removals and newer copies that made these blobs unused may still be pending. If a crash
	// undid them, the index would refer to erased frames, so they are synced first.
	if err := m.seq.runWrite(ctx, nil, func() error { return nil }); err != nil {
		return left, err
	}
	name := m.segments.target(n)
	if err := checkSpaceForCopy(m.opts.fs, name, after.end, holes); err != nil {
		return left, err
	}
	if err := m.segments.copy(name+tempSuffix, after.end, holes); err != nil {
		return left, errors.Join(err, m.segments.removeCopy(n))
	}
	// The cached file is the old one, and keeps the erased content on the disk while it is open.
	// setDir evicts it, even if only the sync after the rename fails.
	defer m.segments.setDir(n, m.segments.dirOf(n))
	return left, renameIntoPlace(m.opts.fs, name)
}

// target returns the path of a segment without symbolic links. Replacing a link would leave the
// file that it refers to.
func (s *segments) target(n uint32) string {
	if s.fs == vfs.Default {
		if name, err := filepath.EvalSymlinks(s.path(n)); err == nil {
			return name
		}
	}
	return s.path(n)
}

// removeCopy removes the incomplete replacement of a segment, if there is one.
func (s *segments) removeCopy(n uint32) error {
	name := s.target(n) + tempSuffix
	if _, err := s.fs.Stat(name); errors.Is(err, fs.ErrNotExist) { // Remove would fail on a read-only disk.
		return nil
	}
	return s.fs.Remove(name)
}

// addHole appends next to holes. It merges adjacent holes, because a file system frees only whole
// pages.
func addHole(holes []extent, next extent) []extent {
	if len(holes) > 0 {
		last := &holes[len(holes)-1]
		adjacent := last.offset+last.size == next.offset
		fitsOneFrame := last.size+next.size < maxFrame
		if adjacent && fitsOneFrame {
			last.size += next.size
			return holes
		}
	}
	return append(holes, next)
}

// copy writes a segment, up to the address end, to a new file with the given name and syncs it.
// Each extent in holes is replaced by a frameErased, whose body is left unwritten unless it is small.
//
// Unwritten bytes read as zeros, which is what the frame's checksum covers. A segment's last group
// ends with a commit frame and never with a hole, so the copy gets its full length.
func (s *segments) copy(name string, end address, holes []extent) (err error) {
	seg, err := s.acquire(end.segment)
	if err != nil {
		return err
	}
	defer s.release(seg)
	file, err := s.fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	c := newHoleCopier(seg, file)
	for _, hole := range holes {
		if err := c.copyUpTo(hole.offset); err != nil {
			return err
		}
		if err := c.erase(hole.size); err != nil {
			return err
		}
	}
	if err := c.copyUpTo(end.offset); err != nil {
		return err
	}
	if err := c.flush(); err != nil {
		return err
	}
	return file.Sync()
}
