package plan

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// perFeature returns a list attribute that has one value, or one for each feature of x, in the type
// of x.
func (c *call) perFeature(name string, x *value) *value {
	v := c.requiredList(name)
	requireLength(name, v.dims[0], x.dims[x.rank()-1], 1)
	return c.converted(v, x.kind)
}

// scaler rounds after each operation, because a tree that follows may test the last digit.
func (c *call) scaler() *value {
	x := c.converted(c.features(0), precision(c.arg(0)))
	offset, scale := c.perFeature("offset", x), c.perFeature("scale", x)
	if x.kind == onnx.Float32 {
		return c.combined(binaryCodes["Mul"], c.combined(binaryCodes["Sub"], x, offset), scale)
	}
	return c.converted(c.generalBinary("Mul", c.generalBinary("Sub", x, offset), scale), onnx.Float32)
}

func (c *call) normalizer() *value {
	x := c.features(0)
	if x.rank() > 2 {
		fail("the input has the shape %v, but must have one or two axes", x.dims)
	}
	out := c.general(opNormalizeRows, like(x, onnx.Float32), []*value{x}, c.choice("norm", "MAX", "L1", "L2"))
	c.addGeneralWork(size(x.dims))
	return out
}

func (c *call) binarizer() *value {
	x := c.numbers(0)
	return c.general(opBinarize, like(x, x.kind), []*value{x, scalar(c.float("threshold", 0))})
}

func (c *call) imputer() *value {
	x := c.generalOperand(c.features(0))
	var missing, imputed *value
	if x.kind.Whole() {
		imputed = c.perFeature("imputed_value_int64s", x)
		missing = c.generalBinary("Equal", c.converted(x, onnx.Int64), c.int64Constant("replaced_value_int64", 0))
	} else {
		imputed = c.perFeature("imputed_value_floats", x)
		if replaced := float64(c.float("replaced_value_float", 0)); math.IsNaN(replaced) {
			missing = c.general(opUnary, like(x, onnx.Bool), []*value{x}, slices.Index(generalUnaryOperators, "IsNaN"))
		} else {
			missing = c.generalBinary("Equal", x, typedScalar(replaced, x.kind))
		}
	}
	return c.general(opWhere, like(x, x.kind), []*value{missing, imputed, x})
}

// int64Constant returns an integer attribute without limiting its range as call.int does.
func (c *call) int64Constant(name string, fallback int64) *value {
	if a := c.attribute(name, onnx.Int); a != nil {
		fallback = a.Int
	}
	return intConstant([]int64{fallback})
}

// arrayFeatureExtractor selects elements along the last axis. The shape of the indices is ignored,
// and the result for a vector is a matrix with one row.
func (c *call) arrayFeatureExtractor() *value {
	x, indices := c.arg(0), c.arg(1)
	requireFixedShapes(x)
	if x.rank() == 1 {
		x = c.withFirstAxis(x)
	}
	if indices.isVariable() {
		indices = c.general(opReshape, like(indices, indices.kind), []*value{indices, intConstant([]int64{-1}, 1)}, 0)
	} else {
		indices = c.reshaped(indices, []int{size(indices.dims)})
	}
	if features := x.dims[axis(-1, x.rank())]; indices.constant() {
		for _, i := range indices.allInts() {
			if i < 0 || i >= int64(features) {
				fail("index %d is out of range for %d features", i, features)
			}
		}
	}
	return c.gathered(x, indices, -1)
}

// featureVectorizer joins the rows of its inputs, after cutting or padding each to a given length.
func (c *call) featureVectorizer() *value {
	var parts []*value
	for i, length := range clampInts(c.intList("inputdimensions", len(c.in))) {
		x := c.converted(c.features(i), onnx.Float32)
		rows := x.dims[0]
		if x.rank() == 1 {
			rows = 1
		}
		size([]int{rows, length})
		x = c.reshaped(x, []int{rows, size(x.dims) / rows})
		kept := min(length, x.dims[1])
		parts = append(parts, sliceAxis(x, 1, 0, kept), scalar(0).broadcastTo([]int{rows, length - kept}))
	}
	return c.concatenate(1, parts)
}
