package pebblelog

import (
	"context"
	"hash/maphash"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// seen tells of most new streams that they are new, without asking the engine: three of seven appends of a short-lived job
// begin a stream. The desk's lock guards it.
//
// Ids that sort by time fall into a gap behind those of their kind, which one look finds, however large the log is. Hashed ids
// need filters that never miss a member, and these a scan of all streams. So the filters are made only once vain looks have
// cost as much as that scan.
type seen struct {
	gaps     [8]gap // good until the next generation is dropped
	next     int    // which of them is replaced
	streams  uint64 // about how many there are
	patience uint64 // vain looks until the filters are made; 0: they are, or never will be
	least    uint64 // patience of an empty log

	seed  maphash.Seed
	fresh *sieve                // streams that were in a generation since then; nil: there are no filters
	older atomic.Pointer[sieve] // streams that the engine had; nil until all have been read
}

const (
	// scanPerLookup is how many streams a scan reads in the time of one look that finds nothing in the cache.
	scanPerLookup = 1024
	// One vain look in forgivenPer streams does not count: gaps are found by such.
	forgivenPer = 64
)

// mostPatience is how many vain looks cost as much as the filters.
func (s *seen) mostPatience() uint64 { return s.least + s.streams/scanPerLookup }

// gap is a range [from, to) of names of which the engine has none.
type gap struct{ from, to string }

// add notes a stream that enters the young generation, and reports whether the engine may have it.
func (s *seen) add(stream string) bool {
	if s.fresh != nil {
		h, older := maphash.String(s.seed, stream), s.older.Load()
		if older != nil && older.has(h) {
			return !s.inGap(stream)
		}
		if !s.fresh.add(h) && older != nil {
			return false
		}
	}
	return !s.inGap(stream)
}

func (s *seen) inGap(stream string) bool {
	return slices.ContainsFunc(s.gaps[:], func(g gap) bool { return g.from <= stream && stream < g.to })
}

// dropped follows a generation that only the engine knows from now on.
func (s *seen) dropped(g *generation) {
	clear(s.gaps[:])
	s.streams += uint64(g.heads.used)
	if s.patience > 0 {
		s.patience = min(s.patience+uint64(g.heads.used)/forgivenPer, s.mostPatience())
	}
}

// storedHead is indexedHead for a stream that is in no generation, and about to enter one. The desk must be locked.
func (l *Log) storedHead(stream string) (head, error) {
	s := &l.desk.seen
	if !s.add(stream) {
		return head{}, nil
	}
	next, err := l.streamFrom(stream)
	if err != nil || next == stream { // a damaged neighbour does not count against this one
		return l.indexedHead(stream)
	}
	s.gaps[s.next], s.next = gap{stream, next}, (s.next+1)%len(s.gaps)
	if s.patience == 1 {
		l.makeFilters(stream)
	}
	s.patience -= min(s.patience, 1)
	return head{}, nil
}

// streamFrom is the engine's first stream that is not before this one, or a name behind all.
func (l *Log) streamFrom(stream string) (string, error) {
	next := keysEnd
	err := l.look(streamKey(nil, stream, 0), []byte(streamsEnd), func(it *pebble.Iterator) error {
		if !it.First() {
			return nil
		}
		name, _, err := parseStreamKey(it.Key())
		next = string(name)
		return err
	})
	return next, err
}

// makeFilters begins them with the streams that the engine may still lack.
func (l *Log) makeFilters(entering string) {
	if l.begin(context.Background()) != nil {
		return
	}
	d, s := &l.desk, &l.desk.seen
	s.seed, s.fresh = maphash.MakeSeed(), new(sieve)
	s.add(entering)
	for _, g := range []*generation{d.old, d.young} {
		for stream := range g.heads.byKey {
			s.add(stream)
		}
	}
	go l.learn(s.streams)
}

// learn reads the streams that are in the engine, about so many. It runs in a goroutine of its own, which ends with the log.
func (l *Log) learn(streams uint64) {
	defer l.calls.Done()
	older := new(sieve)
	older.grow(int(min(streams+streams/16, maxSieve))) // more come meanwhile, and one too many would triple its size
	err := eachKey(l.db, streamPrefix, streamsEnd, func(k, _ []byte) error {
		stream, rev, err := parseStreamKey(k)
		if err == nil && rev == 0 {
			older.add(maphash.Bytes(l.desk.seen.seed, stream))
		}
		if l.isClosed() {
			return errLeft
		}
		return err
	})
	if err == nil { // whoever needs a damaged stream reports it
		l.desk.seen.older.Store(older)
	}
}
