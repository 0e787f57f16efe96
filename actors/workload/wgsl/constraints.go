package wgsl

import (
	"maps"
	"math"
	"slices"
)

// constraints holds the bounds on ids and loop variables that follow from the conditions around a
// statement. No invocation reaches the statement with other values. Only comparisons of linear
// expressions that cannot wrap around are used, so conclusions about integers also hold for u32 and
// i32. A nil *constraints imposes no bounds.
type constraints struct {
	ranges map[*variable]bounds // bounds that are narrower than the variable's own
	sums   []sum
}

// bounds is a range of integers that includes both ends.
type bounds struct{ lo, hi int64 }

// sum is a linear expression in several variables, with its bounds.
type sum struct {
	form affine // normalised: base 0 and factors without a common divisor
	bounds
}

const (
	maxSums   = 8       // limit on constraints.sums, which every proof scans; the oldest are dropped
	maxFactor = 1 << 25 // limit on the result of multipleIn; a buffer has at most this many elements
)

var opposite = map[string]string{"==": "!=", "!=": "==", "<": ">=", ">=": "<", ">": "<=", "<=": ">"}

// assume returns k extended with the consequences of condition e being true or, if holds is false,
// being false.
func (k *constraints) assume(e *expression, holds bool) *constraints {
	switch {
	case e.op == "1!":
		return k.assume(e.args[0], !holds)
	case e.op == "&&" && holds, e.op == "||" && !holds:
		return k.assume(e.args[0], holds).assume(e.args[1], holds)
	case opposite[e.op] == "":
		return k
	}
	a, b := formOf(e.args[0]), formOf(e.args[1])
	if a == nil || b == nil {
		return k
	}
	op := e.op
	if !holds {
		op = opposite[op]
	}
	difference := a.plus(b, -1)
	lo, hi := k.span(difference)
	switch op {
	case "==":
		lo, hi = max(lo, 0), min(hi, 0)
	case "!=":
		if lo == 0 {
			lo = 1
		}
		if hi == 0 {
			hi = -1
		}
	case "<":
		hi = min(hi, -1)
	case "<=":
		hi = min(hi, 0)
	case ">":
		lo = max(lo, 1)
	case ">=":
		lo = max(lo, 0)
	}
	return k.addIfSatisfiable(difference, bounds{lo, hi})
}

// addIfSatisfiable returns k extended with bounds on a linear expression, or k itself if the result
// would be unsatisfiable.
func (k *constraints) addIfSatisfiable(a *affine, b bounds) *constraints {
	if more, ok := k.add(a, b); ok {
		return more
	}
	return k
}

// add returns k extended with bounds on a linear expression. It returns false if the result is
// unsatisfiable.
func (k *constraints) add(a *affine, b bounds) (more *constraints, ok bool) {
	s := sum{affine{terms: map[*variable]int64{}}, bounds{b.lo - a.base, b.hi - a.base}}
	common, all := int64(0), int64(0)
	for v, factor := range a.terms {
		if r := k.boundsOf(v); r.lo == r.hi {
			s.lo, s.hi = s.lo-factor*r.lo, s.hi-factor*r.lo
			continue
		}
		s.form.terms[v] = factor
		common, all = gcd(common, factor), all+factor
	}
	if len(s.form.terms) == 0 || a.large() {
		return k, len(s.form.terms) > 0 || s.lo <= 0 && s.hi >= 0
	}
	if all < 0 { // normalise the sign, so that x - y and y - x are the same sum
		common, s.lo, s.hi = -common, s.hi, s.lo
	}
	for v := range s.form.terms {
		s.form.terms[v] /= common
	}
	s.lo, s.hi = -floorDiv(-s.lo, common), floorDiv(s.hi, common)
	more = &constraints{ranges: map[*variable]bounds{}}
	if k != nil {
		more = &constraints{maps.Clone(k.ranges), slices.Clone(k.sums)}
	}
	same := slices.IndexFunc(more.sums, func(other sum) bool { return maps.Equal(other.form.terms, s.form.terms) })
	switch {
	case same >= 0:
		s.lo, s.hi = max(s.lo, more.sums[same].lo), min(s.hi, more.sums[same].hi)
		more.sums[same] = s
	case len(s.form.terms) > 1:
		more.sums = append(more.sums, s)
		more.sums = more.sums[max(len(more.sums)-maxSums, 0):]
	}
	if s.lo > s.hi || !more.narrow(s) {
		return nil, false
	}
	for range 2 { // Narrowing a variable by one sum can let another sum narrow further variables, so make two rounds.
		for _, s := range more.sums {
			if !more.narrow(s) {
				return nil, false
			}
		}
	}
	return more, true
}

// narrow tightens the bounds of the variables in s using the bounds of s. It returns false if a
// variable has no possible value left.
func (k *constraints) narrow(s sum) bool {
	lo, hi := k.box(&s.form)
	for v, factor := range s.form.terms {
		r := k.boundsOf(v)
		low, high := factor*r.lo, factor*r.hi
		if factor < 0 {
			low, high = high, low
		}
		// bounds of factor * v when the other variables take their extreme values
		low, high = s.lo-(hi-high), s.hi-(lo-low)
		if factor < 0 {
			low, high = high, low
		}
		r.lo, r.hi = max(r.lo, -floorDiv(-low, factor)), min(r.hi, floorDiv(high, factor))
		if step := v.step; step > 1 { // round inwards to values that the loop variable takes
			r.lo, r.hi = v.lo-floorDiv(v.lo-r.lo, step)*step, v.lo+floorDiv(r.hi-v.lo, step)*step
		}
		if r.lo > r.hi {
			return false
		}
		k.ranges[v] = r
	}
	return true
}

func (k *constraints) boundsOf(v *variable) bounds {
	if k != nil {
		if r, ok := k.ranges[v]; ok {
			return r
		}
	}
	return bounds{v.lo, v.hi}
}

// box returns the range of a, assuming that its variables are independent.
func (k *constraints) box(a *affine) (lo, hi int64) {
	lo, hi = a.base, a.base
	for v, factor := range a.terms {
		r := k.boundsOf(v)
		if factor < 0 {
			r.lo, r.hi = r.hi, r.lo
		}
		lo, hi = lo+factor*r.lo, hi+factor*r.hi
	}
	return lo, hi
}

// span returns the range of a under the constraints.
func (k *constraints) span(a *affine) (lo, hi int64) {
	if k == nil || len(k.sums) == 0 || a.large() {
		return k.box(a)
	}
	return -k.upperBound((&affine{}).plus(a, -1)), k.upperBound(a)
}

// upperBound returns an upper bound on a. Where that gives a tighter bound, it writes a as
// multiples of the expressions in k.sums, whose bounds are known, plus a remainder.
func (k *constraints) upperBound(a *affine) int64 {
	_, best := k.box(a)
	sums := int64(0)
	for _, s := range k.sums {
		factor := s.multipleIn(a)
		if factor == 0 {
			continue
		}
		rest := a.plus(&s.form, -factor)
		if rest.large() {
			continue
		}
		_, hi := k.box(rest)
		with := sums + max(factor*s.lo, factor*s.hi)
		if with+hi < best {
			best, sums, a = with+hi, with, rest
		}
	}
	return best
}

// multipleIn returns the factor by which the coefficients in s must be multiplied to equal those in
// a, considering only the variables that occur in both. It returns 0 if there is no single such
// integer, or if its magnitude exceeds maxFactor.
func (s *sum) multipleIn(a *affine) (factor int64) {
	for v, one := range s.form.terms {
		n := a.terms[v]
		if n == 0 {
			continue
		}
		if n%one != 0 || factor != 0 && n/one != factor || n/one > maxFactor || n/one < -maxFactor {
			return 0
		}
		factor = n / one
	}
	return factor
}

// inBounds reports whether an index is provably within an array of the given length.
func (k *constraints) inBounds(index *affine, length uint32) bool {
	if index == nil {
		return false
	}
	lo, hi := k.span(index)
	return lo >= 0 && hi < int64(length)
}

// large reports whether the magnitudes of a's base and terms can add up to more than 2^36, which is
// far beyond any 32-bit value. If they cannot, products of its bounds fit in 64 bits.
func (a *affine) large() bool {
	sum := math.Abs(float64(a.base))
	for v, factor := range a.terms {
		sum += math.Abs(float64(factor)) * float64(max(-v.lo, v.hi, 1))
	}
	return sum > 1<<36
}

// floorDiv returns a / b rounded down.
func floorDiv(a, b int64) int64 {
	n := a / b
	if a%b != 0 && (a < 0) != (b < 0) {
		n--
	}
	return n
}

// gcd returns the greatest common divisor of a and b.
func gcd(a, b int64) int64 {
	for b != 0 {
		a, b = b, a%b
	}
	return max(a, -a)
}
