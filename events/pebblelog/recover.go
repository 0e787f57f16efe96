package pebblelog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"path/filepath"
	"slices"

	"github.com/shardy-network/orchestrator/events"
)

// recover replays the groups that are in the segments but not in the Pebble index. It runs before
// the log is shared with other goroutines.
//
// It handles a crash at each of these points:
//
//   - While a segment was being created. The file still has its temporary name and is created
//     again.
//   - While a group was being written or synced. A complete group is kept; an incomplete group was
//     never acknowledged and is ignored.
//   - Before a generation was flushed to Pebble. The generation is rebuilt here.
func (l *Log) recover(readOnly bool) error {
	seq := l.seq
	last, err := l.lastSegment()
	if err != nil {
		return err
	}
	if l.index.created && last > 0 {
		if err := l.index.noteRebuild(last); err != nil {
			return fmt.Errorf("event log: %w", err)
		}
	}
	for n := max(seq.tip.end.segment, 1); n <= last; n++ {
		if n > seq.tip.end.segment {
			before, err := l.segments.tipAfter(n - 1)
			if err != nil {
				return err
			}
			if before != seq.tip {
				return address{segment: n}.damaged("does not continue from the end of the previous segment")
			}
			seq.tip.end = firstGroup(n)
		}
		// The header of the next segment says where a complete segment ends, and a torn write
		// beyond that is ignored. The last segment has no successor, so its end is found by a scan.
		var to tip
		if n < last {
			to, err = l.segments.tipAfter(n)
		} else {
			to.end, err = l.segments.lastCompleteGroupEnd(seq.tip.end, !readOnly)
		}
		if err != nil {
			return err
		}
		if err := l.segments.scan(seq.tip.end, to.end, l.seq.replay); err != nil {
			return err
		}
		// If the index was lost, the whole log is replayed. Flushing between segments bounds the
		// memory that this takes.
		if !readOnly && l.seq.generationExceeds(seq.active, 1) {
			if err := l.index.write(seq.active, seq.tip); err != nil {
				return fmt.Errorf("event log: %w", wrapCorruption(err))
			}
			seq.dropGeneration(seq.active)
		}
	}
	l.seq.durable.Store(seq.last)
	return nil
}

// lastSegment returns the number of the last segment, or an error if one is missing that was not retired.
//
// It runs before the log is shared, so it takes no locks.
func (l *Log) lastSegment() (uint32, error) {
	numbers := slices.Sorted(maps.Keys(l.segments.dirs))
	var last uint32
	for _, n := range numbers {
		if run, retired := l.segments.retiredRunOf(last + 1); retired {
			last = run.last
		}
		if n == last+1 {
			last = n
			continue
		}
		gap, err := l.segments.tipAfter(n - 1)
		if err != nil {
			return 0, err
		}
		return 0, fmt.Errorf("%w: segments %d to %d, with events up to position %d, are neither in %s nor in %s",
			ErrArchive, last+1, n-1, gap.last, filepath.Join(l.dir, archiveDir), l.segments.dir)
	}
	if end := l.seq.tip.end; end.segment > last {
		return 0, fmt.Errorf("%w: segment %s is missing in %s", events.ErrCorrupt, segmentName(end.segment), l.segments.dir)
	}
	return last, nil
}

// lastCompleteGroupEnd returns the end of the last complete group in the last segment, scanning
// from the given address. A killed process may have left groups only in the page cache, so if sync
// is set they are synced before they become readable.
func (s *segments) lastCompleteGroupEnd(from address, sync bool) (end address, err error) {
	seg, err := s.acquire(from.segment)
	if err != nil {
		return end, err
	}
	defer s.release(seg)
	if info, err := seg.file.Stat(); err != nil || info.Size() < int64(from.offset) {
		return end, errors.Join(err, from.damaged("ends before its last event"))
	}
	end = from
	// A group with a damaged blob may be a torn write. It is complete only if another group follows it.
	groupStart, damaged := from, false
	broken := seg.scan(from, math.MaxUint32, func(f frame) error {
		damaged = damaged || f.kind == frameDamagedBlob
		if f.kind == frameCommit {
			end = groupStart
			groupStart = f.plus(int(f.size))
			if !damaged {
				end = groupStart
			}
			damaged = false
		}
		return nil
	})
	// The scan has no limit, so it always ends with an error. The end of the file, the zeros that
	// the writer adds and a torn write all appear as corruption. Any other error is a failed read.
	if !errors.Is(broken, events.ErrCorrupt) {
		return end, broken
	}
	rest, err := io.ReadAll(seg.readerAt(end))
	if err != nil {
		return end, fmt.Errorf("event log: %w", err)
	}
	if hasLaterGroup(rest, seg.salt, end) {
		return end, broken
	}
	if sync && end != from {
		err = seg.file.Sync()
	}
	return end, err
}

// hasLaterGroup reports whether rest, the bytes of a segment from the address broken onwards,
// contains the commit frame of a group that starts after that address. This distinguishes
// corruption from a torn write: a group is written only after its predecessor is durable, so a
// broken group that has a successor was acknowledged.
func hasLaterGroup(rest []byte, salt uint32, broken address) bool {
	// The lengths of frames cannot be followed across the damage. All commit frames have the same
	// length and kind, so those bytes are searched for, and the checksum confirms a match.
	mark := append(le.AppendUint32(nil, commitSize-frameHeader), frameCommit)
	for at := 0; at+commitSize <= len(rest); at++ {
		i := bytes.Index(rest[at+offLength:], mark)
		if i < 0 {
			break
		}
		at += i
		if f, err := parseFrame(rest[at:], salt, broken.plus(at)); err == nil && le.Uint32(f.body) > broken.offset {
			return true
		}
	}
	return false
}

// replay applies one frame of a complete group to the active generation.
//
// It runs before the log is shared, so it uses the sequencer without its lock. Erased and damaged
// blobs get no entry.
func (seq *sequencer) replay(f frame) error {
	seq.active.bytes += int(f.size)
	switch f.kind {
	case frameBlock:
		return seq.replayBlock(f)
	case frameBlob:
		seq.addBlob(blob{sum: f.blobSum(), micros: int64(le.Uint64(f.body)), extent: f.extent})
	case frameUnstage:
		seq.addBlob(blob{sum: [32]byte(f.body)})
	case frameHide:
		h, err := seq.head(string(f.body[8:]))
		if err != nil {
			return err
		}
		h.hidden = le.Uint64(f.body)
		h.hiddenChanged = true
	case frameCommit:
		seq.tip = tip{end: f.plus(int(f.size)), last: seq.last, micros: int64(le.Uint64(f.body[4:]))}
	}
	return nil
}

// replayBlock assigns the next positions to the records of a block. A record's checksum covers its
// position, so a missing or repeated block is detected.
func (seq *sequencer) replayBlock(f frame) error {
	b, err := f.block()
	if err != nil {
		return err
	}
	for _, encoded := range b.records {
		r, err := parseRecord(seq.last+1, encoded)
		if err != nil {
			return err
		}
		h, err := seq.head(string(r.stream))
		if err != nil {
			return err
		}
		if r.rev != h.next {
			return damaged(seq.last+1, "does not have the next revision of its stream")
		}
		seq.advance(h, r.id)
	}
	seq.index.blocks.add(blockEntry{last: seq.last, extent: f.extent})
	return nil
}
