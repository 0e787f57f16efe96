package pebblelog

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shardy-network/orchestrator/events"
)

// A kept entry is a gap, or a record whose segment was retired. Entries do not overlap, and take precedence over the
// segments: a record that an entry covers is never read from a segment again.
type kept struct {
	first, last uint64 // the positions that it covers; they are equal for a record
	record      []byte // the encoded record; nil for a gap
	// These fields are those of a gap.
	number uint64
	micros int64
	data   []byte
}

// keptGapTag is the first byte of a gap's value. That of a record is recordVersion.
const keptGapTag = 0x80

const keptGapHeader = 1 + 3*8

// keptPageBytes limits the entries that a read copies at once.
const keptPageBytes = 128 << 10

func keptKey(last uint64) []byte { return binary.BigEndian.AppendUint64([]byte(keptPrefix), last) }

// gapValue returns the value of a gap: the tag, its first position, number and time in 8 bytes each, and its data.
func (e *kept) gapValue() []byte {
	v := append(make([]byte, 0, keptGapHeader+len(e.data)), keptGapTag)
	v = le.AppendUint64(v, e.first)
	v = le.AppendUint64(v, e.number)
	v = le.AppendUint64(v, uint64(e.micros))
	return append(v, e.data...)
}

// parseKept decodes an entry, which shares memory with v.
func parseKept(k, v []byte) (kept, error) {
	if len(k) != len(keptPrefix)+8 || len(v) == 0 {
		return kept{}, malformed("a kept record", v)
	}
	last := binary.BigEndian.Uint64(k[len(keptPrefix):])
	if v[0] != keptGapTag {
		return kept{first: last, last: last, record: v}, nil
	}
	if len(v) < keptGapHeader || le.Uint64(v[1:]) == 0 || le.Uint64(v[1:]) > last {
		return kept{}, malformed("a gap", v)
	}
	return kept{first: le.Uint64(v[1:]), last: last, number: le.Uint64(v[9:]), micros: int64(le.Uint64(v[17:])), data: v[keptGapHeader:]}, nil
}

// detach copies the entry's bytes.
func (e kept) detach() kept {
	e.record = bytes.Clone(e.record)
	e.data = bytes.Clone(e.data)
	return e
}

// eachKept passes the entries that end at or after a position to each, until that returns false. An entry is valid
// only during the call.
func (x *diskIndex) eachKept(from uint64, each func(kept) bool) error {
	return x.withIterator(keptKey(from), []byte(keptEnd), func(it *pebble.Iterator) error {
		for more := it.First(); more; more = it.Next() {
			e, err := parseKept(it.Key(), it.Value())
			if err != nil || !each(e) {
				return err
			}
		}
		return nil
	})
}

// keptBefore returns the last position of the last entry that ends before pos, or 0.
func (x *diskIndex) keptBefore(pos uint64) (last uint64, err error) {
	err = x.withIterator([]byte(keptPrefix), keptKey(pos), func(it *pebble.Iterator) error {
		if !it.Last() {
			return nil
		}
		e, err := parseKept(it.Key(), it.Value())
		last = e.last
		return err
	})
	return last, err
}

// keptRecord returns the encoded record at a position of a retired segment.
func (x *diskIndex) keptRecord(pos uint64) ([]byte, error) {
	v, err := get(x.db, keptKey(pos))
	if err == nil && (len(v) == 0 || v[0] == keptGapTag) {
		err = damaged(pos, "is missing")
	}
	return v, err
}

// readForward emits the matching records from position pos on, and at most up to the position to unless a gap extends
// beyond it. It returns the last position that it examined, which is at least pos.
func (rr *recordReader) readForward(
	ctx context.Context, pos, to uint64, f *events.Filter, emit func(events.Record) error,
) (uint64, error) {
	for {
		// A drop raises the reach before it writes, and changes the version before it removes a segment.
		version := rr.index.version.Load()
		page, limit, err := rr.keptPage(pos, to)
		if err != nil {
			return 0, err
		}
		if len(page) > 0 {
			return page[len(page)-1].last, rr.emitKept(ctx, page, f, emit)
		}
		b, err := rr.block(pos, limit)
		if err == nil {
			return rr.emitBlock(ctx, b, pos, limit, f, emit)
		}
		if rr.index.version.Load() == version {
			return 0, err
		}
	}
}

// keptPage returns adjacent entries, of which the first covers pos. If there is none, it returns the last position up
// to which the segments may be read, which is at most to.
func (rr *recordReader) keptPage(pos, to uint64) (page []kept, limit uint64, err error) {
	limit = to
	if pos > rr.index.reach.Load() {
		return nil, limit, nil
	}
	size := 0
	err = rr.index.eachKept(pos, func(e kept) bool {
		if e.first > pos {
			limit = min(limit, e.first-1)
			return false
		}
		page = append(page, e.detach())
		size += len(e.record) + len(e.data) + keptGapHeader
		pos = e.last + 1
		return pos <= to && size < keptPageBytes
	})
	return page, limit, err
}

// readBackward is like readForward, for the records from pos down to position 1.
func (rr *recordReader) readBackward(
	ctx context.Context, pos uint64, f *events.Filter, emit func(events.Record) error,
) (uint64, error) {
	for {
		version := rr.index.version.Load()
		page, _, err := rr.keptPage(pos, pos)
		if err != nil {
			return 0, err
		}
		if len(page) > 0 && page[0].last > pos { // The gap's record does not precede the reader.
			return page[0].first, nil
		}
		if len(page) > 0 {
			return page[0].first, rr.emitKept(ctx, page, f, emit)
		}
		var before uint64
		if rr.index.reach.Load() > 0 {
			before, err = rr.index.keptBefore(pos)
		}
		if err != nil {
			return 0, err
		}
		b, err := rr.block(pos, before+1)
		if err == nil {
			return rr.emitBlock(ctx, b, pos, before+1, f, emit)
		}
		if rr.index.version.Load() == version {
			return 0, err
		}
	}
}

func (rr *recordReader) emitKept(ctx context.Context, page []kept, f *events.Filter, emit func(events.Record) error) error {
	for _, e := range page {
		r, err := rr.recordOf(e)
		if err == nil && f.Match(r.Stream, r.Type) {
			err = emit(r)
		}
		if err != nil {
			return err
		}
	}
	return rr.life.stopError(ctx)
}

func (rr *recordReader) recordOf(e kept) (events.Record, error) {
	if e.record == nil {
		gap := events.Gap{Last: events.Position(e.last), Time: time.UnixMicro(e.micros), Data: e.data}
		return gap.Record(e.number), nil
	}
	r, err := parseRecord(e.last, e.record)
	return r.record(e.last, string(r.stream), rr.typeNames.intern(r.typ)), err
}

// readBase emits the records of events.BaseStream. They are copied through one iterator, so all are of the same drop.
func (x *diskIndex) readBase(span events.Span, emit func(events.Record) error) error {
	var records []events.Record
	found := false
	err := x.withIterator([]byte(basePrefix), []byte(baseEnd), func(it *pebble.Iterator) error {
		found = it.First()
		more, step := it.SeekGE(baseKey(span.From)), it.Next
		if span.Back {
			more, step = it.Last(), it.Prev
		}
		for ; more && (span.Limit <= 0 || len(records) < span.Limit); more = step() {
			k, v := it.Key(), it.Value()
			if len(k) != len(basePrefix)+8 || len(v) < 8 {
				return malformed("a record of the base", v)
			}
			records = append(records, events.BaseRecord(le.Uint64(v), binary.BigEndian.Uint64(k[len(basePrefix):]), bytes.Clone(v[8:])))
		}
		return nil
	})
	if err != nil || !found {
		return cmp.Or(err, events.ErrNotFound)
	}
	for _, r := range records {
		if err := emit(r); err != nil {
			return err
		}
	}
	return nil
}

func baseKey(rev uint64) []byte { return binary.BigEndian.AppendUint64([]byte(basePrefix), rev) }
