package plan

import "slices"

func (c *call) concat() *value {
	all := c.allArgs()
	requireSameType(all[0], all[1:]...)
	return c.concatenate(axis(c.concatAxis(), all[0].rank()), all)
}

func (c *call) concatAxis() int {
	if c.node.Attributes["axis"] == nil {
		fail("attribute axis is missing")
	}
	return c.int("axis", 0)
}

func (b *builder) concatenate(a int, all []*value) *value {
	first := all[0]
	dims, allConstant, allInts := slices.Clone(first.dims), true, true
	dims[a] = 0
	for _, v := range all {
		same := slices.Clone(v.dims)
		if v.rank() == len(dims) {
			same[a] = dims[a]
		}
		if !slices.Equal(same, dims) {
			fail("shapes %v and %v are incompatible", first.dims, v.dims)
		}
		dims[a] += v.dims[a]
		allConstant, allInts = allConstant && v.constant() && v.doubles == nil, allInts && v.ints != nil
	}
	order := inOrder(len(dims))
	if allConstant {
		out := &value{kind: first.kind, dims: dims, strides: rowMajor(dims)}
		if allInts {
			out.ints = make([]int64, size(dims))
		} else {
			out.floats = make([]float32, size(dims))
		}
		from := 0
		for _, v := range all {
			part := out.view(v.dims, out.strides, from)
			if allInts {
				n := v.allInts()
				part.walk(func(i, at int) { out.ints[at] = n[i] })
			} else {
				n := v.allFloats()
				part.walk(func(i, at int) { out.floats[at] = n[i] })
			}
			from += v.dims[a] * out.strides[a]
		}
		return out
	}
	for _, v := range all {
		if o, ok := v.order(); ok && !v.constant() {
			order = o
			break
		}
	}
	out := b.newEncoded(first.kind, EncodingOf(first.kind), dims, order)
	out.in.shared = true
	from := 0
	for _, v := range all {
		if size(v.dims) > 0 {
			b.copyTo(out.view(v.dims, out.strides, from), v)
		}
		from += v.dims[a] * out.strides[a]
	}
	return out
}

func (c *call) gather() *value {
	x, which := c.arg(0), c.arg(1)
	a := axis(c.int("axis", 0), x.rank())
	before, after := x.dims[:a], x.dims[a+1:]
	dims := slices.Concat(before, which.dims, after)
	at := which.allInts()
	for i := range at {
		if at[i] < int64(-x.dims[a]) || at[i] >= int64(x.dims[a]) {
			fail("index %d is out of range for an axis of size %d", at[i], x.dims[a])
		}
		if at[i] < 0 {
			at[i] += int64(x.dims[a])
		}
	}
	if x.isTable(a) && size(x.dims) > maxDecodedTable {
		return c.gathered(x, which, a)
	}
	x = c.decode(x)
	if step, ok := constantStep(at); ok {
		cut := slices.Clone(x.dims)
		cut[a] = len(at)
		s := slices.Clone(x.strides)
		s[a] *= step
		return c.reshaped(c.markShared(x.view(cut, s, int(at[0])*x.strides[a])), dims)
	}
	if x.constant() && expands(dims, x, which) {
		return c.gathered(x, which, a)
	}
	if x.constant() && x.doubles == nil {
		return c.gatherConstant(x, at, a, dims)
	}
	if EncodingOf(x.kind) != Float32 {
		return c.gathered(x, which, a)
	}
	taps := make([]tap, len(at))
	for i, n := range at {
		taps[i] = tap{int(n), 1}
	}
	return c.reshaped(c.resampled(x, a, len(at), 1, taps), dims)
}

// constantStep reports whether the indices are evenly spaced, and returns the spacing.
func constantStep(at []int64) (step int, ok bool) {
	if len(at) == 0 {
		return 0, false
	}
	for i := 1; i < len(at); i++ {
		if d := int(at[i] - at[i-1]); i == 1 {
			step = d
		} else if d != step {
			return 0, false
		}
	}
	return step, true
}

func (c *call) gatherConstant(x *value, at []int64, a int, dims []int) *value {
	parts := make([]*value, len(at))
	one := slices.Clone(x.dims)
	one[a] = 1
	if len(at) == 0 {
		return c.reshaped(x.view(slices.Concat(x.dims[:a], []int{0}, x.dims[a+1:]), x.strides, 0), dims)
	}
	for i, n := range at {
		parts[i] = x.view(one, x.strides, int(n)*x.strides[a])
	}
	return c.reshaped(c.concatenate(a, parts), dims)
}

// padAmounts returns the padding before and after each axis of x.
func (c *call) padAmounts(x *value) (before, after []int) {
	pads, axes := c.intsParameter("pads", 1), c.intsParameter("axes", 3)
	if axes == nil {
		axes = inOrder(x.rank())
	}
	if len(pads) != 2*len(axes) {
		fail("pads has %d values for %d axes, want two per axis", len(pads), len(axes))
	}
	before, after = make([]int, x.rank()), make([]int, x.rank())
	for i, a := range axes {
		a = axis(a, x.rank())
		before[a], after[a] = pads[i], pads[i+len(axes)]
		if cut := max(-before[a], 0) + max(-after[a], 0); cut > x.dims[a] {
			fail("negative pads remove %d elements from an axis of size %d", cut, x.dims[a])
		}
	}
	return before, after
}

func (c *call) pad() *value {
	x, fill, mode := c.arg(0), c.floatParameter("value", 2, 0), c.text("mode", "constant")
	if mode != "constant" && mode != "reflect" && mode != "edge" && mode != "wrap" {
		fail("mode %q is not supported", mode)
	}
	before, after := c.padAmounts(x)
	// Apply the negative pads, which crop, first.
	dims, from := slices.Clone(x.dims), 0
	for a := range dims {
		from += max(-before[a], 0) * x.strides[a]
		dims[a] -= max(-before[a], 0) + max(-after[a], 0)
		before[a], after[a] = max(before[a], 0), max(after[a], 0)
	}
	x = c.markShared(x.view(dims, x.strides, from))
	for a, d := range dims {
		if mode == "constant" || before[a]+after[a] == 0 {
			continue
		}
		taps := make([]tap, before[a]+d+after[a])
		for i := range taps {
			taps[i] = tap{padIndex(mode, i-before[a], d), 1}
		}
		x = c.resampled(x, a, len(taps), 1, taps)
		before[a], after[a] = 0, 0
	}
	if size(before) == 0 && slices.Max(before)+slices.Max(after) == 0 {
		return x
	}
	full := slices.Clone(x.dims)
	from = 0
	for a := range full {
		full[a] += before[a] + after[a]
	}
	order, ok := x.order()
	if !ok || x.constant() {
		order = inOrder(x.rank())
	}
	out := c.filled(fill, full, order)
	out.kind = x.kind
	for a := range full {
		from += before[a] * out.strides[a]
	}
	if size(x.dims) > 0 {
		c.copyTo(out.view(x.dims, out.strides, from), x)
	}
	return out
}

// padIndex returns the index, among n elements, of the element that the padding mode puts at
// position i.
func padIndex(mode string, i, n int) int {
	if n < 1 || mode == "reflect" && (i <= -n || i >= 2*n-1) && n > 1 || mode != "edge" && (i < -8*n || i > 8*n) {
		fail("the pads are too large for the axis that they repeat")
	}
	switch {
	case mode == "wrap":
		return ((i % n) + n) % n
	case mode == "reflect" && i < 0 && n > 1:
		return -i
	case mode == "reflect" && i >= n && n > 1:
		return 2*n - 2 - i
	}
	return min(max(i, 0), n-1)
}
