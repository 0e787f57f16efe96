package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// A composed operator is lowered as a combination of other operators. Each of those takes its usual
// route, so float32 values of fixed shape use the fast steps, and other values the general steps.
//
// An operation may be fused into the step that produced its input. A value that is read twice must
// therefore be passed to markShared before it is first read.

// attributes holds the attributes for applyWith.
type attributes = map[string]*onnx.Attribute

func intAttribute(n int) *onnx.Attribute { return &onnx.Attribute{Kind: onnx.Int, Int: int64(n)} }

func floatAttribute(x float32) *onnx.Attribute { return &onnx.Attribute{Kind: onnx.Float, Float: x} }

// applyWith lowers an operator as a part of this node, and returns all its outputs.
func (c *call) applyWith(op string, a attributes, in ...*value) []*value {
	part := &call{builder: c.builder, node: &onnx.Node{Name: c.node.Name, Op: op, Attributes: a}, in: in}
	return part.results(op)
}

// apply lowers an operator without attributes as a part of this node.
func (c *call) apply(op string, in ...*value) *value { return c.applyWith(op, nil, in...)[0] }

// applyNumber lowers a binary operator whose second input is a number.
func (c *call) applyNumber(op string, x *value, y float64) *value {
	return c.apply(op, x, typedScalar(y, x.kind))
}

// applyOptional lowers a binary operator, or returns x if y is nil.
func (c *call) applyOptional(op string, x, y *value) *value {
	if y == nil {
		return x
	}
	return c.apply(op, x, y)
}

// withFixedShapes adds an operator that accepts any type, but no shape that depends on the sample.
func withFixedShapes(name string, o operator) {
	lower := o.lower
	o.lower = func(c *call) []*value {
		requireFixedShapes(c.in...)
		return lower(c)
	}
	generalOnly(name, o)
}

// usesOutput reports whether the network reads the node's output i.
func (c *call) usesOutput(i int) bool {
	return i < len(c.node.Outputs) && c.node.Outputs[i] != "" && c.uses[c.node.Outputs[i]] > 0
}

// reals returns the required input i, which must have a floating-point type.
func (c *call) reals(i int) *value {
	v := c.arg(i)
	if v.kind.Whole() {
		fail("type %s is not supported for this operator", v.kind)
	}
	return v
}

// permuted returns a view of v with its axes in the given order.
func permuted(v *value, order ...int) *value {
	return v.view(pick(v.dims, order), pick(v.strides, order), 0)
}

// splitAxis returns a view of v in which axis a is replaced by two, the first of which has size n.
func splitAxis(v *value, a, n int) *value {
	if n < 1 || v.dims[a]%n != 0 {
		fail("an axis of size %d cannot be divided into %d equal parts", v.dims[a], n)
	}
	rest := v.dims[a] / n
	return v.view(slices.Concat(v.dims[:a], []int{n, rest}, v.dims[a+1:]), slices.Insert(slices.Clone(v.strides), a, rest*v.strides[a]), 0)
}

// sliceAxis returns a view of n elements of axis a, starting at from.
func sliceAxis(v *value, a, from, n int) *value {
	dims := slices.Clone(v.dims)
	dims[a] = n
	return v.view(dims, v.strides, from*v.strides[a])
}

// requireShape fails unless v, which may be nil, has the given shape.
func requireShape(name string, v *value, dims ...int) {
	if v != nil && !slices.Equal(v.dims, dims) {
		fail("%s has the shape %v, want %v", name, v.dims, dims)
	}
}

// requireRank fails unless v, which may be nil, has the given number of axes.
func requireRank(name string, v *value, rank int) {
	if v != nil && v.rank() != rank {
		fail("%s has %d axes, want %d", name, v.rank(), rank)
	}
}

// positions returns the integers from 0 to n-1.
func positions(n int, kind onnx.Type) *value {
	return shapeConstant(inOrder(size([]int{n}))).as(kind)
}
