package pebblelog

import (
	"context"
	"fmt"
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
	drops    uint64 // generations dropped so far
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
	s.drops++
	s.streams += uint64(g.heads.used)
	if s.patience > 0 {
		s.patience = min(s.patience+uint64(g.heads.used)/forgivenPer, s.mostPatience())
	}
}

// lookup is what the engine knows of a stream that is in no generation.
type lookup struct {
	head head
	gap  gap // begins with the stream if the engine lacks it, else zero
}

// lookUp reads the engine. It does not need the desk's lock.
func (l *Log) lookUp(stream string) (found lookup, err error) {
	next, err := l.streamFrom(stream)
	if err == nil && next != stream {
		return lookup{head: head{stream: stream}, gap: gap{stream, next}}, nil
	}
	if found.head, err = l.indexedHead(stream); err != nil { // a damaged neighbour does not count against this stream
		return found, fmt.Errorf("event log: stream %q: %w", stream, err)
	}
	return found, nil
}

// admit puts a stream that was looked up into the young generation, unless another call has done so. The desk must be locked,
// and no generation may have been dropped since the lookup began.
func (l *Log) admit(found lookup) {
	d, s, stream := &l.desk, &l.desk.seen, found.head.stream
	if d.inMemory(stream) {
		return
	}
	d.addHead(&found.head)
	s.add(stream) // the filters may have been made during the lookup
	if found.gap == (gap{}) || s.inGap(stream) {
		return
	}
	s.gaps[s.next], s.next = found.gap, (s.next+1)%len(s.gaps)
	if s.patience == 1 {
		l.makeFilters()
	}
	s.patience -= min(s.patience, 1)
}

// enterWith is enter for a call that judges streams: when it returns nil, each stream's head is in a generation. It reads the
// engine with the desk unlocked, so that a slow read delays no other append and no commit.
func (l *Log) enterWith(ctx context.Context, parts []part) error {
	d := &l.desk
	var found []lookup
	var drops uint64
	for {
		if err := l.enter(ctx); err != nil {
			return err
		}
		if drops == d.seen.drops { // otherwise the engine may have learned more about these streams
			for _, f := range found {
				l.admit(f)
			}
		}
		var unknown []string
		for i := range parts {
			if stream := parts[i].Stream; !d.resolve(stream) {
				unknown = append(unknown, stream)
			}
		}
		if len(unknown) == 0 {
			return nil
		}
		drops = d.seen.drops
		d.mu.Unlock()
		var err error
		if found, err = l.lookUpAll(ctx, unknown); err != nil {
			return err
		}
	}
}

// resolve reports whether a stream's head is known without the engine. The desk must be locked.
func (d *desk) resolve(stream string) bool {
	if d.inMemory(stream) {
		return true
	}
	if d.seen.add(stream) {
		return false
	}
	d.addHead(&head{stream: stream})
	return true
}

func (l *Log) lookUpAll(ctx context.Context, streams []string) (found []lookup, err error) {
	if err := l.begin(ctx); err != nil {
		return nil, err
	}
	defer l.calls.Done()
	found = make([]lookup, len(streams))
	for i, stream := range streams {
		if found[i], err = l.lookUp(stream); err != nil {
			return nil, err
		}
	}
	return found, nil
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
func (l *Log) makeFilters() {
	if l.begin(context.Background()) != nil {
		return
	}
	d, s := &l.desk, &l.desk.seen
	s.seed, s.fresh = maphash.MakeSeed(), new(sieve)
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
