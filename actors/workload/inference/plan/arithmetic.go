package plan

import (
	"math"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// The general steps in c/arithmetic.c.
const (
	opCast generalOp = 1<<8 + iota
	opUnary
	opBinary
	opReduce
	opSoftmax
	opMatMul
	opRange
)

// An operator's position in these lists is its code in c/arithmetic.c.
var (
	generalUnaryOperators = strings.Fields(`Abs Neg Sign Relu Not BitwiseNot Floor Ceil Round Sqrt Reciprocal Exp Log Sigmoid Softplus Erf
		Sin Cos Tan Asin Acos Atan Sinh Cosh Tanh Asinh Acosh Atanh IsNaN IsInf`)
	generalBinaryOperators = strings.Fields(`Add Sub Mul Div Min Max Pow PRelu Equal Less LessOrEqual Greater GreaterOrEqual And Or Xor
		fmod Mod BitwiseAnd BitwiseOr BitwiseXor LEFT RIGHT`)
	generalReductions = strings.Fields(`ReduceSum ReduceMean ReduceMax ReduceMin ReduceProd ReduceL1 ReduceSumSquare ReduceL2 ReduceLogSum
		ReduceLogSumExp ArgMax ArgMin`)

	integerOperators = strings.Fields("And Or Xor Mod BitwiseAnd BitwiseOr BitwiseXor BitwiseNot LEFT RIGHT")
)

func addArithmeticForms() {
	for _, name := range generalUnaryOperators {
		if _, ok := operators[name]; ok {
			generalForms[name] = generalForm{one((*call).generalUnary), (*call).anyNotFloat32}
		} else {
			generalOnly(name, operator{one((*call).generalUnary), 1, 1, ""})
		}
	}
	generalOnly("IsInf", operator{one((*call).generalUnary), 1, 1, "detect_negative detect_positive"})
	for name := range binaryCodes {
		generalForms[name] = generalForm{one((*call).generalCombineAll), (*call).anyNotFloat32}
	}
	for _, name := range []string{"Relu", "Min", "Max"} {
		generalForms[name] = generalForm{generalForms[name].lower, func(c *call) bool { return c.anyNotFloat32() && !c.selectsAmongBytes() }}
	}
	generalForms["Sum"], generalForms["Mean"] = generalForms["Add"], generalForms["Add"]
	generalForms["Pow"] = generalForm{one((*call).generalCombineAll), func(c *call) bool { return !c.isSimplePower() }}
	for name, attributes := range map[string]string{"Mod": "fmod", "BitShift": "direction", "BitwiseAnd": "", "BitwiseOr": "", "BitwiseXor": ""} {
		generalOnly(name, operator{one((*call).generalCombineAll), 2, 2, attributes})
	}
	for _, name := range generalReductions {
		generalForms[name] = generalForm{one((*call).generalReduction), func(c *call) bool {
			return c.firstNotFloat32() || c.computedParameter() || size(c.arg(0).dims) == 0
		}}
	}
	generalForms["Clip"] = generalForm{one((*call).generalClip), func(c *call) bool { return EncodingOf(c.arg(0).kind) != Float32 || c.computedParameter() }}
	generalForms["Softmax"] = generalForm{one((*call).generalSoftmax), (*call).anyNotFloat32}
	generalForms["LogSoftmax"] = generalForms["Softmax"]
	generalForms["MatMul"] = generalForm{one(func(c *call) *value { return c.generalMatMul(c.arg(0), c.arg(1)) }), (*call).anyNotFloat32}
	generalForms["Gemm"] = generalForm{one((*call).generalGemm), (*call).anyNotFloat32}
	generalForms["Range"] = generalForm{one((*call).generalRange), func(c *call) bool {
		return c.arg(0).isComputed() || c.computedParameter() || c.arg(0).kind == onnx.Float64
	}}
}

// selectsAmongBytes reports whether a Relu, Min or Max node depends on the sample and has inputs of
// one 8-bit type. The float32 steps compute it exactly, and unlike general steps they run on a GPU.
func (c *call) selectsAmongBytes() bool {
	kind := c.arg(0).kind
	return (kind == onnx.Int8 || kind == onnx.Uint8) && slices.ContainsFunc(c.in, (*value).isComputed) &&
		!slices.ContainsFunc(c.in, func(v *value) bool { return v == nil || v.kind != kind })
}

// isSimplePower reports whether a Pow node is a product or a square root of float32 values.
func (c *call) isSimplePower() bool {
	x, y := c.arg(0), c.arg(1)
	return x.kind == onnx.Float32 && y.constant() && size(y.dims) == 1 && slices.Contains([]float64{0.5, 1, 2, 3}, y.allDoubles()[0])
}

// requireNumbers fails if an operator is not defined for the type of v.
func requireNumbers(op string, v *value) {
	if v.kind == onnx.String && op != "Equal" || !v.kind.Whole() && slices.Contains(integerOperators, op) || op == "Not" && v.kind != onnx.Bool {
		fail("type %s is not supported for this operator", v.kind)
	}
}

func (c *call) generalUnary() *value {
	op, x := c.node.Op, c.arg(0)
	requireNumbers(op, x)
	if v := foldUnaryInts(op, x); v != nil {
		return v
	}
	kind := x.kind
	if op == "IsNaN" || op == "IsInf" {
		kind = onnx.Bool
	}
	return c.general(opUnary, like(x, kind), []*value{x}, slices.Index(generalUnaryOperators, op), c.int("detect_negative", 1), c.int("detect_positive", 1))
}

// generalBinary lowers one of generalBinaryOperators for any type and shape.
func (b *builder) generalBinary(op string, x, y *value) *value {
	requireNumbers(op, x)
	if op != "Pow" {
		requireSameType(x, y)
	}
	if x.unknownStrings && y.unknownStrings {
		fail("comparing two strings of a sample is not supported")
	}
	if x.ints != nil && y.ints != nil {
		if v := foldBinary(op, x, y); v != nil {
			return v
		}
	}
	if v := b.offsetSums(op, x, y); v != nil {
		return v
	}
	kind := x.kind
	if slices.Contains(booleanOperators, op) {
		kind = onnx.Bool
	}
	out := shapedBy(kind, func() []int { return broadcast(x.dims, y.dims) }, x, y)
	if op == "Pow" && !out.variable {
		b.addGeneralWork(3 * size(out.dims))
	}
	return b.general(opBinary, out, []*value{x, y}, slices.Index(generalBinaryOperators, op))
}

func (c *call) generalCombineAll() *value {
	op, x := c.node.Op, c.arg(0)
	switch {
	case op == "Sum" || op == "Mean":
		op = "Add"
	case op == "Mod" && c.int("fmod", 0) != 0:
		op = "fmod"
	case op == "BitShift":
		if op = c.text("direction", ""); op != "LEFT" && op != "RIGHT" {
			fail("direction %q is not supported", op)
		}
	}
	if c.opset < 7 && (op == "PRelu" || slices.ContainsFunc(c.in, (*value).isVariable)) {
		fail("before opset 7, this operator supports only float32 and fixed shapes")
	}
	if c.int("broadcast", 0) != 0 {
		c.in[1] = c.alignToAxis(c.arg(1), x.rank())
	}
	for i := 1; i < len(c.in); i++ {
		x = c.generalBinary(op, x, c.arg(i))
	}
	if c.node.Op == "Mean" {
		x = c.generalBinary("Div", x, typedScalar(float64(len(c.in)), x.kind))
	}
	return x
}

func (c *call) generalClip() *value {
	x := c.arg(0)
	for i, name := range []string{"min", "max"} {
		bound := c.optional(1 + i)
		if c.node.Attributes[name] != nil {
			bound = typedScalar(float64(c.float(name, 0)), x.kind)
		}
		if bound != nil {
			x = c.generalBinary([]string{"Max", "Min"}[i], x, bound)
		}
	}
	return x
}

func (c *call) generalReduction() *value {
	op, x, axes, keep := c.node.Op, c.arg(0), c.listInput("axes", 1), c.int("keepdims", 1)
	requireNumbers(op, x)
	kind := x.kind
	if op == "ArgMax" || op == "ArgMin" {
		axes, kind = intConstant([]int64{int64(c.int("axis", 0))}, 1), onnx.Int64
	}
	if c.int("noop_with_empty_axes", 0) != 0 {
		if axes.isVariable() {
			fail("with noop_with_empty_axes, the number of axes must not depend on the sample")
		}
		if axes == nil || size(axes.dims) == 0 {
			// Reduce over a new axis of size 1, because some operators also transform each element.
			axes, keep = intConstant([]int64{0}, 1), 0
			x = c.withFirstAxis(x)
		}
	}
	out := result{kind: kind, variable: true}
	if !x.isVariable() && !axes.isComputed() {
		reduced := inOrder(x.rank())
		if axes != nil && size(axes.dims) > 0 {
			reduced = clampInts(axes.allInts())
		}
		kept := slices.Clone(x.dims)
		for i, a := range reduced {
			reduced[i] = axis(a, x.rank())
			kept[reduced[i]] = 1
		}
		if v := reduceConstant(op, x, reduced); v != nil {
			return dropAxes(v, reduced, keep != 0)
		}
		out = result{kind: kind, dims: dropAxes(&value{dims: kept, strides: kept}, reduced, keep != 0).dims}
	}
	c.addGeneralWork(3 * x.largestSize())
	return c.general(opReduce, out, []*value{x, axes}, slices.Index(generalReductions, op), keep, int(boolToInt(c.int("select_last_index", 0) != 0)))
}

func (c *call) generalSoftmax() *value {
	x, flatten, fallback := c.arg(0), c.opset < 13, -1
	requireNumbers(c.node.Op, x)
	if flatten {
		fallback = 1
	}
	c.addGeneralWork(4 * x.largestSize())
	return c.general(opSoftmax, like(x, x.kind), []*value{x}, c.int("axis", fallback), int(boolToInt(c.node.Op == "LogSoftmax")), int(boolToInt(flatten)))
}

func (b *builder) generalMatMul(x, y *value) *value {
	requireNumbers("MatMul", x)
	requireSameType(x, y)
	terms := int(math.Sqrt(float64(min(x.largestSize(), y.largestSize())))) // an estimate, if the shapes are variable
	out := b.general(opMatMul, shapedBy(x.kind, func() []int {
		if x.rank() == 0 || y.rank() == 0 || x.dims[x.rank()-1] != y.dims[max(y.rank()-2, 0)] {
			fail("shapes %v and %v are incompatible", x.dims, y.dims)
		}
		terms = x.dims[x.rank()-1]
		xBatch, yBatch := max(x.rank()-2, 0), max(y.rank()-2, 0)
		return slices.Concat(broadcast(x.dims[:xBatch], y.dims[:yBatch]), x.dims[xBatch:x.rank()-1], y.dims[yBatch+1:])
	}, x, y), []*value{x, y})
	b.addGeneralWork(out.largestSize() * terms)
	return out
}

func (c *call) generalGemm() *value {
	matrix := func(i int, transpose string) *value {
		v := c.arg(i)
		switch {
		case !v.isVariable() && v.rank() != 2:
			fail("input %d has %d axes, want two", i+1, v.rank())
		case c.int(transpose, 0) == 0:
			return v
		case !v.isVariable():
			return transposed(v)
		}
		return c.general(opTranspose, like(v, v.kind), []*value{v})
	}
	scaled := func(v *value, factor string) *value {
		by := float64(c.float(factor, 1))
		if v.kind.Whole() && by != math.Trunc(by) {
			fail("%s must be an integer for the type %s", factor, v.kind)
		}
		if by == 1 {
			return v
		}
		return c.generalBinary("Mul", v, typedScalar(by, v.kind))
	}
	out := scaled(c.generalMatMul(matrix(0, "transA"), matrix(1, "transB")), "alpha")
	if z := c.optional(2); z != nil {
		out = c.generalBinary("Add", out, scaled(z, "beta"))
	}
	return out
}

// defaultBound estimates the size of a variable value that a sample's numbers determine freely.
const defaultBound = 1 << 14

func (c *call) generalRange() *value {
	requireNumbers("Range", c.arg(0))
	requireSameType(c.arg(0), c.arg(1), c.arg(2))
	return c.general(opRange, result{kind: c.arg(0).kind, variable: true, bound: defaultBound}, c.in)
}
