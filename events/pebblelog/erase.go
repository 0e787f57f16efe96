package pebblelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
)

// removalsPerWrite limits the time for which EraseStaged holds the sequencer's lock.
const removalsPerWrite = 2048

// EraseStaged implements events.Eraser. Appends and reads continue during the call. It replaces only
// the segments that hold one of the blobs, archived or not, in the same way as Reclaim. If one of
// them cannot be replaced, it continues with the others, and the error names the first.
//
// Every step leaves a valid log, and a later call completes the work of an interrupted one:
//
//  1. The blobs are removed from the index, durably, so that nothing refers to their frames.
//  2. The first call ever removes all content from Pebble's files (legacyblobs.go).
//  3. If the last segment holds one of the blobs, a new segment is started.
//  4. Each segment whose summary (summary.go) lists one of the blobs is copied without them, and the
//     copy is synced and renamed into its place.
func (l *Log) EraseStaged(ctx context.Context, sums [][32]byte) error {
	return l.files.erase(ctx, sums)
}

// erase implements Log.EraseStaged.
func (m *maintainer) erase(ctx context.Context, sums [][32]byte) error {
	if err := m.life.beginCall(ctx); err != nil {
		return err
	}
	defer m.life.endCall()
	if err := m.seq.unstageAll(ctx, sums); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.eraseFromFiles(ctx, newSelection(nil, sums))
}

// A selection names the blobs whose copies an erasure removes from the segments. It may include other blobs, because
// reclaim never erases the copy to which the index refers.
type selection struct {
	prefixes []uint64 // the first 8 bytes of each hash, in ascending order
	allUpTo  uint32   // the last segment in which every blob is selected, or 0
}

func prefixOf(sum [32]byte) uint64 { return le.Uint64(sum[:]) }

// newSelection selects some prefixes, whose slice it reuses, and some blobs.
func newSelection(prefixes []uint64, sums [][32]byte) selection {
	for _, sum := range sums {
		prefixes = append(prefixes, prefixOf(sum))
	}
	slices.Sort(prefixes)
	return selection{prefixes: prefixes}
}

func (s selection) has(segment uint32, prefix uint64) bool {
	_, found := slices.BinarySearch(s.prefixes, prefix)
	return found || segment <= s.allUpTo
}

// unstageAll removes blobs from the index, and waits until this and all earlier writes are durable.
func (seq *sequencer) unstageAll(ctx context.Context, sums [][32]byte) error {
	for some := range slices.Chunk(sums, removalsPerWrite) {
		if err := seq.unstageInOneWrite(ctx, some); err != nil {
			return err
		}
	}
	return nil
}

func (seq *sequencer) unstageInOneWrite(ctx context.Context, sums [][32]byte) error {
	var present [][32]byte
	for _, sum := range sums {
		b, err := seq.findBlob(sum)
		if err != nil {
			return err
		}
		if !b.removed() {
			present = append(present, sum)
		}
	}
	return seq.runWrite(ctx, nil, func() error {
		for _, sum := range present {
			seq.removeBlob(sum)
		}
		return nil
	})
}

// eraseFromFiles performs steps 2 to 4 of Log.EraseStaged. The removal of the blobs from the index must be durable, and
// m.mu must be held.
func (m *maintainer) eraseFromFiles(ctx context.Context, erased selection) error {
	err := errors.Join(m.purgeLegacyBlobs(ctx), m.removeLeftovers())
	return errors.Join(err, m.eraseFromSegments(ctx, erased))
}

// removeLeftovers removes the copies of segments that an interrupted Archive or Drop has left behind.
func (m *maintainer) removeLeftovers() error {
	return errors.Join(m.removeIncompleteArchives(), m.segments.removeArchived(), m.removeRetired(), m.syncIfPresent(m.archiveDir()))
}

// eraseFromSegments performs steps 3 and 4 of Log.EraseStaged.
func (m *maintainer) eraseFromSegments(ctx context.Context, erased selection) (failure error) {
	sealed, err := m.sealIfHolding(ctx, erased)
	if err != nil {
		return err
	}
	dirs := map[string]bool{m.segments.dir: true}
	for _, n := range m.segments.numbers(sealed + 1) {
		if err := m.life.stopError(ctx); err != nil {
			return err
		}
		name := m.segments.target(n)
		dirs[filepath.Dir(name)] = true
		if err := m.eraseFromSegment(ctx, n, erased); err != nil && failure == nil {
			failure = fmt.Errorf("content may remain in %s, which must be intact and in a writable directory: %w", name, err)
		}
	}
	for dir := range dirs { // An earlier call may have been interrupted between a rename and its sync.
		failure = cmp.Or(failure, m.syncIfPresent(dir))
	}
	return failure
}

// eraseFromSegment replaces the complete segment n if it may hold one of the blobs.
func (m *maintainer) eraseFromSegment(ctx context.Context, n uint32, erased selection) error {
	// An interrupted erasure of other blobs may have left a copy that holds these.
	if err := m.segments.removeCopy(n); err != nil {
		return err
	}
	s, err := m.summaries.of(ctx, n)
	if err != nil {
		return err
	}
	mayHold := s.torn || slices.ContainsFunc(s.prefixes, func(p uint64) bool { return erased.has(n, p) })
	if !mayHold {
		return nil
	}
	if s, err = m.reclaim(ctx, n, func(sum [32]byte) bool { return erased.has(n, prefixOf(sum)) }); err == nil {
		m.summaries.save(n, s)
	}
	return err
}

// sealIfHolding starts a new segment if the last one may hold one of the blobs. It returns the
// number of the last complete segment.
func (m *maintainer) sealIfHolding(ctx context.Context, erased selection) (sealed uint32, err error) {
	end, holds := m.seq.durableTip().end, false
	if end.segment == 0 {
		return 0, nil
	}
	err = m.segments.scan(firstGroup(end.segment), end, func(f frame) error {
		isErased := f.kind == frameBlob && erased.has(end.segment, prefixOf(f.blobSum()))
		// The hash of a damaged blob is unknown, so it may be any of them.
		holds = holds || isErased || f.kind == frameDamagedBlob
		return m.life.stopError(ctx)
	})
	// Only a segment of an earlier process can have a torn write. In a segment of this process, the
	// bytes after end belong to groups that are being written now.
	if err == nil && !holds && end.segment == m.inherited {
		holds, err = m.segments.isTorn(end)
	}
	if err == nil && holds {
		err = m.seq.forceRoll(ctx)
	}
	return m.seq.durableTip().end.segment - 1, err
}
