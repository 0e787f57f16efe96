package kernel

import (
	"maps"
	"math"
	"slices"
)

// spot is the index of something that is touched, and what is known where that happens.
type access struct {
	index       *affine // nil if it is not linear
	constraints *constraints
}

// spot returns no index that may lie outside: it is the last element's then.
func (e *expression) access() access {
	if e.clamped && !e.constraints.inBounds(e.form, e.v.length) {
		return access{nil, e.constraints}
	}
	return access{e.form, e.constraints}
}

// apart proves that no two invocations touch the same element. An index is read as a number in a mixed radix: ids, loop
// variables and the distance between the indices are its digits. It tells the ids if each digit counts for more than all lower
// ones together, and no id shares its digit. A distance goes into the digits that follow those of ids, and what remains into the
// lowest: so a text may write out what a loop would do. An id that is the same wherever something is touched needs no digit.
func disjoint(accesses []access, ids []*variable) bool {
	if newRadixView(accesses, ids, false).singleInvocation() {
		return true
	}
	if slices.ContainsFunc(accesses, func(s access) bool { return s.index == nil }) {
		return false
	}
	provable := func(accesses []access) bool {
		return newRadixView(accesses, ids, false).determinesIDs() || newRadixView(accesses, ids, true).determinesIDs()
	}
	unconditional := slices.Clone(accesses) // what is known helps one reading, and spoils another one
	for i := range unconditional {
		unconditional[i].constraints = nil
	}
	return provable(unconditional) || !slices.Equal(unconditional, accesses) && provable(accesses)
}

// reading is one way to read indices. Stepwise, a loop variable's digit counts turns, which leaves room between them.
type radixView struct {
	accesses   []access
	ids        map[*variable]bounds // in all spots together
	stepwise   bool
	distance   []map[int64]int64 // in each spot's digits, which go by their factors
	digitRange map[int64]int64   // how much a digit can differ
}

func newRadixView(accesses []access, ids []*variable, stepwise bool) *radixView {
	r := &radixView{accesses: accesses, ids: map[*variable]bounds{}, stepwise: stepwise, digitRange: map[int64]int64{}}
	for _, id := range ids {
		all := accesses[0].constraints.boundsOf(id)
		for _, s := range accesses {
			here := s.constraints.boundsOf(id)
			all = bounds{min(all.lo, here.lo), max(all.hi, here.hi)}
		}
		r.ids[id] = all
	}
	return r
}

// digit returns what a variable can be, from the zero of its digit on, and the digit's factor.
func (r *radixView) digit(s access, v *variable) (b bounds, factor int64) {
	factor = s.index.terms[v]
	b, id := r.ids[v]
	if !id {
		b = s.constraints.boundsOf(v)
	}
	if r.stepwise {
		factor *= max(v.step, 1)
	}
	return b, factor
}

// alone tells whether a single invocation comes to all spots.
func (r *radixView) singleInvocation() bool {
	for _, b := range r.ids {
		if b.lo < b.hi {
			return false
		}
	}
	return true
}

// tells tells whether the digits tell the ids.
func (r *radixView) determinesIDs() bool {
	if !r.split() {
		return false
	}
	lowest := int64(math.MaxInt64) // digit of an id: those below need not be told
	for id, b := range r.ids {
		if b.lo == b.hi {
			continue
		}
		factor := r.accesses[0].index.terms[id]
		for _, s := range r.accesses {
			if s.index.terms[id] != factor {
				return false
			}
		}
		if factor == 0 || r.digitRange[factor] > 0 {
			return false
		}
		r.digitRange[factor] = b.hi - b.lo
		lowest = min(lowest, factor)
	}
	var below int64
	for _, factor := range slices.Sorted(maps.Keys(r.digitRange)) {
		if r.digitRange[factor] > 0 && factor >= lowest && factor <= below {
			if below = r.lowerDigitsRange(factor); factor <= below {
				return false
			}
		}
		below += factor * r.digitRange[factor]
	}
	return true
}

// split finds the digits. There are none for negative factors.
func (r *radixView) split() bool {
	starts, minStart := make([]int64, len(r.accesses)), int64(math.MaxInt64)
	for i, s := range r.accesses {
		starts[i] = s.index.base
		for v, factor := range s.index.terms {
			b, _ := r.digit(s, v)
			starts[i] += factor * b.lo
		}
		minStart = min(minStart, starts[i])
	}
	var free []int64 // factors of digits that follow an id's, the largest first
	for id, b := range r.ids {
		if factor := r.accesses[0].index.terms[id]; factor > 0 && b.hi > b.lo {
			free = append(free, factor*(b.hi-b.lo+1))
		}
	}
	slices.Sort(free)
	slices.Reverse(free)
	for i, s := range r.accesses {
		distance, rest := map[int64]int64{}, starts[i]-minStart
		for _, factor := range free {
			distance[factor] += rest / factor
			rest %= factor
		}
		distance[1] += rest
		r.distance = append(r.distance, distance)
		ranges := maps.Clone(distance)
		for v, one := range s.index.terms {
			b, factor := r.digit(s, v)
			switch _, id := r.ids[v]; {
			case b.lo == b.hi:
			case factor < 0:
				return false
			case !id:
				ranges[factor] += (b.hi - b.lo) / (factor / one)
			}
		}
		for factor, n := range ranges {
			r.digitRange[factor] = max(r.digitRange[factor], n)
		}
	}
	return true
}

// below is how much the lower digits together can differ.
func (r *radixView) lowerDigitsRange(factor int64) int64 {
	lo, hi := int64(math.MaxInt64), int64(math.MinInt64)
	for i, s := range r.accesses {
		sum := &affine{terms: map[*variable]int64{}}
		for v, one := range s.index.terms {
			if b, own := r.digit(s, v); b.lo < b.hi && own < factor {
				sum.terms[v] = one
				sum.base -= one * b.lo
			}
		}
		for own, n := range r.distance[i] {
			if own < factor {
				sum.base += own * n
			}
		}
		low, high := s.constraints.span(sum)
		lo, hi = min(lo, low), max(hi, high)
	}
	return hi - lo
}
