package memlog

import (
	"context"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/events"
)

// Drop implements [events.Dropper]. Readers use the slice of records without the lock, so it works on a copy.
func (l *Log) Drop(ctx context.Context, d events.Drop) error {
	if err := d.Check(); err != nil {
		return err
	}
	if err := l.beginCall(ctx); err != nil {
		return err
	}
	defer l.calls.Done()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !d.Follows(l.drops) {
		return fmt.Errorf("%w: drop %d follows drop %d", events.ErrConflict, d.Number, l.drops)
	}
	announces := len(d.Announcement.Events) > 0
	if err := l.conflict(d.Announcement); err != nil && announces {
		return err
	}
	cut, err := l.indexesOfCuts(d.Cuts)
	if err != nil {
		return err
	}
	records, err := withGaps(l.records, cut, d)
	if err != nil {
		return err
	}
	l.records = records
	l.drops = d.Number
	l.applyCuts(d.Cuts)
	l.base = nil
	for rev, data := range d.Base {
		l.base = append(l.base, events.BaseRecord(d.Number, uint64(rev), slices.Clone(data)))
	}
	if announces {
		l.add(d.Announcement, now())
		l.wakeTails()
	}
	return nil
}

// indexesOfCuts returns the indexes of the records that the cuts remove. l.mu must be held.
func (l *Log) indexesOfCuts(cuts []events.Cut) (map[int]bool, error) {
	cut := map[int]bool{}
	for _, c := range cuts {
		s := l.streams[c.Stream]
		if s == nil && !c.Whole {
			continue
		}
		if !s.exists() || c.Whole != (c.Keep == uint64(len(s.indexes))) || c.Keep > uint64(len(s.indexes)) {
			return nil, fmt.Errorf("%w: stream %q cannot be cut at revision %d", events.ErrConflict, c.Stream, c.Keep)
		}
		for _, index := range s.indexes[:c.Keep] {
			if index != droppedIndex {
				cut[index] = true
			}
		}
	}
	return cut, nil
}

// withGaps returns a copy of the records in which the gaps of a drop have replaced those that are cut.
func withGaps(records []events.Record, cut map[int]bool, d events.Drop) ([]events.Record, error) {
	records = slices.Clone(records)
	covered := 0
	for _, g := range d.Gaps {
		if uint64(g.Last) > uint64(len(records)) || isDropped(&records[g.Last-1]) {
			return nil, fmt.Errorf("%w: no record has position %d", events.ErrInvalid, g.Last)
		}
		for i := int(g.After); i < int(g.Last); i++ {
			switch r := &records[i]; {
			case cut[i]:
				covered++
			case !isDropped(r) && !r.IsGap():
				return nil, fmt.Errorf("%w: a gap covers position %d, which is not cut", events.ErrInvalid, r.Pos)
			}
			records[i] = events.Record{Pos: events.Position(i + 1)}
		}
		g.Data = slices.Clone(g.Data)
		records[g.Last-1] = g.Record(d.Number)
	}
	if covered != len(cut) {
		return nil, fmt.Errorf("%w: the gaps cover %d of the %d records that are cut", events.ErrInvalid, covered, len(cut))
	}
	return records, nil
}

// applyCuts updates the streams after their records were replaced. l.mu must be held.
func (l *Log) applyCuts(cuts []events.Cut) {
	for _, c := range cuts {
		if c.Whole {
			delete(l.streams, c.Stream)
			continue
		}
		truncated := &stream{indexes: slices.Repeat([]int{droppedIndex}, int(c.Keep)), hidden: int(c.Keep)}
		if s := l.streams[c.Stream]; s != nil {
			truncated.indexes = append(truncated.indexes, s.indexes[c.Keep:]...)
			truncated.hidden = max(truncated.hidden, s.hidden)
		}
		l.streams[c.Stream] = truncated
	}
}

// droppedIndex is the index of a revision whose record was dropped.
const droppedIndex = -1

// isDropped reports whether r only keeps the place of a dropped record.
func isDropped(r *events.Record) bool { return r.Stream == "" }

// matches reports whether a read of the whole log yields r.
func matches(f *events.Filter, r *events.Record) bool {
	return !isDropped(r) && f.Match(r.Stream, r.Type)
}

// streamToRead returns a stream, and the records to which its indexes refer. l.mu must be held.
func (l *Log) streamToRead(name string) (*stream, []events.Record) {
	if name != events.BaseStream {
		return l.streams[name], l.records
	}
	s := new(stream)
	for i := range l.base {
		s.indexes = append(s.indexes, i)
	}
	return s, l.base
}
