package pebblelog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shardy-network/orchestrator/events"
)

// A drop frees no space by itself. A segment of which little is left is retired: its remaining records become kept
// entries in Pebble, its remaining blobs are written to the log again, and its file is removed. Archives are left alone.
//
// A segment is retired only if half of its records are dropped and a quarter of its bytes are unused. The log thus copies
// at most three bytes for each that it frees. Drops proceed in the order of the log, so the rest of a segment often
// follows soon. Unless next to nothing is left, a segment therefore waits until no drop has touched it for retireDelay.
const (
	retireDelay    = time.Minute
	nextToNothing  = 16 // one part in this many
	retireChecks   = 8  // the number of times within retireDelay that the segments are looked at
	minRolledShare = 64 // The last segment is not ended early while it has less than one part in this many.

	// minCompactedCuts is the number of cut streams from which the index is compacted. Lookups step over the markers
	// of deleted keys until then.
	minCompactedCuts = 100_000
)

// A segmentUse is what the maintainer knows about the use of a complete segment.
type segmentUse struct {
	before, after tip
	touched       time.Time // the last drop of one of its records; zero if there was none since Open
	counted       bool      // whether dropped is current
	dropped       uint64    // the number of its records that gaps cover
	// used and size are the bytes that are still needed, and those that the file takes. They are valid for the
	// version of the file that stamp identifies. stamp is nil if they are outdated.
	used, size uint64
	stamp      []byte
}

func (u *segmentUse) records() uint64 { return u.after.last - u.before.last }

// noteDrop records which segments a drop has touched. m.mu must be held.
func (m *maintainer) noteDrop(d *events.Drop) {
	m.uncompactedCuts += uint64(len(d.Cuts))
	for _, c := range d.Cuts {
		if c.Whole {
			m.index.droppedStreams.Add(1)
		}
	}
	for _, u := range m.uses {
		i, _ := slices.BinarySearchFunc(d.Gaps, u.before.last+1, func(g events.Gap, pos uint64) int { return cmp.Compare(uint64(g.Last), pos) })
		if i < len(d.Gaps) && uint64(d.Gaps[i].After) < u.after.last {
			u.touched = time.Now()
			u.counted = false
		}
	}
	m.lastDrop = time.Now()
}

// retireLoop retires the segments that have had to wait. It runs until the log is closed.
func (m *maintainer) retireLoop() {
	defer m.life.endCall()
	tick := time.NewTicker(m.opts.retireDelay / retireChecks)
	defer tick.Stop()
	for {
		select {
		case <-m.life.done:
			return
		case <-tick.C:
		}
		if m.index.reach.Load() > 0 {
			m.mu.Lock()
			m.freeSpace(context.Background())
			m.mu.Unlock()
		}
	}
}

// freeSpace retires the segments that are due, and compacts the index if that is due. It logs a failure, which the
// next call may overcome. m.mu must be held.
func (m *maintainer) freeSpace(ctx context.Context) {
	err := errors.Join(m.retireSegments(ctx), m.compactAfterDrops(ctx))
	if err != nil && m.life.writeError() == nil && ctx.Err() == nil && err.Error() != m.freeSpaceFailure {
		m.opts.Logger.Warn("cannot free the space of dropped history", "error", err)
	}
	m.freeSpaceFailure = ""
	if err != nil {
		m.freeSpaceFailure = err.Error()
	}
}

// retireSegments continues after a segment that cannot be retired, and returns the first error.
func (m *maintainer) retireSegments(ctx context.Context) (failure error) {
	if err := cmp.Or(m.life.writeError(), m.rollIfDropped(ctx)); err != nil {
		return err
	}
	for _, n := range m.segments.numbers(m.seq.durableTip().end.segment) {
		if m.segments.dirOf(n) != m.segments.dir {
			delete(m.uses, n)
			continue
		}
		due, err := m.isDue(ctx, n)
		if err == nil && due {
			err = m.retire(ctx, n)
		}
		if err != nil && failure == nil {
			failure = fmt.Errorf("segment %s: %w", segmentName(n), err)
		}
		if err := cmp.Or(m.life.writeError(), ctx.Err()); err != nil {
			return err
		}
	}
	return cmp.Or(failure, m.removeRetired())
}

// rollIfDropped starts a new segment if the drops have paused and most of the last one is dropped. An idle log would
// otherwise keep its space.
func (m *maintainer) rollIfDropped(ctx context.Context) error {
	now := m.seq.durableTip()
	if int(now.end.offset) <= m.opts.segmentBytes/minRolledShare || time.Since(m.lastDrop) < m.opts.retireDelay/retireChecks {
		return nil
	}
	before, err := m.segments.tipAfter(now.end.segment - 1)
	if err != nil {
		return err
	}
	dropped, err := m.index.countDropped(before.last, now.last)
	if err != nil || dropped <= (now.last-before.last)/2 {
		return err
	}
	return m.seq.rollSegment(ctx)
}

// countDropped returns how many of the positions after after, up to last, are covered by gaps. None of them may be in a
// retired segment.
func (x *diskIndex) countDropped(after, last uint64) (n uint64, err error) {
	if after >= min(last, x.reach.Load()) {
		return 0, nil
	}
	err = x.eachKept(after+1, func(e kept) bool {
		if e.first <= last {
			n += min(e.last, last) - max(e.first, after+1) + 1
		}
		return e.last < last
	})
	return n, err
}

// isDue reports whether the complete segment n should be retired now.
func (m *maintainer) isDue(ctx context.Context, n uint32) (_ bool, err error) {
	u := m.uses[n]
	if u == nil {
		u = &segmentUse{touched: m.lastDrop}
		u.before, err = m.segments.tipAfter(n - 1)
		if err == nil {
			u.after, err = m.segments.tipAfter(n)
		}
		if err != nil {
			return false, err
		}
		m.uses[n] = u
	}
	if !u.counted {
		u.dropped, err = m.index.countDropped(u.before.last, u.after.last)
		u.counted = err == nil
		u.stamp = nil
	}
	waited := time.Since(u.touched) >= m.opts.retireDelay
	left := u.records() - u.dropped
	if err != nil || left > u.records()/2 || !waited && left > u.records()/nextToNothing {
		return false, err
	}
	if err := m.measure(ctx, n, u); err != nil {
		return false, err
	}
	return u.used <= u.size/nextToNothing || waited && u.used <= u.size-u.size/4, nil
}

// measure sets u.used and u.size, unless they are current.
func (m *maintainer) measure(ctx context.Context, n uint32, u *segmentUse) error {
	stamp, err := m.segments.stamp(n)
	if err != nil || bytes.Equal(stamp, u.stamp) {
		return err
	}
	var blocks, blobs, holes uint64
	err = m.segments.scan(firstGroup(n), u.after.end, func(f frame) error {
		switch f.kind {
		case frameBlock:
			blocks += uint64(f.size)
		case frameErased:
			holes += uint64(f.size - min(f.size, 2*pageSize)) // The pages at both ends may have stayed.
		case frameBlob:
			b, err := m.seq.findBlob(f.blobSum())
			if err != nil {
				return err
			}
			if b.extent == f.extent {
				blobs += uint64(f.size)
			}
		}
		return m.life.stopError(ctx)
	})
	if err != nil {
		return err
	}
	u.used = blobs + blocks*(u.records()-u.dropped)/max(u.records(), 1)
	u.size = uint64(u.after.end.offset) - holes
	u.stamp = stamp
	return nil
}

// retire removes the complete segment n. After a crash before Pebble has the batch, the segment is still in use, and some
// of its blobs have a second copy. After a crash that follows it, the next call removes the file. m.mu must be held.
func (m *maintainer) retire(ctx context.Context, n uint32) error {
	u := m.uses[n]
	// A record passes through Pebble's log, uncompressed, and then into a table.
	if needed := 4*u.used + copyMargin; lacksSpace(m.opts.fs, filepath.Join(m.dir, segmentDir), needed) {
		return fmt.Errorf("moving what is left of it needs %d free bytes", needed)
	}
	b := m.index.db.NewBatch()
	defer b.Close()
	err := m.segments.scan(firstGroup(n), u.after.end, func(f frame) error {
		switch {
		case f.kind == frameBlock && u.dropped < u.records():
			return m.keepRecords(b, f)
		case f.kind == frameBlob && u.used > 0:
			return m.seq.copyForward(ctx, f)
		}
		return m.life.stopError(ctx)
	})
	if err != nil {
		return err
	}
	// Recovery must not need the segment, and no blob's entry in Pebble may refer to it.
	if err := m.seq.flushIndexAndTip(ctx); err != nil {
		return err
	}
	runs, run := withRetired(*m.segments.retired.Load(), retiredRun{first: n, last: n, before: u.before, end: u.after.last})
	if err := errors.Join(b.Delete(retiredKey(n+1), nil), b.Set(retiredKey(run.first), run.value(), nil)); err != nil {
		return err
	}
	m.index.reach.Store(max(m.index.reach.Load(), u.after.last))
	if err := cmp.Or(wrapCorruption(b.Commit(pebble.Sync)), m.life.disk.Cause()); err != nil {
		m.life.disk.Fail(err)
		return err
	}
	m.index.iterators.expire()
	m.segments.retired.Store(&runs)
	// Until here, a reader could still use the segment. One that fails from now on finds the version changed.
	m.index.version.Add(1)
	m.segments.forget(n)
	delete(m.uses, n)
	// A crash may leave the keys of the blocks, which are never read again.
	if u.records() > 0 {
		err = m.index.db.DeleteRange(blockKey(nil, run.before.last+1), blockKey(nil, run.end+1), pebble.NoSync)
	}
	return cmp.Or(wrapCorruption(err), m.removeRetired())
}

// keepRecords adds the records of a block that no gap covers to a batch.
func (m *maintainer) keepRecords(batch *pebble.Batch, f frame) error {
	b, err := f.block()
	if err != nil {
		return err
	}
	pos := b.first
	keepUpTo := func(last uint64) {
		for ; pos <= last && err == nil; pos++ {
			_, err = parseRecord(pos, b.at(pos))
			err = cmp.Or(err, batch.Set(keptKey(pos), b.at(pos), nil))
		}
	}
	readErr := m.index.eachKept(pos, func(gap kept) bool {
		keepUpTo(min(gap.first-1, b.last()))
		if gap.first <= b.last() {
			pos = gap.last + 1
		}
		return pos <= b.last() && err == nil
	})
	keepUpTo(b.last())
	return cmp.Or(readErr, err)
}

// copyForward writes the blob of a frame to the log again, with its time, if the index refers to that frame.
//
// A removal between the check and the write would be undone, so the sequencer stays locked while Pebble is read.
func (seq *sequencer) copyForward(ctx context.Context, f frame) error {
	sum := f.blobSum()
	// Most blobs are unused, which needs no lock to find out. An entry never returns to a frame that it has left.
	if b, err := seq.findBlob(sum); err != nil || b.extent != f.extent {
		return err
	}
	data, err := f.content()
	if err != nil {
		return err
	}
	if err := seq.lockForWrite(ctx); err != nil {
		return err
	}
	defer seq.unlockAndWake()
	b := seq.blob(sum)
	if b == nil {
		indexed, err := seq.index.blob(sum)
		if err != nil {
			return err
		}
		b = &indexed
	}
	if b.pending == nil && b.extent == f.extent {
		seq.writeBlob(sum, b.micros, data)
	}
	return nil
}

// flushIndexAndTip is like flushIndex, but also ensures that recovery would begin in the last segment.
func (seq *sequencer) flushIndexAndTip(ctx context.Context) error {
	err := seq.runWrite(ctx, nil, func() error {
		seq.active.bytes++ // A generation without bytes would not be written, and neither would the tip.
		return nil
	})
	if err != nil {
		return err
	}
	return seq.flushIndex(ctx)
}

// compactAfterDrops removes the deleted keys of streams and blobs from Pebble's files, once they are a considerable part
// of the index. Pebble itself would wait for new keys in the same ranges, which time-ordered names never bring.
func (m *maintainer) compactAfterDrops(ctx context.Context) error {
	if m.uncompactedCuts < minCompactedCuts {
		return nil
	}
	size, err := m.index.db.EstimateDiskUsage([]byte(streamPrefix), []byte(streamsEnd))
	const bytesPerCut = 64 // the keys of a stream, and the markers of their deletion
	if err != nil || m.uncompactedCuts*bytesPerCut < size/2 {
		return wrapCorruption(err)
	}
	if lacksSpace(m.opts.fs, filepath.Join(m.dir, segmentDir), size+copyMargin) {
		return nil
	}
	m.uncompactedCuts = 0
	m.seq.discardBloomFilters()
	ctx, cancel := m.life.disk.untilFailure(ctx)
	defer cancel()
	return errors.Join(
		compactRange(ctx, m.index.db, &m.life.calls, blobPrefix, blobsEnd),
		compactRange(ctx, m.index.db, &m.life.calls, streamPrefix, streamsEnd),
	)
}
