package deleter

import (
	"hash/maphash"
	"slices"
	"time"
)

// generationSpan is the time for which erased blobs are added to one generation. It limits the number of searches in
// a lookup, and the time by which a blob is forgotten late.
const generationSpan = erasedMemory / 6

// recentErasures is a set of erased blobs that takes 8 bytes for each. It keeps fingerprints with a random seed, so
// nobody can choose two blobs that it confuses. Among ten million blobs, a lookup errs with a probability below 1e-12.
// The zero value is an empty set.
type recentErasures struct {
	generations []generation // oldest first
}

var fingerprintSeed = maphash.MakeSeed()

func fingerprint(sum [32]byte) uint64 { return maphash.Comparable(fingerprintSeed, sum) }

// A generation has the blobs that were erased from its beginning to its end.
type generation struct {
	began, ended time.Time
	fingerprints []uint64        // sorted
	storedAgain  map[uint64]bool // those of them that are no longer in the set
}

func (e *recentErasures) empty() bool { return len(e.generations) == 0 }

func (e *recentErasures) add(sums [][32]byte, now time.Time) {
	if len(sums) == 0 {
		return
	}
	if e.empty() || now.Sub(e.generations[len(e.generations)-1].began) >= generationSpan {
		e.generations = append(e.generations, generation{began: now, storedAgain: map[uint64]bool{}})
	}
	g := &e.generations[len(e.generations)-1]
	g.ended = now
	added := make([]uint64, len(sums))
	for i, sum := range sums {
		added[i] = fingerprint(sum)
		delete(g.storedAgain, added[i])
	}
	slices.Sort(added)
	g.fingerprints = merge(g.fingerprints, added)
}

// merge adds sorted values to a sorted slice. It works from the end, so it needs no further space.
func merge(into, added []uint64) []uint64 {
	old := len(into)
	into = append(into, added...)
	for to := len(into) - 1; len(added) > 0; to-- {
		if last := added[len(added)-1]; old == 0 || into[old-1] <= last {
			into[to] = last
			added = added[:len(added)-1]
		} else {
			old--
			into[to] = into[old]
		}
	}
	return into
}

func (g *generation) has(fingerprint uint64) bool {
	_, found := slices.BinarySearch(g.fingerprints, fingerprint)
	return found && !g.storedAgain[fingerprint]
}

func (e *recentErasures) has(sum [32]byte) bool {
	f := fingerprint(sum)
	return slices.ContainsFunc(e.generations, func(g generation) bool { return g.has(f) })
}

func (e *recentErasures) remove(sum [32]byte) {
	f := fingerprint(sum)
	for _, g := range e.generations {
		if g.has(f) {
			g.storedAgain[f] = true
		}
	}
}

// expire forgets the generations that ended before a time.
func (e *recentErasures) expire(before time.Time) {
	e.generations = slices.DeleteFunc(e.generations, func(g generation) bool { return g.ended.Before(before) })
}
