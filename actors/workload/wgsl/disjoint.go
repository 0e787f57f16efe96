package wgsl

import (
	"maps"
	"math"
	"slices"
)

// access is an array access: its index and the constraints that hold at that point.
type access struct {
	index       *affine // nil if the index is not linear
	constraints *constraints
}

// access returns the access that an index expression makes. Its index is nil if it may be out of
// bounds, because it is then clamped to the last element.
func (e *expression) access() access {
	if e.clamped && !e.constraints.inBounds(e.form, e.v.length) {
		return access{nil, e.constraints}
	}
	return access{e.form, e.constraints}
}

// disjoint reports whether it can prove that no two invocations access the same element.
//
// It treats an index as a number in a mixed radix, whose digits are the invocation ids, the loop
// variables and the constant offsets between the accesses. The index determines the ids if the
// weight of each digit exceeds the range of all lower digits together, and no id shares its digit
// with anything else. A constant offset is distributed over the digits directly above those of the
// ids, and the remainder goes to the lowest digit; this lets a kernel unroll a loop by hand. An id
// that has the same value at every access needs no digit.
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
	// Constraints help some proofs and defeat others, so try the proof both without and with them.
	unconditional := slices.Clone(accesses)
	for i := range unconditional {
		unconditional[i].constraints = nil
	}
	return provable(unconditional) || !slices.Equal(unconditional, accesses) && provable(accesses)
}

// radixView is one way to split indices into the digits of a mixed-radix number. A digit's weight
// is its place value. If stepwise is set, the digit of a loop variable counts iterations instead of
// values, which leaves space for other digits between its steps.
type radixView struct {
	accesses   []access
	ids        map[*variable]bounds // range of each id over all accesses
	stepwise   bool
	distance   []map[int64]int64 // for each access, the digits of its constant offset, keyed by place value
	digitRange map[int64]int64   // range of each digit, keyed by place value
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

// digit returns the bounds of v at access s, and the weight of v's digit. The digit is zero when v
// is at its lower bound.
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

// singleInvocation reports whether one and the same invocation makes all the accesses.
func (r *radixView) singleInvocation() bool {
	for _, b := range r.ids {
		if b.lo < b.hi {
			return false
		}
	}
	return true
}

// determinesIDs reports whether the value of an index uniquely determines the invocation ids.
func (r *radixView) determinesIDs() bool {
	if !r.split() {
		return false
	}
	lowest := int64(math.MaxInt64) // lowest weight of an id; digits below it may overlap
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

// split computes the digits of every access. It returns false if a factor is negative.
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
	var free []int64 // weights of the digits directly above those of the ids, largest first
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

// lowerDigitsRange returns the combined range of all digits whose weight is less than factor.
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
