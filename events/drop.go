package events

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// A log from which history was dropped has these two streams. Neither belongs to an entity, and an append to either
// fails with ErrInvalid.
const (
	// GapStream and GapType name the records that ReadAll, ReadAllBack and Tail yield in place of dropped ones. Read
	// does not find them. Their revision is the number of the drop that wrote them.
	GapStream = "$shardy-gaps"
	GapType   = "HistoryGap"
	// BaseStream and BaseType name the records of [Drop.Base]. Only Read yields them, and they have no position.
	BaseStream = "$shardy-base"
	BaseType   = "HistoryBase"
)

// ErrDropped means that a reader needs records that were dropped after it began. It must start again.
var ErrDropped = errors.New("history was dropped while it was being read")

// Dropper is an optional interface for removing old records. The remaining ones keep their positions.
type Dropper interface {
	// Drop MUST be atomic, also across a crash, and durable when it returns nil. It fails with ErrConflict, and
	// changes nothing, if the announcement or a cut does not match its stream, or if the number does not exceed that
	// of the previous drop; see [Drop.Follows]. It fails with ErrInvalid unless the gaps cover exactly the records that
	// are cut, apart from earlier gaps. After any other error, the number in the base shows whether the drop has happened.
	//
	// The disk space may be freed later.
	Drop(ctx context.Context, d Drop) error
}

// A Drop replaces records by gaps.
type Drop struct {
	Number uint64
	// Announcement is appended with the drop, unless it has no events. Its stream may be truncated by the same drop.
	Announcement Batch
	Cuts         []Cut
	Gaps         []Gap    // in order of position
	Base         [][]byte // the data of the records that replace those of BaseStream
}

// Follows reports whether the drop may follow the one with the given number. A drop without an announcement may repeat
// that number, so that the gaps of one drop can be copied to another log in several steps.
func (d *Drop) Follows(previous uint64) bool {
	return d.Number > previous || d.Number == previous && len(d.Announcement.Events) == 0
}

// A Cut removes the revisions of a stream that are below Keep.
//
// If Whole is set, the stream must have no later ones. It then ceases to exist, and a later append begins at revision
// 0. Otherwise it must have revision Keep, or must never have existed. In that case its first event will get revision
// Keep, which lets a truncated stream be copied to another log.
type Cut struct {
	Stream string
	Keep   uint64
	Whole  bool
}

// A Gap replaces the records after the position After, up to and including Last, by one record at Last. It also
// replaces every earlier gap whose record is in that range, together with all positions that such a gap covers.
type Gap struct {
	After, Last Position
	Time        time.Time
	Data        []byte
}

// IsGap reports whether r stands for dropped records.
func (r *Record) IsGap() bool { return r.Type == GapType && r.Stream == GapStream }

// WithGaps returns a filter that also matches gaps. It may match a few other records that f does not.
func (f Filter) WithGaps() Filter {
	if !hasPrefix(GapStream, f.Streams) {
		f.Streams = append(slices.Clip(f.Streams), GapStream)
	}
	if !hasPrefix(GapType, f.Types) {
		f.Types = append(slices.Clip(f.Types), GapType)
	}
	return f
}

// Record returns the record of a gap that the drop with the given number has written.
func (g *Gap) Record(number uint64) Record {
	return Record{
		Draft:  Draft{ID: derivedID(GapStream, number, uint64(g.Last)), Type: GapType, Data: g.Data},
		Stream: GapStream,
		Rev:    number,
		Pos:    g.Last,
		Time:   g.Time.UTC().Truncate(time.Microsecond),
	}
}

// BaseRecord returns a record of BaseStream that the drop with the given number has written.
func BaseRecord(number, rev uint64, data []byte) Record {
	return Record{
		Draft:  Draft{ID: derivedID(BaseStream, number, rev), Type: BaseType, Data: data},
		Stream: BaseStream,
		Rev:    rev,
		Time:   time.Unix(0, 0).UTC(), // Clients of the log server refuse an earlier time.
	}
}

func derivedID(stream string, number, index uint64) ID {
	return ID(NewCommandID(fmt.Appendf(nil, "%s %d %d", stream, number, index)))
}

// Check returns an error that matches ErrInvalid if the drop is malformed, whatever the state of the log.
func (d *Drop) Check() error {
	if d.Number == 0 || len(d.Base) == 0 {
		return fmt.Errorf("%w: a drop needs a number and a base", ErrInvalid)
	}
	if len(d.Announcement.Events) > 0 {
		if err := CheckAppend(d.Announcement.Stream, d.Announcement.Events); err != nil {
			return err
		}
	}
	cut := make(map[string]bool, len(d.Cuts))
	for _, c := range d.Cuts {
		if err := CheckStream(c.Stream); err != nil {
			return err
		}
		reserved := c.Stream == BaseStream || c.Stream == GapStream
		if reserved || cut[c.Stream] || c.Keep == 0 || c.Whole && c.Stream == d.Announcement.Stream {
			return fmt.Errorf("%w: stream %q cannot be cut in this way", ErrInvalid, c.Stream)
		}
		cut[c.Stream] = true
	}
	var end Position
	for _, g := range d.Gaps {
		if g.After < end || g.Last <= g.After || len(g.Data) > MaxAppendBytes {
			return fmt.Errorf("%w: the gap from position %d to %d is out of order or too large", ErrInvalid, g.After, g.Last)
		}
		end = g.Last
	}
	if slices.ContainsFunc(d.Base, func(data []byte) bool { return len(data) > MaxAppendBytes }) {
		return fmt.Errorf("%w: a record of the base is too large", ErrInvalid)
	}
	return nil
}
