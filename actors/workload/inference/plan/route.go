package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// generalForm describes how an operator is lowered to general steps.
type generalForm struct {
	lower func(c *call) []*value
	// needed reports whether a node whose inputs have fixed shapes needs this form. It is nil if the
	// operator has no other form.
	needed func(c *call) bool
}

// generalForms has the general form of each operator that has one.
var generalForms = map[string]generalForm{}

// generalOnly adds an operator that accepts any type and shape, and so has only one form.
func generalOnly(name string, o operator) {
	operators[name], generalForms[name] = o, generalForm{lower: o.lower}
}

func one(f func(c *call) *value) func(c *call) []*value {
	return func(c *call) []*value { return []*value{f(c)} }
}

// lowering selects the form of the operator that computes the node exactly.
func (c *call) lowering(name string) func(c *call) []*value {
	variable := slices.ContainsFunc(c.in, (*value).isVariable)
	form, ok := generalForms[name]
	switch {
	case ok && (variable || form.needed == nil || form.needed(c)):
		return form.lower
	case variable:
		requireFixedShapes(c.in...)
	case !ok:
		c.requireFloat32Inputs()
	}
	return operators[name].lower
}

// requireFixedShapes fails if one of the values, which may be nil, is variable.
func requireFixedShapes(values ...*value) {
	if slices.ContainsFunc(values, (*value).isVariable) {
		fail("the shape of an input depends on the values in the sample, which this operator does not support")
	}
}

// requireFloat32Inputs fails if the float32 steps cannot represent the node's data. Integer
// constants after the first input are shapes or parameters of quantisation.
func (c *call) requireFloat32Inputs() {
	for i, v := range c.in {
		switch {
		case v == nil || EncodingOf(v.kind) == Float32:
		case v.constant() && v.ints != nil && v.kind != onnx.String && i > 0:
		case c.node.Op == "DequantizeLinear" && v.kind == onnx.Int32 && v.encoding == Float32:
		default:
			fail("type %s is not supported for this operator", v.kind)
		}
	}
	if len(c.in) > 0 && c.in[0] != nil && c.in[0].kind.Whole() && (c.node.Op == "Resize" || c.node.Op == "Upsample") && c.text("mode", "nearest") != "nearest" {
		fail("type %s is supported only with the mode nearest", c.in[0].kind)
	}
}

// The following functions are conditions for generalForm.needed.

func never(*call) bool { return false }

func (c *call) anyNotFloat32() bool {
	return slices.ContainsFunc(c.in, func(v *value) bool { return v != nil && v.kind != onnx.Float32 })
}

func (c *call) firstNotFloat32() bool { return c.arg(0).kind != onnx.Float32 }

// computedParameter reports whether an input other than the first depends on the sample.
func (c *call) computedParameter() bool { return slices.ContainsFunc(c.in[1:], (*value).isComputed) }
