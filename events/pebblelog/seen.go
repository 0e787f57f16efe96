package pebblelog

import (
	"hash/maphash"
	"math/bits"
	"sync/atomic"
)

// seen tells of most streams that never existed that they never did, without asking the engine: three of seven appends
// of a short-lived job begin a stream. It is a set of filters that never miss a member (Bloom filters): the streams of
// this process, and those that the log held when it was opened, which are read in the background.
type seen struct {
	seed  maphash.Seed
	fresh sieve                 // streams looked at since the log was opened; guarded by the desk's lock
	older atomic.Pointer[sieve] // streams of before; nil until all have been read
}

func (s *seen) init() { s.seed = maphash.MakeSeed() }

// add notes a stream, and reports whether it may have been there before.
func (s *seen) add(stream string) bool {
	h, older := maphash.String(s.seed, stream), s.older.Load()
	return older != nil && older.has(h) || s.fresh.add(h) || older == nil
}

// learn reads the streams that are in the engine, about so many. It runs in a goroutine of its own, which ends with the log.
func (l *Log) learn(streams uint64) {
	defer l.calls.Done()
	older := new(sieve)
	older.grow(int(min(streams, maxSieve)))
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

// sieve is a set of hashes that grows by layers. A member's bits lie in one cache line of a layer (Putze, Sanders and
// Singler, 2007). When it is full it claims to have everything.
type sieve struct {
	layers [][]line
	size   int // members that all layers take
	room   int // members that the last layer still takes
	full   bool
}

type line [8]uint64

const (
	lineMembers = 42 // 12 bits each: one stranger in 200 passes a layer
	firstSieve  = 1 << 18
	maxSieve    = 1 << 26 // members; 100 MB
)

// pattern is a bit in each word of a line.
func pattern(h uint64) (p line) {
	h = (h ^ h>>32) * 0x9e3779b97f4a7c15
	for i := range p {
		p[i], h = 1<<(h>>58), h<<6
	}
	return p
}

func lineOf(layer []line, h uint64) *line {
	at, _ := bits.Mul64(h, uint64(len(layer)))
	return &layer[at]
}

func (s *sieve) has(h uint64) bool {
	p := pattern(h)
	for _, layer := range s.layers {
		var missing uint64
		for i, word := range lineOf(layer, h) {
			missing |= p[i] &^ word
		}
		if missing == 0 {
			return true
		}
	}
	return s.full
}

// add reports whether the sieve had the hash.
func (s *sieve) add(h uint64) bool {
	if s.has(h) {
		return true
	}
	if s.room == 0 && s.size >= maxSieve {
		s.layers, s.full = nil, true
		return false
	}
	if s.room == 0 {
		s.grow(min(max(2*s.size, firstSieve), maxSieve-s.size))
	}
	s.room--
	l := lineOf(s.layers[len(s.layers)-1], h)
	for i, bit := range pattern(h) {
		l[i] |= bit
	}
	return false
}

func (s *sieve) grow(members int) {
	s.layers, s.size, s.room = append(s.layers, make([]line, 1+members/lineMembers)), s.size+members, members
}
