package holdings

import (
	"bytes"
	"iter"
	"slices"
)

// maxEffects is the number of effects that a planner holds in memory, which is 92 MB. A job has about two.
const maxEffects = 1 << 21

// An effect counts the references to a blob that a deletion has yet to remove, apart from claims.
type effect struct {
	sum  [32]byte
	refs uint32
	work uint32 // of these, the number by which the work of tenants holds it
	own  uint32 // of these, the number of the deletion's tenant
}

func compareEffects(a, b effect) int { return bytes.Compare(a.sum[:], b.sum[:]) }

// totalEffects yields the total of each blob's effects, in the order of the hashes. It holds at most limit effects,
// which must be at least 2. If there are more blobs, it repeats all for each range of hashes that fits. It writes
// nothing, because it must also work on a full disk.
func totalEffects(all func(add func(effect)), limit int) iter.Seq[effect] {
	return func(yield func(effect) bool) {
		var held []effect
		var first effect
		for more := true; more; {
			more = false
			var end effect // the first hash of the next range, if there is one
			held = held[:0]
			all(func(e effect) {
				if compareEffects(e, first) < 0 || more && compareEffects(e, end) >= 0 {
					return
				}
				held = append(held, e)
				if len(held) < limit {
					return
				}
				held = combine(held)
				if keep := limit * 3 / 4; len(held) > keep {
					more = true
					end = held[keep]
					held = held[:keep]
				}
			})
			for _, e := range combine(held) {
				if !yield(e) {
					return
				}
			}
			first = end
		}
	}
}

// combine sorts effects, and adds up those of each blob.
func combine(effects []effect) []effect {
	slices.SortFunc(effects, compareEffects)
	combined := effects[:0]
	for _, e := range effects {
		if len(combined) == 0 || combined[len(combined)-1].sum != e.sum {
			combined = append(combined, e)
			continue
		}
		last := &combined[len(combined)-1]
		last.refs += e.refs
		last.work += e.work
		last.own += e.own
	}
	return combined
}

// withBlobs adds an empty effect for each of the blobs that has none. Both must be in the order of the hashes.
func withBlobs(effects iter.Seq[effect], sums iter.Seq2[string, string]) iter.Seq[effect] {
	return func(yield func(effect) bool) {
		next, stop := iter.Pull(effects)
		defer stop()
		e, more := next()
		for _, sum := range sums {
			current := effect{sum: array(sum)}
			for ; more && compareEffects(e, current) <= 0; e, more = next() {
				if e.sum == current.sum {
					current = e
				} else if !yield(e) {
					return
				}
			}
			if !yield(current) {
				return
			}
		}
		for more && yield(e) {
			e, more = next()
		}
	}
}
