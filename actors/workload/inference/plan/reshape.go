package plan

import "slices"

// reshaped returns v with a new shape. It copies the elements only if the shape really changes and
// they are not in row-major order.
func (b *builder) reshaped(v *value, dims []int) *value {
	if size(dims) != size(v.dims) {
		fail("shape %v cannot be reshaped to %v", v.dims, dims)
	}
	var old, long []int // sizes and strides of the axes whose size is not 1
	for i, d := range v.dims {
		if d != 1 {
			old, long = append(old, d), append(long, v.strides[i])
		}
	}
	if slices.Equal(old, slices.DeleteFunc(slices.Clone(dims), func(d int) bool { return d == 1 })) {
		strides := make([]int, len(dims))
		for i, d := range dims {
			if d != 1 {
				strides[i], long = long[0], long[1:]
			}
		}
		return v.view(dims, strides, 0)
	}
	v = b.unfoldedIfHuge(v)
	if v.constant() && !v.isContiguous(inOrder(v.rank())) {
		return convertConstant(v, v.kind).view(dims, rowMajor(dims), 0)
	}
	if !v.constant() {
		v = b.arranged(v, inOrder(v.rank()))
	}
	return v.view(dims, rowMajor(dims), 0)
}

func (c *call) reshape() *value {
	x, want := c.arg(0), slices.Clone(c.intsParameter("shape", 1))
	fixedSize, inferred := 1, -1
	for i, d := range want {
		switch {
		case d == 0 && c.int("allowzero", 0) == 0:
			if i >= x.rank() {
				fail("the new shape %v copies axis %d, but the input has %d axes", want, i, x.rank())
			}
			want[i] = x.dims[i]
		case d == -1 && inferred < 0:
			inferred = i
			continue
		case d < 0:
			fail("the new shape %v is invalid", want)
		}
		fixedSize = size([]int{fixedSize, want[i]})
	}
	if inferred >= 0 {
		if fixedSize == 0 || size(x.dims)%fixedSize != 0 {
			fail("shape %v cannot be reshaped to %v", x.dims, want)
		}
		want[inferred] = size(x.dims) / fixedSize
	}
	return c.reshaped(x, want)
}

func (c *call) flatten() *value {
	x, a := c.arg(0), c.int("axis", 1)
	if a != x.rank() {
		a = axis(a, x.rank())
	}
	return c.reshaped(x, []int{size(x.dims[:a]), size(x.dims[a:])})
}

func (c *call) squeeze() *value {
	x, axes := c.arg(0), c.intsParameter("axes", 1)
	removed := make([]bool, x.rank())
	for _, a := range axes {
		if a = axis(a, x.rank()); x.dims[a] != 1 {
			fail("axis %d has size %d and cannot be squeezed", a, x.dims[a])
		}
		removed[a] = true
	}
	dims, strides := []int{}, []int{}
	for i, d := range x.dims {
		if removed[i] || axes == nil && d == 1 {
			continue
		}
		dims, strides = append(dims, d), append(strides, x.strides[i])
	}
	return x.view(dims, strides, 0)
}

func (c *call) unsqueeze() *value {
	x, axes := c.arg(0), c.intsParameter("axes", 1)
	rank := x.rank() + len(axes)
	dims, strides := make([]int, rank), make([]int, rank)
	for _, a := range axes {
		dims[axis(a, rank)] = 1
	}
	next := 0
	for i := range dims {
		if dims[i] == 1 {
			continue
		}
		if next == x.rank() {
			fail("axes %v contain duplicates", axes)
		}
		dims[i], strides[i] = x.dims[next], x.strides[next]
		next++
		if dims[i] == 1 { // an existing axis of size 1, not an inserted one
			strides[i] = 0
		}
	}
	if next != x.rank() {
		fail("axes %v contain duplicates", axes)
	}
	return x.view(dims, strides, 0)
}

func (c *call) transpose() *value {
	x, order := c.arg(0), c.ints("perm")
	if order == nil {
		order = inOrder(x.rank())
		slices.Reverse(order)
	}
	sorted := slices.Clone(order)
	slices.Sort(sorted)
	if !slices.Equal(sorted, inOrder(x.rank())) {
		fail("perm %v is not a permutation of %d axes", order, x.rank())
	}
	return x.view(pick(x.dims, order), pick(x.strides, order), 0)
}

func (c *call) slice() *value {
	x := c.arg(0)
	starts, ends, axes, steps := c.intsParameter("starts", 1), c.intsParameter("ends", 2), c.intsParameter("axes", 3), c.intsParameter("steps", 4)
	if axes == nil {
		axes = inOrder(len(starts))
	}
	if steps == nil {
		steps = slices.Repeat([]int{1}, len(starts))
	}
	if len(ends) != len(starts) || len(axes) != len(starts) || len(steps) != len(starts) {
		fail("starts, ends, axes and steps have different lengths")
	}
	dims, strides, from := slices.Clone(x.dims), slices.Clone(x.strides), 0
	seen := map[int]bool{}
	for i, a := range axes {
		a = axis(a, x.rank())
		if step := steps[i]; step == 0 || seen[a] {
			fail("a step is 0, or an axis is sliced twice")
		}
		seen[a] = true
		first, n := sliceRange(x.dims[a], starts[i], ends[i], steps[i])
		dims[a] = n
		if n > 0 {
			from += first * strides[a]
		}
		strides[a] *= steps[i]
	}
	return x.view(dims, strides, from)
}

// sliceRange returns the first index and the number of elements that a slice selects from an axis
// of size n.
func sliceRange(n, start, end, step int) (first, count int) {
	low, high := 0, n
	if step < 0 {
		low, high = -1, n-1
	}
	clampIndex := func(i int) int {
		if i < 0 {
			i += n
		}
		return min(max(i, low), high)
	}
	first, last := clampIndex(start), clampIndex(end)
	if step < 0 {
		return first, max((first-last-step-1)/-step, 0)
	}
	return first, max((last-first+step-1)/step, 0)
}

func (c *call) split() []*value {
	x := c.arg(0)
	a, parts := axis(c.int("axis", 0), x.rank()), c.intsParameter("split", 1)
	if parts == nil {
		n := len(c.node.Outputs)
		if c.int("num_outputs", n) != n {
			fail("the node has %d outputs, which does not match num_outputs", n)
		}
		each := (x.dims[a] + n - 1) / n
		for left := x.dims[a]; len(parts) < n; left -= each {
			parts = append(parts, max(min(each, left), 0))
		}
	}
	total := 0
	var out []*value
	for _, n := range parts {
		if n < 0 || n > x.dims[a]-total {
			fail("split sizes %v do not add up to the axis size %d", parts, x.dims[a])
		}
		dims := slices.Clone(x.dims)
		dims[a] = n
		out = append(out, c.markShared(x.view(dims, x.strides, total*x.strides[a])))
		total += n
	}
	if total != x.dims[a] {
		fail("split sizes %v do not add up to the axis size %d", parts, x.dims[a])
	}
	return out
}

func (c *call) expand() *value {
	x := c.arg(0)
	return c.markShared(x.broadcastTo(broadcast(x.dims, c.intsParameter("shape", 1))))
}

func (c *call) tile() *value {
	x, times := c.arg(0), c.intsParameter("repeats", 1)
	if len(times) != x.rank() {
		fail("repeats has %d values for %d axes", len(times), x.rank())
	}
	// One axis is repeated at a time, because a copy can iterate over only a few axes.
	for a, n := range slices.Backward(times) {
		if n < 0 {
			fail("repeats %v contains a negative value", times)
		}
		dims := slices.Clone(x.dims)
		dims[a] = size([]int{n, x.dims[a]})
		x = c.reshaped(c.markShared(x.view(slices.Insert(slices.Clone(x.dims), a, n), slices.Insert(slices.Clone(x.strides), a, 0), 0)), dims)
	}
	return x
}

func (c *call) depthToSpace() *value {
	x, s := c.arg(0), c.int("blocksize", 0)
	if x.rank() != 4 || s < 1 || s > 1<<10 || x.dims[1]%(s*s) != 0 {
		fail("blocksize %d does not match the input shape %v", s, x.dims)
	}
	n, d, h, w := x.dims[0], x.dims[1]/(s*s), x.dims[2], x.dims[3]
	dims, order := []int{n, s, s, d, h, w}, []int{0, 3, 4, 1, 5, 2}
	if mode := c.text("mode", "DCR"); mode == "CRD" {
		dims, order = []int{n, d, s, s, h, w}, []int{0, 1, 4, 2, 5, 3}
	} else if mode != "DCR" {
		fail("mode %q is not supported", mode)
	}
	x = c.reshaped(c.markShared(x), dims)
	return c.reshaped(x.view(pick(dims, order), pick(x.strides, order), 0), []int{n, d, h * s, w * s})
}

func (c *call) spaceToDepth() *value {
	x, s := c.arg(0), c.int("blocksize", 0)
	if x.rank() != 4 || s < 1 || x.dims[2]%s != 0 || x.dims[3]%s != 0 {
		fail("blocksize %d does not match the input shape %v", s, x.dims)
	}
	n, d, h, w := x.dims[0], x.dims[1], x.dims[2]/s, x.dims[3]/s
	x = c.reshaped(c.markShared(x), []int{n, d, h, s, w, s})
	order := []int{0, 3, 5, 1, 2, 4}
	return c.reshaped(x.view(pick(x.dims, order), pick(x.strides, order), 0), []int{n, d * s * s, h, w})
}
