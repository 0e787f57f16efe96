package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

func addNormalizingOperators() {
	generalForms["LayerNormalization"] = generalForm{(*call).layerNormWithStatistics, func(c *call) bool {
		return c.anyNotFloat32() || c.usesOutput(1) || c.usesOutput(2)
	}}
	generalOnly("RMSNormalization", operator{(*call).rmsNorm, 2, 2, "axis epsilon stash_type"})
	// onnxruntime saves this operator of its own in the standard domain.
	generalOnly("SimplifiedLayerNormalization", operators["RMSNormalization"])
	generalOnly("LpNormalization", operator{one((*call).lpNorm), 1, 1, "axis p"})
	generalOnly("MeanVarianceNormalization", operator{one((*call).meanVarianceNorm), 1, 1, "axes"})
	withFixedShapes("GroupNormalization", operator{one((*call).groupNorm), 3, 3, "epsilon num_groups stash_type"})
}

// axesFrom returns the list of the axes of x from the given one on.
func axesFrom(x *value, first int) *value {
	if first >= 0 {
		requireFixedShapes(x)
		first = axis(first, x.rank()) - x.rank()
	}
	axes := inOrder(maxRank - axis(first, maxRank))
	for i := range axes {
		axes[i] += first
	}
	return shapeConstant(axes)
}

// rootMeanSquare returns the root of the sum of epsilon and the mean square of x along the axes.
func (c *call) rootMeanSquare(x, axes *value, epsilon float32) *value {
	squares := c.apply("Mul", c.markShared(x), x)
	return c.markShared(c.apply("Sqrt", c.applyNumber("Add", c.apply("ReduceMean", squares, axes), float64(epsilon))))
}

// standardized returns x with mean 0 and variance 1 along the axes, and its former mean and standard
// deviation.
func (c *call) standardized(x, axes *value, epsilon float32) (y, mean, deviation *value) {
	mean = c.markShared(c.apply("ReduceMean", c.markShared(x), axes))
	centred := c.apply("Sub", x, mean)
	deviation = c.rootMeanSquare(centred, axes, epsilon)
	return c.apply("Div", centred, deviation), mean, deviation
}

func (c *call) layerNormWithStatistics() []*value {
	x := c.reals(0)
	y, mean, deviation := c.standardized(x, axesFrom(x, c.int("axis", -1)), c.float("epsilon", 1e-5))
	y = c.applyOptional("Add", c.apply("Mul", y, c.arg(1)), c.optional(2))
	return []*value{y, c.converted(mean, onnx.Float32), c.converted(c.apply("Reciprocal", deviation), onnx.Float32)}
}

func (c *call) rmsNorm() []*value {
	x, scale := c.reals(0), c.reals(1)
	root := c.rootMeanSquare(x, axesFrom(x, c.int("axis", -1)), c.float("epsilon", 1e-5))
	out := []*value{c.apply("Mul", c.converted(c.apply("Div", x, root), scale.kind), scale)}
	if c.usesOutput(1) {
		out = append(out, c.converted(c.apply("Reciprocal", root), onnx.Float32))
	}
	return out
}

func (c *call) lpNorm() *value {
	x, p := c.markShared(c.reals(0)), c.int("p", 2)
	if p != 1 && p != 2 {
		fail("p is %d, but must be 1 or 2", p)
	}
	norm := c.markShared(c.apply([]string{"ReduceL1", "ReduceL2"}[p-1], x, shapeConstant([]int{c.int("axis", -1)})))
	// A vector of zeros stays as it is.
	return c.apply("Div", x, c.apply("Where", c.applyNumber("Equal", norm, 0), typedScalar(1, x.kind), norm))
}

func (c *call) meanVarianceNorm() *value {
	axes := c.ints("axes")
	if axes == nil {
		axes = []int{0, 2, 3}
	}
	y, _, _ := c.standardized(c.reals(0), shapeConstant(axes), 0)
	return y
}

func (c *call) groupNorm() *value {
	x, groups := c.reals(0), c.int("num_groups", 0)
	if x.rank() < 2 {
		fail("the input has %d axes, want at least two", x.rank())
	}
	grouped := splitAxis(c.reshaped(x, []int{x.dims[0], x.dims[1], size(x.dims[2:])}), 1, groups)
	y, _, _ := c.standardized(grouped, axesFrom(grouped, 2), c.float("epsilon", 1e-5))
	for i, op := range []string{"Mul", "Add"} {
		// The parameters are per group in opset 18, and per channel since opset 21.
		p := c.arg(1 + i)
		if !slices.Equal(p.dims, []int{groups}) {
			requireShape("a parameter", p, x.dims[1])
		}
		y = c.apply(op, y, c.reshaped(p, []int{groups, p.dims[0] / groups, 1}))
	}
	return c.reshaped(y, x.dims)
}
