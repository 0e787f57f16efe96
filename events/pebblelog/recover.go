package pebblelog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/events"
)

// recover reads the groups that the engine's index lacks. Nobody else uses the log yet.
//
// A crash may have come
//   - while a segment was begun: it has no name yet, and is begun again;
//   - while a group was written or synced: it counts if it is whole, and was not acknowledged if it is not;
//   - before a generation was in the engine: it is made again here.
func (l *Log) recover(readOnly bool) error {
	seq := &l.seq
	last, err := l.lastSegment()
	if err != nil {
		return err
	}
	for n := max(seq.tip.end.segment, 1); n <= last; n++ {
		if n > seq.tip.end.segment {
			before, err := l.segments.tipAfter(n - 1)
			if err != nil {
				return err
			}
			if before != seq.tip {
				return address{segment: n}.damaged("does not go on where the log before it ends")
			}
			seq.tip.end = firstGroup(n)
		}
		var to tip
		if n < last {
			to, err = l.segments.tipAfter(n)
		} else {
			to.end, err = l.segments.lastCompleteGroupEnd(seq.tip.end, !readOnly)
		}
		if err != nil {
			return err
		}
		if err := l.segments.scan(seq.tip.end, to.end, l.replay); err != nil {
			return err
		}
		if !readOnly && l.generationExceeds(seq.active, 1) {
			if err := l.writeIndex(seq.active, seq.tip); err != nil {
				return fmt.Errorf("event log: %w", wrapCorruption(err))
			}
			seq.dropGeneration(seq.active)
		}
	}
	l.durable.Store(seq.last)
	return nil
}

// lastSegment returns the number of the last segment, if none is missing.
func (l *Log) lastSegment() (uint32, error) {
	numbers := slices.Sorted(maps.Keys(l.segments.dirs))
	for i, n := range numbers {
		if n == uint32(i+1) {
			continue
		}
		gap, err := l.segments.tipAfter(n - 1)
		if err != nil {
			return 0, err
		}
		return 0, fmt.Errorf("%w: segments %d to %d, with events up to %d, lie neither in %s nor in %s",
			ErrArchive, i+1, n-1, gap.last, l.archiveDir(), l.segments.dir)
	}
	if end := l.seq.tip.end; int(end.segment) > len(numbers) {
		return 0, fmt.Errorf("%w: segment %s is missing in %s", events.ErrCorrupt, segmentName(end.segment), l.segments.dir)
	}
	return uint32(len(numbers)), nil
}

// wholeUpTo finds the end of the last whole group in the last segment. A process that was killed may have left groups in the
// system's cache only: they are synced before anybody reads them.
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
	broken := seg.scan(from, math.MaxUint32, func(f frame) error {
		if f.kind == frameCommit {
			end = f.plus(int(f.size))
		}
		return nil
	})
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

// hasLaterGroup tells damage from a torn write. A group is written only when the one before is durable: if another follows
// the broken one at this address, that one was acknowledged.
func hasLaterGroup(rest []byte, salt uint32, broken address) bool {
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

// replay enters a frame of a whole group in the young generation.
func (l *Log) replay(f frame) error {
	seq := &l.seq
	seq.active.bytes += int(f.size)
	switch f.kind {
	case frameBlock:
		return l.replayBlock(f)
	case frameBlob:
		seq.addBlob(blob{sum: [32]byte(f.body[8:]), micros: int64(le.Uint64(f.body)), extent: f.extent})
	case frameUnstage:
		seq.addBlob(blob{sum: [32]byte(f.body)})
	case frameHide:
		h, err := l.head(string(f.body[8:]))
		if err != nil {
			return err
		}
		h.hidden, h.hiddenChanged = le.Uint64(f.body), true
	case frameCommit:
		seq.tip = tip{f.plus(int(f.size)), seq.last, int64(le.Uint64(f.body[4:]))}
	}
	return nil
}

func (l *Log) replayBlock(f frame) error {
	seq := &l.seq
	b, err := f.block()
	if err != nil {
		return err
	}
	for _, encoded := range b.records {
		r, err := parseRecord(seq.last+1, encoded)
		if err != nil {
			return err
		}
		h, err := l.head(string(r.stream))
		if err != nil {
			return err
		}
		if r.rev != h.next {
			return damaged(seq.last+1, "is not the next one of its stream")
		}
		seq.advance(h, r.id)
	}
	l.blocks.add(blockEntry{seq.last, f.extent})
	return nil
}
