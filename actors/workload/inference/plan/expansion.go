package plan

import "slices"

// A few small constants can describe a huge one, as two ranges describe the square mask of a decoder. Computing that
// at planning time would take gigabytes, and the plan would carry it as a weight, so it is left to the workers.

// maxExpansion is the number of elements by which a folded constant may exceed its sources. It admits a mask for 2,048
// tokens.
const maxExpansion = 1 << 22

// held returns the number of elements in the array of which a decoded constant is a view, and 0 for other values.
func (v *value) held() int { return len(v.floats) + len(v.ints) + len(v.doubles) }

// expands reports whether a constant of the given shape would be too large to fold from its decoded sources.
func expands(dims []int, sources ...*value) bool {
	limit := maxExpansion
	for _, v := range sources {
		limit += v.held()
	}
	return size(dims) > limit
}

// unfolded returns a decoded constant as a computed value. Its buffer does not repeat the elements that the view does.
func (b *builder) unfolded(v *value) *value {
	array := v.view([]int{v.held()}, []int{1}, -v.offset)
	out := b.newEncoded(v.kind, EncodingOf(v.kind), array.dims, inOrder(1))
	b.copyTo(out, array)
	return b.markShared(out.view(v.dims, v.strides, v.offset))
}

// unfoldedIfHuge returns v, which may be nil, as a computed value if it is a constant that repeats its elements too often.
func (b *builder) unfoldedIfHuge(v *value) *value {
	if v != nil && v.held() > 0 && expands(v.dims, v) {
		return b.unfolded(v)
	}
	return v
}

// unfoldInputs applies unfoldedIfHuge to the inputs of the named operator, except for its weights.
func (c *call) unfoldInputs(operator string) {
	for i, v := range c.in {
		isWeight := i > 0 && slices.Contains(storedInputs[operator], i)
		if !isWeight {
			c.in[i] = c.unfoldedIfHuge(v)
		}
	}
}
