package dispatch

import "math/bits"

// A sumTree is a Fenwick tree over a list of weights. Its operations take logarithmic time, and it may be truncated.
type sumTree []int64

// grow appends a weight of zero.
func (t *sumTree) grow() {
	n := len(*t) + 1
	var sum int64
	for step := 1; step < n&-n; step *= 2 {
		sum += (*t)[n-step-1]
	}
	*t = append(*t, sum)
}

// add changes the weight at index i.
func (t sumTree) add(i int, delta int64) {
	for n := i + 1; n <= len(t); n += n & -n {
		t[n-1] += delta
	}
}

// find returns the first index at which the running sum of the weights exceeds x.
func (t sumTree) find(x int64) (i int) {
	for step := 1 << bits.Len(uint(len(t))); step > 0; step /= 2 {
		if i+step <= len(t) && t[i+step-1] <= x {
			i += step
			x -= t[i-1]
		}
	}
	return i
}
