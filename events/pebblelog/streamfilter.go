package pebblelog

import (
	"context"
	"hash/maphash"
	"slices"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/events"
)

// A streamFilter recognises most new streams as new without reading Pebble. This matters because
// three of the seven appends of a short-lived job create a stream. The sequencer's lock guards all
// fields except indexed.
//
// It uses two techniques. A new stream whose ID sorts by time falls into a gap, the empty key range
// after the existing streams with the same prefix. One lookup finds that gap, however large the log
// is, and the filter remembers it. Streams with hashed IDs need Bloom filters, and building those
// requires a scan of all streams. The filters are therefore built only after misses (lookups that
// find no stream) have cost as much as that scan.
type streamFilter struct {
	gaps       [8]gap // known empty key ranges; cleared when a generation is dropped from memory
	nextGap    int    // index of the gap to replace next
	drops      uint64 // number of generations dropped and of calls of Log.Drop so far
	streams    uint64 // estimated number of streams
	missBudget uint64 // misses left until the Bloom filters are built; 0 if they are built or disabled
	baseBudget uint64 // missBudget of an empty log

	seed maphash.Seed
	// recent holds the streams that have been in memory since buildBloomFilters ran. It is nil
	// before that.
	recent  *bloomFilter
	indexed atomic.Pointer[bloomFilter] // streams found by the scan of Pebble; nil until the scan completes
}

const (
	// scanPerLookup is the number of streams that a scan reads in the time of one lookup that
	// misses the cache.
	scanPerLookup = 1024
	// streamsPerFreeMiss is the number of streams written to the index for which missBudget regains
	// one miss. Time-sorted IDs also cause an occasional miss, to find their gap, and those misses
	// alone should not trigger the building of the Bloom filters.
	streamsPerFreeMiss = 64
)

// startCountingMisses sets the budget for a log with the given number of streams. The budget is zero
// until then, so the lookups of recovery never start a scan.
func (s *streamFilter) startCountingMisses(streams, baseBudget uint64) {
	s.streams = streams
	s.baseBudget = baseBudget
	s.missBudget = s.maxMissBudget()
}

// maxMissBudget returns the number of misses that cost as much as building the Bloom filters.
func (s *streamFilter) maxMissBudget() uint64 { return s.baseBudget + s.streams/scanPerLookup }

// A gap is a range [from, to) of stream names that has no entries in Pebble.
type gap struct{ from, to string }

// add records a stream that is entering the active generation, and reports whether Pebble may
// contain it.
//
// A wrong true costs one lookup, but a wrong false would start an existing stream again at revision
// 0. Once the scan has completed, every stream is in indexed or in recent, so a stream in neither
// is new. Until then, only a gap can show that.
func (s *streamFilter) add(stream string) bool {
	if s.recent != nil {
		h := maphash.String(s.seed, stream)
		indexed := s.indexed.Load()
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

// generationDropped updates the filter when g is dropped from memory. The gaps are cleared because
// g's streams, which are now only in Pebble, may fall into them.
func (s *streamFilter) generationDropped(g *generation) {
	clear(s.gaps[:])
	s.drops++
	s.streams += uint64(g.heads.used)
	if s.missBudget > 0 {
		s.missBudget = min(s.missBudget+uint64(g.heads.used)/streamsPerFreeMiss, s.maxMissBudget())
	}
}

// streamsChanged updates the filter after a drop has written to Pebble. A cut may have created its stream.
func (s *streamFilter) streamsChanged(cuts []events.Cut) {
	for _, c := range cuts {
		if c.Whole {
			s.streams -= min(s.streams, 1)
		} else {
			s.add(c.Stream)
		}
	}
	clear(s.gaps[:])
	s.drops++
}

// discardBloomFilters lets the Bloom filters be built again, without the streams that were dropped. It does nothing
// during a scan. The sequencer must not be locked.
func (seq *sequencer) discardBloomFilters() {
	seq.mu.Lock()
	defer seq.mu.Unlock()
	if s := &seq.filter; s.indexed.Swap(nil) != nil {
		s.recent = nil
		s.missBudget = s.maxMissBudget()
	}
}

// installLookup adds a looked-up stream to the active generation, unless another call has already
// done so. The sequencer must be locked, and no generation may have been dropped since the lookup
// began.
//
// Another call may have appended to the stream during the lookup. Its head is then still in memory
// and takes precedence, unless its generation was dropped.
func (seq *sequencer) installLookup(found lookup) {
	s := &seq.filter
	stream := found.head.stream
	if seq.inMemory(stream) {
		return
	}
	seq.addHead(&found.head)
	s.add(stream) // buildBloomFilters may have run during the lookup, and would then have missed this stream.
	if found.gap == (gap{}) || s.inGap(stream) {
		return
	}
	s.gaps[s.nextGap], s.nextGap = found.gap, (s.nextGap+1)%len(s.gaps)
	if s.missBudget == 1 {
		seq.buildBloomFilters()
	}
	s.missBudget -= min(s.missBudget, 1)
}

// lockWithHeads is like lockForWrite, but also ensures that the head of each part's stream is in
// memory. It reads Pebble with the sequencer unlocked, so a slow read delays neither other appends
// nor commits.
func (seq *sequencer) lockWithHeads(ctx context.Context, parts []part) error {
	var found []lookup
	var drops uint64
	for {
		if err := seq.lockForWrite(ctx); err != nil {
			return err
		}
		if seq.frozen != nil && slices.ContainsFunc(parts, func(p part) bool { return seq.frozen[p.Stream] && !p.ofDrop }) {
			if err := seq.awaitThaw(ctx); err != nil {
				return err
			}
			continue
		}
		// If a generation was dropped or a stream was cut during the lookups, they may be stale and are repeated.
		if drops == seq.filter.drops {
			for _, f := range found {
				seq.installLookup(f)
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
		if found, err = seq.index.lookUpAll(ctx, unknown); err != nil {
			return err
		}
	}
}

// resolveInMemory reports whether the stream's head is known without reading Pebble. If the filter
// shows that the stream is new, it adds an empty head. The sequencer must be locked.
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

// buildBloomFilters adds the streams of both generations, which may not be in Pebble yet, to a new
// Bloom filter, and starts the scan of Pebble. The sequencer must be locked.
func (seq *sequencer) buildBloomFilters() {
	if seq.life.beginCall(context.Background()) != nil {
		return
	}
	s := &seq.filter
	s.seed = maphash.MakeSeed()
	s.recent = new(bloomFilter)
	for _, g := range []*generation{seq.previous, seq.active} {
		for stream := range g.heads.byKey {
			s.add(stream)
		}
	}
	go seq.scanIndexedStreams(s.streams)
}

// scanIndexedStreams builds the Bloom filter of the streams in Pebble, given an estimate of their
// number. It runs in its own goroutine and stops early if the log is closed.
//
// It does not hold the lock. The seed does not change once the goroutine has started, and the new
// filter is not modified after it is stored. A stream that reaches Pebble during the scan has been
// in memory, so streamFilter.recent has it.
func (seq *sequencer) scanIndexedStreams(streams uint64) {
	defer seq.life.endCall()
	indexed := new(bloomFilter)
	// Leave headroom for streams added during the scan, because overflowing the first layer would
	// triple the filter's size.
	indexed.grow(int(min(streams+streams/16, maxBloomMembers)))
	err := eachKey(seq.index.db, streamPrefix, streamsEnd, func(k, _ []byte) error {
		stream, _, err := parseStreamKey(k)
		if err == nil {
			indexed.add(maphash.Bytes(seq.filter.seed, stream))
		}
		if seq.life.isClosed() {
			return errStopIteration
		}
		return err
	})
	if err == nil { // A corrupt key is not reported here, but by the call that needs its stream.
		seq.filter.indexed.Store(indexed)
	}
}
