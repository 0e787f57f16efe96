package plan

import (
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// These operators combine a few simpler ones. The optimiser and the quantiser of onnxruntime write
// those in the domain com.microsoft.

func addFusedOperators() {
	generalOnly("Swish", operator{one(func(c *call) *value { return c.swish(1) }), 1, 1, "alpha"})
	generalOnly("Shrink", operator{one((*call).shrink), 1, 1, "bias lambd"})
	for name, o := range map[string]operator{
		"Gelu":      {one((*call).biasGelu), 1, 1, ""},
		"BiasGelu":  {one((*call).biasGelu), 2, 2, ""},
		"FastGelu":  {one((*call).biasGelu), 1, 2, ""},
		"QuickGelu": {one(func(c *call) *value { return c.swish(1.702) }), 1, 1, "alpha"},
		"FusedGemm": {one((*call).fusedGemm), 2, 3, "activation activation_alpha activation_beta activation_gamma alpha beta transA transB"},
		"FusedConv": {one((*call).fusedConv), 2, 4, "activation activation_params " + operators["Conv"].attributes},

		"SkipLayerNormalization":           {(*call).skipLayerNorm, 3, 5, "epsilon"},
		"SkipSimplifiedLayerNormalization": {(*call).skipLayerNorm, 3, 4, "epsilon"},
	} {
		generalOnly("com.microsoft:"+name, o)
	}
	for name, o := range map[string]operator{
		"FusedMatMul":           {one((*call).fusedMatMul), 2, 2, "alpha transA transB transBatchA transBatchB"},
		"MatMulIntegerToFloat":  {one((*call).matMulIntegerToFloat), 4, 7, ""},
		"DynamicQuantizeMatMul": {one((*call).dynamicQuantizeMatMul), 3, 5, ""},
		"DynamicQuantizeLSTM":   {(*call).dynamicQuantizeLSTM, 12, 12, "activations direction hidden_size input_forget"},
	} {
		withFixedShapes("com.microsoft:"+name, o)
	}
}

// swish computes x * Sigmoid(alpha * x).
func (c *call) swish(defaultAlpha float32) *value {
	x, alpha := c.reals(0), c.float("alpha", defaultAlpha)
	if alpha == 1 && x.kind == onnx.Float32 && !x.isVariable() {
		return c.apply(swish, x)
	}
	return c.apply("Mul", c.markShared(x), c.apply("Sigmoid", c.applyNumber("Mul", x, float64(alpha))))
}

func (c *call) shrink() *value {
	x, limit, bias := c.numbers(0), float64(c.float("lambd", 0.5)), float64(c.float("bias", 0))
	if x.kind.Whole() {
		x = c.converted(x, onnx.Float32)
	}
	c.markShared(x)
	upper := c.apply("Where", c.applyNumber("Greater", x, limit), c.applyNumber("Sub", x, bias), typedScalar(0, x.kind))
	return c.converted(c.apply("Where", c.applyNumber("Less", x, -limit), c.applyNumber("Add", x, bias), upper), c.arg(0).kind)
}

func (c *call) biasGelu() *value {
	a := attributes{}
	if c.node.Op == "FastGelu" {
		a["approximate"] = &onnx.Attribute{Kind: onnx.Text, Text: "tanh"}
	}
	return c.applyWith("Gelu", a, c.applyOptional("Add", c.arg(0), c.optional(1)))[0]
}

// fusedActivation applies the operator that the attribute activation names, if there is one. The
// parameters are its attributes.
func (c *call) fusedActivation(x *value, parameters attributes) *value {
	op := c.text("activation", "")
	if op == "" {
		return x
	}
	if _, ok := unaryOperators[op]; !ok && op != "Clip" || op == "Not" {
		fail("activation %q is not supported", op)
	}
	return c.applyWith(op, parameters, x)[0]
}

func (c *call) fusedGemm() *value {
	parameters := attributes{}
	for name, a := range c.node.Attributes {
		if name, ok := strings.CutPrefix(name, "activation_"); ok {
			parameters[name] = a
		}
	}
	return c.fusedActivation(c.applyWith("Gemm", c.node.Attributes, c.in...)[0], parameters)
}

func (c *call) fusedConv() *value {
	parameters, names := attributes{}, []string{"alpha", "beta"}
	if c.text("activation", "") == "Clip" {
		names = []string{"min", "max"}
	}
	if a := c.attribute("activation_params", onnx.Floats); a != nil {
		for i, x := range a.Floats[:min(len(a.Floats), len(names))] {
			parameters[names[i]] = floatAttribute(x)
		}
	}
	y := c.applyWith("Conv", c.node.Attributes, c.arg(0), c.arg(1), c.optional(2))[0]
	return c.fusedActivation(c.applyOptional("Add", y, c.optional(3)), parameters)
}

func (c *call) fusedMatMul() *value {
	operand := func(v *value, name string) *value {
		order, last := inOrder(v.rank()), v.rank()-1
		if last > 0 && c.int("transBatch"+name, 0) != 0 { // The first axis holds the rows.
			order = slices.Insert(order[1:], last-1, 0)
		}
		if last > 0 && c.int("trans"+name, 0) != 0 {
			order[last-1], order[last] = order[last], order[last-1]
		}
		return permuted(v, order...)
	}
	y := c.apply("MatMul", operand(c.reals(0), "A"), operand(c.arg(1), "B"))
	if alpha := c.float("alpha", 1); alpha != 1 {
		return c.applyNumber("Mul", y, float64(alpha))
	}
	return y
}

// microsoftEpsilon is the default epsilon of the normalisations in the domain com.microsoft.
const microsoftEpsilon = 1e-12

// skipLayerNorm normalises the sum of its input, a residual connection and a bias. The sum is the
// fourth output.
func (c *call) skipLayerNorm() []*value {
	op, shift, bias := "LayerNormalization", c.optional(3), c.optional(4)
	if c.node.Op == "SkipSimplifiedLayerNormalization" {
		op, shift, bias = "RMSNormalization", nil, c.optional(3)
	}
	sum := c.markShared(c.apply("Add", c.applyOptional("Add", c.arg(0), bias), c.arg(1)))
	y := c.applyWith(op, attributes{"epsilon": floatAttribute(c.float("epsilon", microsoftEpsilon))}, sum, c.arg(2), shift)[0]
	return []*value{y, nil, nil, sum}
}

// quantizedTensor is a tensor of 8-bit integers with its scale and its zero point, which may be nil.
type quantizedTensor struct{ integers, scale, zero *value }

// dequantizedProduct multiplies quantised matrices in integers, and returns the result in float32.
func (c *call) dequantizedProduct(x, w quantizedTensor) *value {
	sums := c.converted(c.apply("MatMulInteger", x.integers, w.integers, x.zero, w.zero), onnx.Float32)
	return c.apply("Mul", sums, c.apply("Mul", x.scale, w.scale))
}

func (c *call) matMulIntegerToFloat() *value {
	x, w := quantizedTensor{c.arg(0), c.arg(2), c.optional(4)}, quantizedTensor{c.arg(1), c.arg(3), c.optional(5)}
	return c.applyOptional("Add", c.dequantizedProduct(x, w), c.optional(6))
}

func (c *call) dynamicQuantizeMatMul() *value {
	q := c.applyWith("DynamicQuantizeLinear", nil, c.arg(0))
	x, w := quantizedTensor{q[0], q[1], q[2]}, quantizedTensor{c.arg(1), c.arg(2), c.optional(3)}
	return c.applyOptional("Add", c.dequantizedProduct(x, w), c.optional(4))
}

// dynamicQuantizeLSTM computes in float32, from inputs and states that are rounded to 8 bits as in
// onnxruntime.
func (c *call) dynamicQuantizeLSTM() []*value {
	in := slices.Clone(c.in[:8])
	for i := 1; i <= 2; i++ {
		w := c.requireConstant(c.arg(i), "weights")
		requireRank("a weight", w, 3)
		// A scale or zero point applies to one direction, or to one column of its weights.
		parameter := func(v *value) *value {
			if c.requireConstant(v, "scale and zero point").rank() == 2 {
				requireShape("a scale or zero point", v, w.dims[0], w.dims[2])
				return c.reshaped(v, []int{w.dims[0], 1, w.dims[2]})
			}
			return c.reshaped(v, []int{w.dims[0], 1, 1})
		}
		in[i] = permuted(c.dequantized(w, parameter(c.arg(6+2*i)), parameter(c.arg(7+2*i))), 0, 2, 1)
	}
	plain := &call{builder: c.builder, node: c.node, in: in}
	plain.requireFloat32Inputs()
	return plain.lstmWith(func(v *value) *value {
		return c.apply("DequantizeLinear", c.applyWith("DynamicQuantizeLinear", nil, v)...)
	})
}
