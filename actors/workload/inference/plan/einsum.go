package plan

import (
	"maps"
	"slices"
	"strings"
)

// A label names an axis in the equation of Einsum. It is a letter, or a negative number for an axis
// of the ellipsis, counted from its end.
type label = int

// labelled is an operand of Einsum with a distinct label for each axis. It has no axes of size 1, so
// an axis that is broadcast is simply absent.
type labelled struct {
	*value
	labels []label
}

// einsum contracts the operands from left to right.
func (c *call) einsum() *value {
	requireSameType(c.numbers(0), c.allArgs()...)
	inputs, output := parseEquation(c.text("equation", ""), c.in)
	sizes, operands := map[label]int{}, make([]labelled, len(inputs))
	lastUse := map[label]int{} // the last operand with the label, or len(inputs) for the output
	for i, labels := range inputs {
		operands[i] = newLabelled(c.markShared(c.in[i]), labels, sizes)
		for _, l := range operands[i].labels {
			lastUse[l] = i
		}
	}
	for _, l := range output {
		lastUse[l] = len(inputs)
	}
	x := c.summed(operands[0], func(l label) bool { return lastUse[l] > 0 })
	for i := 1; i < len(operands); i++ {
		needed := func(l label) bool { return lastUse[l] > i }
		y := c.summed(operands[i], func(l label) bool { return needed(l) || slices.Contains(x.labels, l) })
		x = c.contracted(x, y, needed)
	}
	return x.aligned(output)
}

// parseEquation returns the labels of the axes of each operand and of the result.
func parseEquation(equation string, in []*value) (inputs [][]label, output []label) {
	left, right, explicit := strings.Cut(strings.ReplaceAll(equation, " ", ""), "->")
	terms := strings.Split(left, ",")
	if len(terms) != len(in) {
		fail("the equation %q has %d operands, but the node has %d", equation, len(terms), len(in))
	}
	count, ellipsis := map[label]int{}, 0
	for i, term := range terms {
		unnamed := max(in[i].rank()-len(term)+len("..."), 0)
		labels := parseTerm(term, unnamed)
		if len(labels) != in[i].rank() {
			fail("the term %q does not match an input with %d axes", term, in[i].rank())
		}
		for _, l := range labels {
			count[l]++
			ellipsis = max(ellipsis, -l)
		}
		inputs = append(inputs, labels)
	}
	if !explicit {
		return inputs, slices.DeleteFunc(slices.Sorted(maps.Keys(count)), func(l label) bool { return l > 0 && count[l] > 1 })
	}
	output = parseTerm(right, ellipsis)
	for _, l := range output {
		if count[l] == 0 {
			fail("the result of the equation %q has a label twice, or one that no operand has", equation)
		}
		count[l] = 0
	}
	return inputs, output
}

// parseTerm returns the labels of a term in which an ellipsis stands for the given number of axes.
func parseTerm(term string, unnamed int) (labels []label) {
	before, after, found := strings.Cut(term, "...")
	for _, r := range before + after {
		if (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') {
			fail("the term %q must consist of letters and at most one ellipsis", term)
		}
		labels = append(labels, label(r))
	}
	for i := 1; found && i <= unnamed; i++ {
		labels = slices.Insert(labels, len(before), -i)
	}
	return labels
}

// newLabelled takes the diagonal of axes with the same label. It records the size of each label in
// sizes, and checks it against the earlier operands.
func newLabelled(v *value, labels []label, sizes map[label]int) labelled {
	x := labelled{value: v.view(nil, nil, 0)}
	for a, l := range labels {
		n := v.dims[a]
		if first := v.dims[slices.Index(labels, l)]; n != first {
			fail("axes of sizes %d and %d have the same label", first, n)
		}
		if n == 1 {
			continue
		}
		if known, ok := sizes[l]; ok && known != n {
			fail("axes of sizes %d and %d have the same label", known, n)
		}
		sizes[l] = n
		if i := slices.Index(x.labels, l); i >= 0 {
			x.strides[i] += v.strides[a]
		} else {
			x.labels, x.dims, x.strides = append(x.labels, l), append(x.dims, n), append(x.strides, v.strides[a])
		}
	}
	return x
}

// aligned returns a view of x with an axis for each of the labels, which include all of its own. An
// axis that x lacks has size 1.
func (x labelled) aligned(labels []label) *value {
	dims, strides := slices.Repeat([]int{1}, len(labels)), make([]int, len(labels))
	for a, l := range labels {
		if i := slices.Index(x.labels, l); i >= 0 {
			dims[a], strides[a] = x.dims[i], x.strides[i]
		}
	}
	return x.view(dims, strides, 0)
}

// summed sums x over the axes whose labels are not needed.
func (c *call) summed(x labelled, needed func(label) bool) labelled {
	var axes []int
	var kept []label
	for a, l := range x.labels {
		if needed(l) {
			kept = append(kept, l)
		} else {
			axes = append(axes, a)
		}
	}
	if axes == nil {
		return x
	}
	return labelled{dropAxes(c.apply("ReduceSum", x.value, shapeConstant(axes)), axes, false), kept}
}

// contracted multiplies x and y, and sums over their common labels that are not needed.
func (c *call) contracted(x, y labelled, needed func(label) bool) labelled {
	if x.constant() { // The matrix product is fastest if the constant is on the right.
		x, y = y, x
	}
	var batch, rows, terms []label
	for _, l := range x.labels {
		switch {
		case !slices.Contains(y.labels, l):
			rows = append(rows, l)
		case needed(l):
			batch = append(batch, l)
		default:
			terms = append(terms, l)
		}
	}
	columns := slices.DeleteFunc(slices.Clone(y.labels), func(l label) bool { return slices.Contains(x.labels, l) })
	if all := slices.Concat(x.labels, columns); len(terms) == 0 || len(rows)+len(columns) == 0 {
		return c.summed(labelled{c.apply("Mul", x.aligned(all), y.aligned(all)), all}, needed)
	}
	left, right := x.aligned(slices.Concat(batch, rows, terms)), y.aligned(slices.Concat(batch, terms, columns))
	outer, columnSizes := left.dims[:len(batch)+len(rows)], right.dims[len(batch)+len(terms):]
	matrices, n := []int{size(outer[:len(batch)])}, size(left.dims[len(outer):])
	if len(batch) == 0 {
		matrices = nil
	}
	left = c.reshaped(left, slices.Concat(matrices, []int{size(outer[len(batch):]), n}))
	right = c.reshaped(right, slices.Concat(matrices, []int{n, size(columnSizes)}))
	var product *value
	if n > maxTerms {
		product = c.generalMatMul(left, right)
	} else {
		product = c.apply("MatMul", left, right)
	}
	return labelled{c.reshaped(product, slices.Concat(outer, columnSizes)), slices.Concat(batch, rows, columns)}
}
