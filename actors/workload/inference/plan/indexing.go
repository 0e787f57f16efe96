package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// The general steps in c/indexing.c. They check the shapes of their inputs themselves, so the planner
// checks only what it needs to derive the shape of a result.
const (
	opGatherND generalOp = 4<<8 + iota
	opGatherElements
	opScatterND
	opScatterElements
	opCumSum
	opNonZero
	opCompress
	opOneHot
	opTrilu
)

func addIndexingOperators() {
	for name, o := range map[string]operator{
		"GatherND":        {one((*call).gatherND), 2, 2, "batch_dims"},
		"GatherElements":  {one((*call).gatherElements), 2, 2, "axis"},
		"ScatterND":       {one((*call).scatter), 3, 3, "reduction"},
		"ScatterElements": {one((*call).scatter), 3, 3, "axis reduction"},
		"Scatter":         {one((*call).scatter), 3, 3, "axis"},
		"CumSum":          {one((*call).cumSum), 2, 2, "exclusive reverse"},
		"NonZero":         {one((*call).nonZero), 1, 1, ""},
		"Compress":        {one((*call).compress), 2, 2, "axis"},
		"OneHot":          {one((*call).oneHot), 3, 3, "axis"},
		"Trilu":           {one((*call).trilu), 1, 2, "upper"},
		"EyeLike":         {one((*call).eyeLike), 1, 1, "dtype k"},
	} {
		generalOnly(name, o)
	}
}

// flag returns 1 if an integer attribute is not zero, and otherwise 0.
func (c *call) flag(name string, fallback int) int { return int(boolToInt(c.int(name, fallback) != 0)) }

// choice returns the position of a text attribute among the choices. The first is the default.
func (c *call) choice(name string, choices ...string) int {
	i := slices.Index(choices, c.text(name, choices[0]))
	if i < 0 {
		fail("%s %q is not supported", name, c.text(name, ""))
	}
	return i
}

// numbers returns the required input i, which must not consist of strings.
func (c *call) numbers(i int) *value {
	requireNumbers(c.node.Op, c.arg(i))
	return c.arg(i)
}

// indices returns the required input i, which must have the type int32 or int64.
func (c *call) indices(i int) *value {
	v := c.arg(i)
	if v.kind != onnx.Int32 && v.kind != onnx.Int64 {
		fail("the indices have the type %s, but must have the type int32 or int64", v.kind)
	}
	return v
}

// singleInt returns the only element of a constant.
func singleInt(v *value, name string) int {
	if size(v.dims) != 1 {
		fail("%s has %d values, but must have one", name, size(v.dims))
	}
	return clampInt(v.allInts()[0])
}

// shapeConstant returns a list of sizes as a constant.
func shapeConstant(dims []int) *value {
	all := make([]int64, len(dims))
	for i, d := range dims {
		all[i] = int64(d)
	}
	return intConstant(all, len(all))
}

func (c *call) gatherND() *value {
	x, indices, batchAxes := c.arg(0), c.indices(1), c.int("batch_dims", 0)
	if batchAxes < 0 {
		fail("batch_dims is %d, but must not be negative", batchAxes)
	}
	c.addGeneralWork(indices.largestSize())
	return c.general(opGatherND, shapedBy(x.kind, func() []int {
		last := indices.rank() - 1
		if batchAxes > last || batchAxes+indices.dims[last] > x.rank() {
			fail("indices of shape %v do not match data of shape %v with %d batch axes", indices.dims, x.dims, batchAxes)
		}
		return slices.Concat(indices.dims[:last], x.dims[batchAxes+indices.dims[last]:])
	}, x, indices), c.in, batchAxes)
}

func (c *call) gatherElements() *value {
	x, indices := c.arg(0), c.indices(1)
	in := []*value{x, indices}
	if !indices.isVariable() {
		// The indices are often repeated for each attention head or channel. The step broadcasts
		// them, so that the repetitions are not stored.
		distinct := slices.Clone(indices.dims)
		for a, stride := range indices.strides {
			if stride == 0 {
				distinct[a] = min(distinct[a], 1)
			}
		}
		in = []*value{x, indices.view(distinct, indices.strides, 0), shapeConstant(indices.dims)}
	}
	return c.general(opGatherElements, like(indices, x.kind), in, c.int("axis", 0))
}

// A reduction's position in this list is its code in c/indexing.c.
var scatterReductions = []string{"none", "add", "mul", "max", "min"}

func (c *call) scatter() *value {
	x, indices, updates, reduction := c.arg(0), c.indices(1), c.arg(2), c.choice("reduction", scatterReductions...)
	requireSameType(x, updates)
	if reduction != 0 {
		requireNumbers(c.node.Op, x)
	}
	op := opScatterElements
	if c.node.Op == "ScatterND" {
		op = opScatterND
	}
	c.addGeneralWork(indices.largestSize() + updates.largestSize())
	return c.general(op, like(x, x.kind), c.in, reduction, c.int("axis", 0))
}

func (c *call) cumSum() *value {
	x := c.numbers(0)
	c.addGeneralWork(x.largestSize())
	return c.general(opCumSum, like(x, x.kind), []*value{x, c.indices(1)}, c.flag("exclusive", 0), c.flag("reverse", 0))
}

func (c *call) nonZero() *value {
	x := c.numbers(0)
	c.addGeneralWork(x.largestSize())
	return c.general(opNonZero, result{kind: onnx.Int64, variable: true, bound: max(x.rank(), 1) * x.largestSize()}, c.in)
}

func (c *call) compress() *value {
	x, which, flatten := c.arg(0), c.numbers(1), c.node.Attributes["axis"] == nil
	out := result{kind: x.kind, variable: true}
	if which.constant() && !x.isVariable() {
		out = result{kind: x.kind, dims: slices.Clone(x.dims)}
		if flatten {
			out.dims = []int{size(x.dims)}
		}
		a, kept := axis(c.int("axis", 0), len(out.dims)), 0
		for i, v := range which.allDoubles() {
			if v != 0 && i < out.dims[a] {
				kept++
			}
		}
		out.dims[a] = kept
	}
	c.addGeneralWork(x.largestSize())
	return c.general(opCompress, out, c.in, int(boolToInt(flatten)), c.int("axis", 0))
}

func (c *call) oneHot() *value {
	indices, depth, kind, a := c.numbers(0), c.numbers(1), c.arg(2).kind, c.int("axis", -1)
	out := result{kind: kind, variable: true, bound: max(indices.largestSize(), defaultBound)}
	if depth.constant() {
		n := singleInt(depth, "the depth")
		if n < 1 || n > maxSize {
			fail("the depth is %d, but must be 1 to %d", n, maxSize)
		}
		out = shapedBy(kind, func() []int { return slices.Insert(slices.Clone(indices.dims), axis(a, indices.rank()+1), n) }, indices)
		out.bound = n * indices.largestSize()
	}
	return c.general(opOneHot, out, c.in, a)
}

func (c *call) trilu() *value {
	x := c.numbers(0)
	return c.general(opTrilu, like(x, x.kind), c.in, c.flag("upper", 1))
}

func (c *call) eyeLike() *value {
	x, k := c.arg(0), c.int("k", 0)
	kind := onnx.Type(c.int("dtype", int(x.kind)))
	if !supportedType(kind) || kind == onnx.String {
		fail("type %s is not supported for this operator", kind)
	}
	if x.isVariable() {
		y := c.general(opExpand, result{kind: computedType(kind), variable: true, bound: x.largestSize()}, []*value{typedScalar(1, kind), c.generalShape()})
		for upper := range 2 {
			y = c.general(opTrilu, like(y, y.kind), []*value{y, intConstant([]int64{int64(k)})}, upper)
		}
		return y
	}
	if x.rank() != 2 {
		fail("the input has %d axes, want two", x.rank())
	}
	// Each row is the previous one moved by one element, so all are views of one list.
	rows, line := x.dims[0], make([]float32, size([]int{x.dims[0] + x.dims[1]}))
	if rows+k >= 0 && rows+k < len(line) {
		line[rows+k] = 1
	}
	return convertConstant(floatConstant(line, len(line)), kind).view(x.dims, []int{-1, 1}, rows)
}
