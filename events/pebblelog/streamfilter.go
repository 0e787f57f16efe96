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
type streamFilter struct {
	gaps       [8]gap // good until the next generation is dropped
	nextGap    int    // which of them is replaced
	drops      uint64 // generations dropped so far
	streams    uint64 // about how many there are
	missBudget uint64 // vain looks until the filters are made; 0: they are, or never will be
	baseBudget uint64 // patience of an empty log

	seed    maphash.Seed
	recent  *bloomFilter                // streams that were in a generation since then; nil: there are no filters
	indexed atomic.Pointer[bloomFilter] // streams that the engine had; nil until all have been read
}

const (
	// scanPerLookup is how many streams a scan reads in the time of one look that finds nothing in the cache.
	scanPerLookup = 1024
	// One vain look in forgivenPer streams does not count: gaps are found by such.
	streamsPerFreeMiss = 64
)

// mostPatience is how many vain looks cost as much as the filters.
func (s *streamFilter) maxMissBudget() uint64 { return s.baseBudget + s.streams/scanPerLookup }

// gap is a range [from, to) of names of which the engine has none.
type gap struct{ from, to string }

// add notes a stream that enters the young generation, and reports whether the engine may have it.
func (s *streamFilter) add(stream string) bool {
	if s.recent != nil {
		h, indexed := maphash.String(s.seed, stream), s.indexed.Load()
		if indexed != nil && indexed.has(h) {
			return !s.inGap(stream)
		}
		if !s.recent.add(h) && indexed != nil {
			return false
		}
	}
	return !s.inGap(stream)
}

func (s *streamFilter) inGap(stream string) bool {
	return slices.ContainsFunc(s.gaps[:], func(g gap) bool { return g.from <= stream && stream < g.to })
}

// dropped follows a generation that only the engine knows from now on.
func (s *streamFilter) generationDropped(g *generation) {
	clear(s.gaps[:])
	s.drops++
	s.streams += uint64(g.heads.used)
	if s.missBudget > 0 {
		s.missBudget = min(s.missBudget+uint64(g.heads.used)/streamsPerFreeMiss, s.maxMissBudget())
	}
}

// lookup is what the engine knows of a stream that is in no generation.
type lookup struct {
	head head
	gap  gap // begins with the stream if the engine lacks it, else zero
}

// lookUp reads the engine. It does not need the desk's lock.
func (l *Log) lookUp(stream string) (found lookup, err error) {
	next, err := l.firstStreamFrom(stream)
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
func (l *Log) installLookup(found lookup) {
	seq, s, stream := &l.seq, &l.seq.filter, found.head.stream
	if seq.inMemory(stream) {
		return
	}
	seq.addHead(&found.head)
	s.add(stream) // the filters may have been made during the lookup
	if found.gap == (gap{}) || s.inGap(stream) {
		return
	}
	s.gaps[s.nextGap], s.nextGap = found.gap, (s.nextGap+1)%len(s.gaps)
	if s.missBudget == 1 {
		l.buildBloomFilters()
	}
	s.missBudget -= min(s.missBudget, 1)
}

// enterWith is enter for a call that judges streams: when it returns nil, each stream's head is in a generation. It reads the
// engine with the desk unlocked, so that a slow read delays no other append and no commit.
func (l *Log) lockWithHeads(ctx context.Context, parts []part) error {
	seq := &l.seq
	var found []lookup
	var drops uint64
	for {
		if err := l.lockForWrite(ctx); err != nil {
			return err
		}
		if drops == seq.filter.drops { // otherwise the engine may have learned more about these streams
			for _, f := range found {
				l.installLookup(f)
			}
		}
		var unknown []string
		for i := range parts {
			if stream := parts[i].Stream; !seq.resolveInMemory(stream) {
				unknown = append(unknown, stream)
			}
		}
		if len(unknown) == 0 {
			return nil
		}
		drops = seq.filter.drops
		seq.mu.Unlock()
		var err error
		if found, err = l.lookUpAll(ctx, unknown); err != nil {
			return err
		}
	}
}

// resolve reports whether a stream's head is known without the engine. The desk must be locked.
func (seq *sequencer) resolveInMemory(stream string) bool {
	if seq.inMemory(stream) {
		return true
	}
	if seq.filter.add(stream) {
		return false
	}
	seq.addHead(&head{stream: stream})
	return true
}

func (l *Log) lookUpAll(ctx context.Context, streams []string) (found []lookup, err error) {
	if err := l.beginCall(ctx); err != nil {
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
func (l *Log) firstStreamFrom(stream string) (string, error) {
	next := keysEnd
	err := l.withIterator(streamKey(nil, stream, 0), []byte(streamsEnd), func(it *pebble.Iterator) error {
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
func (l *Log) buildBloomFilters() {
	if l.beginCall(context.Background()) != nil {
		return
	}
	seq, s := &l.seq, &l.seq.filter
	s.seed, s.recent = maphash.MakeSeed(), new(bloomFilter)
	for _, g := range []*generation{seq.previous, seq.active} {
		for stream := range g.heads.byKey {
			s.add(stream)
		}
	}
	go l.scanIndexedStreams(s.streams)
}

// learn reads the streams that are in the engine, about so many. It runs in a goroutine of its own, which ends with the log.
func (l *Log) scanIndexedStreams(streams uint64) {
	defer l.calls.Done()
	indexed := new(bloomFilter)
	indexed.grow(int(min(streams+streams/16, maxBloomMembers))) // more come meanwhile, and one too many would triple its size
	err := eachKey(l.db, streamPrefix, streamsEnd, func(k, _ []byte) error {
		stream, rev, err := parseStreamKey(k)
		if err == nil && rev == 0 {
			indexed.add(maphash.Bytes(l.seq.filter.seed, stream))
		}
		if l.isClosed() {
			return errStopIteration
		}
		return err
	})
	if err == nil { // whoever needs a damaged stream reports it
		l.seq.filter.indexed.Store(indexed)
	}
}
