package kurrenttest

import (
	"context"
	"encoding/json"
	"iter"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
)

const (
	firstOffset    = 548 // the position of the first event of a new database
	recordOverhead = 96  // the bytes that a record takes in addition to its names, data and metadata
)

var allEvents = events.Filter{Types: []string{""}}

// store is a log in memory, with the byte offset of each event. An index is an event's position in
// mem, which counts from 1.
type store struct {
	mem *memlog.Log

	mu        sync.Mutex        // guards the following fields
	offsets   []events.Position // by index; the last entry is the offset of the next event
	scavenged map[events.Position]bool
}

// newStore returns a store with the events of a new database.
func newStore(t testing.TB) *store {
	s := &store{mem: memlog.New(), offsets: []events.Position{0, firstOffset}, scavenged: map[events.Position]bool{}}
	for i, e := range [][3]string{
		{"$$$scavenges", "$metadata", `{"$maxAge":2592000,"$acl":{"$r":"$ops"}}`},
		{"$user-admin", "$UserCreated", `{"loginName":"admin","groups":["$admins"]}`},
		{"$user-ops", "$UserCreated", `{"loginName":"ops","groups":["$ops"]}`},
		{"$users", "$User", "admin"},
		{"$users", "$User", "ops"},
	} {
		d := events.Draft{ID: events.ID{0xdb, byte(i)}, Type: e[1], JSON: json.Valid([]byte(e[2])), Data: []byte(e[2])}
		if _, err := s.mem.Append(context.Background(), e[0], events.Any, d); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// table returns the offsets, including those of all events that mem has now. The result's entries
// never change.
func (s *store) table() []events.Position {
	s.mu.Lock()
	defer s.mu.Unlock()
	for r := range s.mem.ReadAll(context.Background(), events.Position(len(s.offsets)-2), allEvents) { // mem is never closed.
		size := recordOverhead + len(r.Stream) + len(r.Type) + len(r.Data) + len(r.Meta)
		s.offsets = append(s.offsets, s.offsets[r.Pos]+events.Position(size))
	}
	return s.offsets
}

func (s *store) offset(index events.Position) events.Position { return s.table()[index] }

// index returns the index of the last event that starts at or before an offset, or 0.
func (s *store) index(offset events.Position) events.Position {
	all := s.table()
	i, found := slices.BinarySearch(all[:len(all)-1], offset)
	if !found {
		i--
	}
	return events.Position(i)
}

func (s *store) head() events.Position { return s.offset(s.index(math.MaxUint64)) }

// startsRecord reports whether an offset is the start of a record or the end of the log.
func (s *store) startsRecord(offset events.Position) bool {
	_, found := slices.BinarySearch(s.table(), offset)
	return found
}

// place replaces the index of a record with its offset. It returns false for a scavenged record.
func (s *store) place(r *events.Record) bool {
	index := r.Pos
	r.Pos = s.offset(index)
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.scavenged[index]
}

// scavenge removes the events that their stream no longer shows, as far as remove accepts their index.
func (s *store) scavenge(remove func(index events.Position) bool) {
	indexes, last := map[string][]events.Position{}, map[string]events.Record{}
	for r := range s.mem.ReadAll(context.Background(), 0, allEvents) {
		indexes[r.Stream] = append(indexes[r.Stream], r.Pos)
		last[r.Stream] = r
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for stream, all := range indexes {
		for _, index := range all[:obsolete(stream, uint64(len(all)), last)] {
			s.scavenged[index] = s.scavenged[index] || remove(index)
		}
	}
}

// obsolete returns how many of a stream's events a scavenge removes, given the last event of every stream.
func obsolete(stream string, count uint64, last map[string]events.Record) uint64 {
	const tombstone = "$streamDeleted"
	of, isMetadata := strings.CutPrefix(stream, "$$")
	switch {
	case isMetadata && last[of].Type == tombstone:
		return count
	case isMetadata, last[stream].Type == tombstone:
		return count - 1
	}
	var limits struct {
		MaxCount uint64 `json:"$maxCount"`
		Before   uint64 `json:"$tb"`
	}
	_ = json.Unmarshal(last["$$"+stream].Data, &limits) // Servers treat malformed metadata as empty.
	first := limits.Before
	if limits.MaxCount > 0 && count > limits.MaxCount {
		first = max(first, count-limits.MaxCount)
	}
	return min(first, count-1)
}

// view is the events.Log of a store, with offsets as positions. Its reads show only the events that
// the function from visible accepts; its tails show all.
type view struct {
	s       *store
	visible func() func(*events.Record) bool
}

func everything() func(*events.Record) bool { return func(*events.Record) bool { return true } }

func (v view) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	at, err := v.s.mem.Append(ctx, stream, want, evs...)
	at.Pos = v.s.offset(at.Pos)
	return at, err
}

func (v view) Tombstone(ctx context.Context, stream string, want events.Expect, last events.Draft) (events.Appended, error) {
	at, err := v.s.mem.Tombstone(ctx, stream, want, last)
	at.Pos = v.s.offset(at.Pos)
	return at, err
}

func (v view) Delete(ctx context.Context, stream string, want events.Expect) error {
	return v.s.mem.Delete(ctx, stream, want)
}

func (v view) Close() error { return nil }

func (v view) Head(ctx context.Context) (events.Position, error) {
	for r, err := range v.ReadAllBack(ctx, math.MaxUint64, allEvents) {
		return r.Pos, err
	}
	return 0, nil
}

func (v view) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		count := 0
		for r, err := range v.placed(v.s.mem.Read(ctx, stream, events.Span{From: span.From, Back: span.Back})) {
			if count++; !yield(r, err) || count == span.Limit {
				return
			}
		}
		if count == 0 && (span.Back || span.From == 0) {
			yield(events.Record{}, events.ErrNotFound)
		}
	}
}

func (v view) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return v.placed(v.s.mem.ReadAll(ctx, v.s.index(after), f))
}

func (v view) ReadAllBack(ctx context.Context, before events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return v.placed(v.s.mem.ReadAllBack(ctx, v.s.index(max(before, 1)-1)+1, f))
}

// placed yields the visible records of a read of mem.
func (v view) placed(records iter.Seq2[events.Record, error]) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		visible := v.visible()
		for r, err := range records {
			if (err != nil || v.s.place(&r) && visible(&r)) && !yield(r, err) {
				return
			}
		}
	}
}

func (v view) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return func(yield func(events.Tick, error) bool) {
		for tick, err := range v.s.mem.Tail(ctx, v.s.index(after), f) {
			tick.Pos = v.s.offset(tick.Pos)
			if tick.Event != nil && !v.s.place(tick.Event) {
				continue
			}
			if !yield(tick, err) {
				return
			}
		}
	}
}
