package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// Reduction codes, as in the C program.
const (
	reduceSum = iota
	reduceMean
	reduceMax
	reduceMin
	reduceProduct
	reduceArgMax
	reduceArgMin
	reduceArgMaxLast
	reduceArgMinLast
)

// reductionCodes maps each Reduce operator to its underlying reduction. Some operators also
// transform their input or their result.
var reductionCodes = map[string]int{
	"ReduceSum": reduceSum, "ReduceMean": reduceMean, "ReduceMax": reduceMax, "ReduceMin": reduceMin, "ReduceProd": reduceProduct,
	"ReduceL1": reduceSum, "ReduceL2": reduceSum, "ReduceSumSquare": reduceSum, "ReduceLogSum": reduceSum, "ReduceLogSumExp": reduceSum,
}

func (c *call) reduction() *value {
	x, keep := c.arg(0), c.int("keepdims", 1) != 0
	code, plain := reductionCodes[c.node.Op]
	var axes []int
	if plain {
		axes = c.intsParameter("axes", 1)
		if len(axes) == 0 && c.int("noop_with_empty_axes", 0) != 0 {
			return x
		}
	} else {
		axes = []int{c.int("axis", 0)}
		if code = reduceArgMax; c.node.Op == "ArgMin" {
			code = reduceArgMin
		}
		if c.int("select_last_index", 0) != 0 {
			code += reduceArgMaxLast - reduceArgMax
		}
	}
	if len(axes) == 0 {
		axes = inOrder(x.rank())
	}
	for i := range axes {
		axes[i] = axis(axes[i], x.rank())
	}
	if slices.Sort(axes); len(slices.Compact(slices.Clone(axes))) < len(axes) {
		fail("axes %v contain duplicates", axes)
	}
	var top *value
	switch c.node.Op {
	case "ReduceL1":
		x = c.activated(c.markShared(x), activation{code: actAbs})
	case "ReduceL2", "ReduceSumSquare":
		x = c.combined(binaryCodes["Mul"], x, x)
	case "ReduceLogSumExp":
		top = c.markShared(c.reduce(reduceMax, x, axes))
		x = c.activated(c.combined(binaryCodes["Sub"], x, top), activation{code: actExp})
	}
	y := c.reduce(code, x, axes)
	switch c.node.Op {
	case "ReduceL2":
		y = c.activated(y, activation{code: actSqrt})
	case "ReduceLogSum":
		y = c.activated(y, activation{code: actLog})
	case "ReduceLogSumExp":
		y = c.combined(binaryCodes["Add"], c.activated(y, activation{code: actLog}), top)
	case "ArgMax", "ArgMin":
		y.kind = onnx.Int64
	}
	return dropAxes(y, axes, keep)
}

// reduceConstant reduces an integer constant over all its axes at planning time, as networks do to
// compute shapes. It returns nil if it cannot.
func reduceConstant(op string, x *value, axes []int) *value {
	if x.ints == nil || x.kind == onnx.Uint64 || len(axes) != x.rank() || size(x.dims) == 0 {
		return nil
	}
	var combine func(a, b int64) int64
	switch op {
	case "ReduceSum":
		combine = func(a, b int64) int64 { return a + b }
	case "ReduceProd":
		combine = func(a, b int64) int64 { return a * b }
	case "ReduceMax":
		combine = func(a, b int64) int64 { return max(a, b) }
	case "ReduceMin":
		combine = func(a, b int64) int64 { return min(a, b) }
	default:
		return nil
	}
	all := x.allInts()
	n := all[0]
	for _, v := range all[1:] {
		n = combine(n, v)
	}
	return intConstant([]int64{wrap(n, x.kind)}, slices.Repeat([]int{1}, x.rank())...).as(x.kind)
}

// dropAxes removes the reduced axes, which now have size 1, unless keep is set.
func dropAxes(v *value, axes []int, keep bool) *value {
	if keep {
		return v
	}
	dims, strides := []int{}, []int{}
	for i, d := range v.dims {
		if !slices.Contains(axes, i) {
			dims, strides = append(dims, d), append(strides, v.strides[i])
		}
	}
	return v.view(dims, strides, 0)
}

// reduce emits a reduction over the given axes, which have size 1 in the result.
func (b *builder) reduce(code int, x *value, axes []int) *value {
	order, ok := x.order()
	if !ok {
		order = inOrder(x.rank())
	}
	outer, n, inner, ok := groupAxes(x.dims, order, axes)
	if !ok { // the axes are not adjacent in memory, so move them to the end
		order = append(slices.DeleteFunc(inOrder(x.rank()), func(a int) bool { return slices.Contains(axes, a) }), axes...)
		outer, n, inner, _ = groupAxes(x.dims, order, axes)
	}
	if n == 0 {
		fail("cannot reduce over an empty axis")
	}
	x = b.arranged(x, order)
	dims := slices.Clone(x.dims)
	for _, a := range axes {
		dims[a] = 1
	}
	y := b.newValue(x.kind, dims, order)
	b.emit(stepReduce, y.in, append([]arg{word(code), b.operand(x), {in: y.in}}, words(outer, n, inner)...)...).withActivation()
	b.work += int64(size(x.dims))
	return y
}

// groupAxes returns the number of elements before, within and after the given axes when all axes
// are laid out in order. It returns false if the given axes are not adjacent. Axes of size 1 are
// ignored.
func groupAxes(dims, order, axes []int) (outer, n, inner int, ok bool) {
	outer, n, inner = 1, 1, 1
	state := 0
	for _, a := range order {
		among := slices.Contains(axes, a)
		switch {
		case dims[a] == 1:
		case among && state == 2:
			return 0, 0, 0, false
		case among:
			state = 1
			n *= dims[a]
		case state == 0:
			outer *= dims[a]
		default:
			state = 2
			inner *= dims[a]
		}
	}
	return outer, n, inner, true
}

func (c *call) softmax() *value {
	x, logs, fallback := c.arg(0), boolToInt(c.node.Op == "LogSoftmax"), -1
	if c.opset < 13 {
		fallback = 1
	}
	if x.rank() == 0 {
		fail("the input must have at least one axis")
	}
	a := axis(c.int("axis", fallback), x.rank())
	// before opset 13, Softmax flattened all axes from this one on
	if c.opset < 13 && a < x.rank()-1 && size(x.dims[a+1:]) > 1 {
		flat := c.reshaped(x, []int{size(x.dims[:a]), size(x.dims[a:])})
		return c.reshaped(c.softmaxed(flat, 1, int(logs)), x.dims)
	}
	return c.softmaxed(x, a, int(logs))
}

func (b *builder) softmaxed(x *value, a, logs int) *value {
	order, ok := x.order()
	if !ok {
		order = inOrder(x.rank())
	}
	x = b.arranged(x, order)
	outer, n, inner, _ := groupAxes(x.dims, order, []int{a})
	y := b.newValue(x.kind, x.dims, order)
	b.emit(stepSoftmax, y.in, append([]arg{b.operand(x), {in: y.in}}, words(outer, n, inner, logs)...)...)
	b.work += 3 * int64(size(x.dims))
	return y
}

func (b *builder) pooled(x *value, win window, mean, padded bool) *value {
	x = b.arranged(x, channelsLast(4))
	y := b.newValue(x.kind, []int{x.dims[0], x.dims[1], win.out[0], win.out[1]}, channelsLast(4))
	b.emit(stepPool, y.in, append([]arg{b.operand(x), {in: y.in}}, words(x.dims[0], x.dims[2], x.dims[3], x.dims[1],
		win.kernel[0], win.kernel[1], win.stride[0], win.stride[1], win.before[0], win.before[1], win.dilation[0], win.dilation[1],
		win.out[0], win.out[1], int(boolToInt(mean)), int(boolToInt(padded)))...)...).withActivation()
	b.work += int64(size(y.dims)) * int64(win.kernel[0]*win.kernel[1])
	return y
}

func (c *call) globalPool() *value {
	x := c.arg(0)
	if x.rank() < 3 {
		fail("the input has %d axes, want at least three", x.rank())
	}
	if c.node.Op == "GlobalMaxPool" {
		return c.reduce(reduceMax, x, inOrder(x.rank())[2:])
	}
	return c.reduce(reduceMean, x, inOrder(x.rank())[2:])
}

// normalized normalises x to mean 0 and variance 1 along the given axes.
func (b *builder) normalized(x *value, axes []int, epsilon float32) *value {
	mean := b.reduce(reduceMean, b.markShared(x), axes)
	d := b.markShared(b.combined(binaryCodes["Sub"], x, mean))
	variance := b.reduce(reduceMean, b.combined(binaryCodes["Mul"], d, d), axes)
	deviation := b.activated(b.scaled(variance, 1, epsilon), activation{code: actSqrt})
	return b.combined(binaryCodes["Div"], d, deviation)
}

func (c *call) instanceNorm() *value {
	x := c.arg(0)
	if x.rank() < 3 {
		fail("the input has %d axes, want at least three", x.rank())
	}
	y := c.normalized(x, inOrder(x.rank())[2:], c.float("epsilon", 1e-5))
	for i, op := range []string{"Mul", "Add"} {
		p := c.arg(i + 1)
		if p.rank() != 1 || p.dims[0] != x.dims[1] {
			fail("parameters of shape %v do not match %d channels", p.dims, x.dims[1])
		}
		y = c.binary(op, y, perChannel(p, x.rank()))
	}
	return y
}

func (c *call) layerNorm() *value {
	x := c.arg(0)
	a := axis(c.int("axis", -1), x.rank())
	y := c.binary("Mul", c.normalized(x, inOrder(x.rank())[a:], c.float("epsilon", 1e-5)), c.arg(1))
	if bias := c.optional(2); bias != nil {
		y = c.binary("Add", y, bias)
	}
	return y
}

// lrn lowers local response normalisation. The sum over neighbouring channels is computed by
// average pooling on a view of the input whose rows are the channels.
func (c *call) lrn() *value {
	x, n := c.arg(0), c.int("size", 0)
	if x.rank() < 2 || n < 1 || n > 1<<12 {
		fail("size must be 1 to 4096 (it is %d), and the input must have at least two axes (it has %d)", n, x.rank())
	}
	x = c.markShared(c.arranged(x, inOrder(x.rank())))
	squares := c.reshaped(c.combined(binaryCodes["Mul"], x, x), []int{x.dims[0], x.dims[1], 1, size(x.dims[2:])})
	lines := squares.view(pick(squares.dims, []int{0, 3, 1, 2}), pick(squares.strides, []int{0, 3, 1, 2}), 0)
	win := window{
		kernel: [2]int{n, 1}, stride: [2]int{1, 1}, dilation: [2]int{1, 1}, before: [2]int{(n - 1) / 2, 0}, out: [2]int{x.dims[1], 1},
	}
	neighbours := c.scaled(c.pooled(lines, win, true, true), c.float("alpha", 0.0001), c.float("bias", 1))
	back := neighbours.view(pick(neighbours.dims, []int{0, 2, 3, 1}), pick(neighbours.strides, []int{0, 2, 3, 1}), 0)
	power := c.combined(binaryCodes["Pow"], back, scalar(-c.float("beta", 0.75)))
	return c.combined(binaryCodes["Mul"], x, c.reshaped(power, x.dims))
}
