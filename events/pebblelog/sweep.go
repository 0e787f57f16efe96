package pebblelog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// StagedBefore yields the SHA-256 sums of the blobs that were last staged before the given time.
func (l *Log) StagedBefore(ctx context.Context, at time.Time) iter.Seq2[[32]byte, error] {
	return readSeq(ctx, l, func(emit func([32]byte) error) error {
		return l.eachBlob(func(b *blob) error {
			if b.micros >= at.UnixMicro() {
				return l.stopError(ctx)
			}
			return emit(b.sum)
		})
	})
}

// eachBlob calls the function each once for every existing blob.
func (l *Log) eachBlob(each func(*blob) error) error {
	recent := map[[32]byte]blob{}
	l.seq.mu.Lock()
	for _, g := range []*generation{l.seq.previous, l.seq.active} {
		for sum, b := range g.blobs.byKey {
			recent[sum] = *b
		}
	}
	l.seq.mu.Unlock()
	for _, b := range recent {
		if b.removed() {
			continue
		}
		if err := each(&b); err != nil {
			return err
		}
	}
	return eachKey(l.db, blobPrefix, blobsEnd, func(k, v []byte) error {
		b, err := parseBlobEntry(k, v)
		if _, shown := recent[b.sum]; err != nil || shown {
			return err
		}
		return each(&b)
	})
}

// eachKey calls the function each for every key in [lower, upper). It replaces its iterator
// periodically, so that a slow caller does not keep obsolete tables on disk.
func eachKey(db *pebble.DB, lower, upper string, each func(k, v []byte) error) error {
	const atOnce = 4096
	for from := []byte(lower); from != nil; {
		bounds := &pebble.IterOptions{UpperBound: []byte(upper)}
		if len(from) > 0 {
			bounds.LowerBound = from
		}
		it, err := db.NewIter(bounds)
		if err != nil {
			return wrapCorruption(err)
		}
		more := it.First()
		for n := 0; more && err == nil && n < atOnce; n++ {
			err, more = each(it.Key(), it.Value()), it.Next()
		}
		if from = nil; more {
			from = bytes.Clone(it.Key())
		}
		if err := errors.Join(err, wrapCorruption(it.Close())); err != nil {
			return err
		}
	}
	return nil
}

// Unstage removes a blob unless it was staged again at or after the given time, and reports whether
// it removed the blob. The content stays in its segment until Reclaim runs.
func (l *Log) Unstage(ctx context.Context, sum [32]byte, before time.Time) (removed bool, err error) {
	seq := &l.seq
	err = l.runWrite(ctx, nil, func() error {
		b := seq.blob(sum)
		if b == nil {
			indexed, err := l.indexedBlob(sum)
			if err != nil {
				return err
			}
			b = &indexed
		}
		if removed = !b.removed() && b.micros < before.UnixMicro(); removed {
			seq.removeBlob(sum)
		}
		return nil
	})
	return removed && err == nil, err
}

// Reclaim erases removed blobs and duplicate copies of blobs from the segments that are not
// archived. It replaces each affected segment with a sparse file that has holes where the blobs
// were. Addresses therefore stay the same, and a backup that shares the old file is not modified.
func (l *Log) Reclaim(ctx context.Context) error {
	if err := l.beginCall(ctx); err != nil {
		return err
	}
	defer l.calls.Done()
	l.filesMu.Lock()
	defer l.filesMu.Unlock()
	if err := l.rollSegment(ctx); err != nil {
		return err
	}
	for n, last := uint32(1), l.tip().end.segment; n < last; n++ {
		if l.segments.dirOf(n) != l.segments.dir {
			continue
		}
		if _, err := l.reclaim(ctx, n, func([32]byte) bool { return true }); err != nil {
			return fmt.Errorf("reclaim: %w", err)
		}
	}
	return nil
}

// reclaim erases from a complete segment any torn write or damaged blob, and the unused copies of the blobs for
// which selected returns true. It returns the summary of what remains. filesMu must be held.
func (l *Log) reclaim(ctx context.Context, n uint32, selected func(sum [32]byte) bool) (left summary, err error) {
	after, err := l.segments.tipAfter(n)
	if err != nil {
		return left, err
	}
	changed, err := l.segments.isTorn(after.end)
	if err != nil {
		return left, err
	}
	var holes []extent
	err = l.segments.scan(firstGroup(n), after.end, func(f frame) error {
		changed = changed || f.kind == frameDamagedBlob
		unused := f.kind == frameErased || f.kind == frameDamagedBlob
		if f.kind == frameBlob && selected(f.blobSum()) {
			b, err := l.findBlob(f.blobSum())
			if err != nil {
				return err
			}
			unused = b.extent != f.extent
			changed = changed || unused
		}
		if unused {
			holes = addHole(holes, f.extent)
		} else if f.kind == frameBlob {
			left.add(f.blobSum())
		}
		return l.stopError(ctx)
	})
	if err != nil || !changed {
		return left, err
	}
	// The writes that made these blobs unused must be durable before the blobs are erased.
	if err := l.runWrite(ctx, nil, func() error { return nil }); err != nil {
		return left, err
	}
	name := l.segments.target(n)
	if err := checkSpaceForCopy(l.opts.fs, name, after.end, holes); err != nil {
		return left, err
	}
	if err := l.segments.copy(name+tempSuffix, after.end, holes); err != nil {
		return left, errors.Join(err, l.segments.removeCopy(n))
	}
	defer l.segments.setDir(n, l.segments.dirOf(n))
	return left, renameIntoPlace(l.opts.fs, name)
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
	if n := len(holes) - 1; n >= 0 && holes[n].offset+holes[n].size == next.offset && holes[n].size+next.size < maxFrame {
		holes[n].size += next.size
		return holes
	}
	return append(holes, next)
}

// copy writes a segment, up to the address end, to a new file with the given name and syncs it.
// Each extent in holes is replaced by a frameErased, whose body is left unwritten.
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
	at := address{segment: end.segment}
	copyUpTo := func(to address) error {
		_, err := io.CopyN(io.NewOffsetWriter(file, int64(at.offset)), seg.readerAt(at), int64(to.offset-at.offset))
		return err
	}
	for _, hole := range holes {
		if err := copyUpTo(hole.address); err != nil {
			return err
		}
		erased := appendFrame(nil, frameErased, func(b []byte) []byte { return append(b, make([]byte, hole.size-frameHeader)...) })
		sealFrames(erased, seg.salt, hole.offset)
		if _, err := file.WriteAt(erased[:frameHeader], int64(hole.offset)); err != nil {
			return err
		}
		at = hole.plus(len(erased))
	}
	if err := copyUpTo(end); err != nil {
		return err
	}
	return file.Sync()
}
