package pebblelog

import (
	"context"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// A recordReader reads records by position, from the segments or, for formats 1 and 2, from Pebble.
// It does not know where the log ends, so its callers must ask only for durable positions. It is
// safe for concurrent use, and never takes the sequencer's lock.
type recordReader struct {
	life      *lifecycle
	index     *diskIndex
	legacy    *legacyRecords
	segments  *segments
	typeNames interner
}

// block reads the durable record at pos and some adjacent records into memory that the caller owns.
// The records of formats 1 and 2 (see legacyRecords) are not stored in blocks. For those, it reads
// from pos in the direction of the position towards, and not beyond it.
func (rr *recordReader) block(pos, towards uint64) (block, error) {
	if pos <= rr.legacy.last {
		return rr.legacy.block(pos, min(towards, rr.legacy.last))
	}
	at, err := rr.index.findBlock(pos)
	if err != nil {
		return block{}, err
	}
	b, err := readFrame(rr.segments, at, frame.block)
	if err == nil && !b.has(pos) {
		err = damaged(pos, "is missing")
	}
	return b, err
}

// recordAt reads the durable record at pos. The result may share memory with the block cache and
// must not be modified.
func (rr *recordReader) recordAt(pos uint64) (rawRecord, error) {
	if b := rr.index.blocks.record(pos); b != nil {
		return parseRecord(pos, b)
	}
	if rr.segments.isRetired(pos) {
		return rr.keptRecordAt(pos)
	}
	b, err := rr.block(pos, pos)
	if err != nil && rr.segments.isRetired(pos) { // That has happened during the read.
		return rr.keptRecordAt(pos)
	}
	if err != nil {
		return rawRecord{}, err
	}
	rr.index.blocks.cache(b)
	return parseRecord(pos, b.at(pos))
}

func (rr *recordReader) keptRecordAt(pos uint64) (rawRecord, error) {
	b, err := rr.index.keptRecord(pos)
	if err != nil {
		return rawRecord{}, err
	}
	return parseRecord(pos, b)
}

// streamRecord reads the record at pos and checks that it has the stream and revision that the
// index gives for it.
func (rr *recordReader) streamRecord(pos uint64, stream string, rev uint64) (rawRecord, error) {
	r, err := rr.recordAt(pos)
	if err == nil && (string(r.stream) != stream || r.rev != rev) {
		err = damaged(pos, "does not have the stream and revision listed in the index")
	}
	return r, err
}

// readSpan emits the records of a span. It looks up at most maxRun positions at a time, so a slow
// consumer holds no Pebble iterator.
func (rr *recordReader) readSpan(h *head, span events.Span, emit func(events.Record) error) error {
	low, high := h.hidden, h.next
	if !span.Back {
		low = min(max(low, span.From), high)
	}
	remaining := high - low
	if span.Limit > 0 {
		remaining = min(remaining, uint64(span.Limit))
	}
	for remaining > 0 {
		n, from := min(remaining, maxRun), low
		if span.Back {
			from = high - n
		}
		positions, err := rr.index.positions(h, from, from+n)
		if err != nil {
			return err
		}
		for i := range n {
			if span.Back {
				i = n - 1 - i
			}
			r, err := rr.streamRecord(positions[i], h.stream, from+i)
			if err != nil {
				return err
			}
			// The record points into a cached block, which other readers share.
			r.detach()
			if err := emit(r.record(positions[i], h.stream, rr.typeNames.intern(r.typ))); err != nil {
				return err
			}
		}
		low += n
		high -= n
		remaining -= n
	}
	return nil
}

// emitBlock goes through the records from position pos through position to, in either direction, but
// stops at the edge of the block, which holds pos. It emits the records that match f and returns the last
// position that it examined.
func (rr *recordReader) emitBlock(
	ctx context.Context, b block, pos, to uint64, f *events.Filter, emit func(events.Record) error,
) (uint64, error) {
	to = min(max(to, b.first), b.last())
	stream := ""
	for {
		r, err := parseRecord(pos, b.at(pos))
		if err != nil {
			return 0, err
		}
		// Adjacent records often have the same stream. The comparison does not allocate, unlike the
		// conversion.
		if string(r.stream) != stream {
			stream = string(r.stream)
		}
		if typ := rr.typeNames.intern(r.typ); f.Match(stream, typ) {
			// Copy the record so that a rare match does not keep its whole block in memory.
			if len(f.Streams)+len(f.Types) > 0 {
				r.detach()
			}
			if err := emit(r.record(pos, stream, typ)); err != nil {
				return 0, err
			}
		}
		switch {
		case pos < to:
			pos++
		case pos > to:
			pos--
		default:
			return pos, rr.life.stopError(ctx)
		}
	}
}

// lastBefore returns the last position in [first, last] that was appended before the given time, or
// first-1 if there is none.
//
// It uses a binary search, and thus assumes that times increase with positions. If the clock was
// set back, an archive only ends somewhat earlier or later.
func (rr *recordReader) lastBefore(before time.Time, first, last uint64) (uint64, error) {
	for end := last + 1; first < end; {
		middle := first + (end-first)/2
		r, err := rr.recordAt(middle)
		if err != nil {
			return 0, err
		}
		if r.micros < before.UnixMicro() {
			first = middle + 1
		} else {
			end = middle
		}
	}
	return first - 1, nil
}
