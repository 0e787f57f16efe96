package plan

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// foldBinary evaluates a binary operator on two constants. It returns nil if the operation must be
// left to the workers.
func foldBinary(op string, x, y *value) *value {
	dims := broadcast(x.dims, y.dims)
	compares := slices.Contains(booleanOperators, op)
	allInts := x.ints != nil && y.ints != nil
	if allInts && (x.kind == onnx.Uint64 || !slices.Contains(foldedIntOperators, op) || expands(dims, x, y)) {
		return nil
	}
	if !allInts && (x.ints != nil || y.ints != nil || size(dims) > 1<<16) {
		return nil
	}
	p, q := x.broadcastTo(dims), y.broadcastTo(dims)
	out := &value{kind: x.kind, dims: dims, strides: rowMajor(dims)}
	if compares {
		out.kind = onnx.Bool
	}
	at := make([]int, size(dims))
	q.walk(func(i, a int) { at[i] = a })
	if allInts {
		out.ints = make([]int64, len(at))
		p.walk(func(i, a int) { out.ints[i] = wrap(foldedInt(op, p.ints[a], q.ints[at[i]]), out.kind) })
		return out
	}
	out.floats = make([]float32, len(at))
	exact := true
	p.walk(func(i, a int) {
		var ok bool
		out.floats[i], ok = foldedFloat(op, p.floats[a], q.floats[at[i]])
		exact = exact && ok
	})
	if !exact {
		return nil
	}
	if compares {
		out.ints, out.floats = out.allInts(), nil
	}
	return out
}

func boolToInt(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

var foldedIntOperators = append([]string{"Add", "Sub", "Mul", "Div", "Mod", "fmod", "Min", "Max"}, booleanOperators...)

func foldedInt(op string, x, y int64) int64 {
	switch op {
	case "Add":
		return x + y
	case "Sub":
		return x - y
	case "Mul":
		return x * y
	case "Div", "Mod", "fmod":
		switch {
		case y == 0:
			fail("division by zero")
		case op == "Div":
			return x / y
		case op == "Mod" && x%y != 0 && (x%y < 0) != (y < 0): // the result takes the sign of the divisor
			return x%y + y
		}
		return x % y
	case "Min", "And":
		return min(x, y)
	case "Max", "Or":
		return max(x, y)
	case "Xor":
		return boolToInt(x != y)
	case "Equal":
		return boolToInt(x == y)
	case "Less":
		return boolToInt(x < y)
	case "LessOrEqual":
		return boolToInt(x <= y)
	case "Greater":
		return boolToInt(x > y)
	}
	return boolToInt(x >= y)
}

// foldedFloat evaluates op if its result is the same on every machine, and returns false otherwise.
func foldedFloat(op string, x, y float32) (float32, bool) {
	switch op {
	case "Add":
		return x + y, true
	case "Sub":
		return x - y, true
	case "Mul":
		return x * y, true
	case "Div":
		return x / y, true
	case "Equal":
		return float32(boolToInt(x == y)), true
	case "Less":
		return float32(boolToInt(x < y)), true
	case "LessOrEqual":
		return float32(boolToInt(x <= y)), true
	case "Greater":
		return float32(boolToInt(x > y)), true
	case "GreaterOrEqual":
		return float32(boolToInt(x >= y)), true
	}
	return 0, false
}

// foldUnaryInts evaluates the unary operators that occur in arithmetic on shapes. It returns nil for
// other operators, and if x is not an integer constant.
func foldUnaryInts(op string, x *value) *value {
	f := map[string]func(n int64) int64{
		"Neg": func(n int64) int64 { return -n }, "Abs": func(n int64) int64 { return max(n, -n) },
		"Not": func(n int64) int64 { return boolToInt(n == 0) }, "Sign": func(n int64) int64 { return boolToInt(n > 0) - boolToInt(n < 0) },
	}[op]
	if f == nil || x.ints == nil || x.kind == onnx.Uint64 {
		return nil
	}
	out := intConstant(x.allInts(), x.dims...).as(x.kind)
	for i, n := range out.ints {
		out.ints[i] = wrap(f(n), x.kind)
	}
	return out
}

// foldedActivation applies an activation to a constant if its result is the same on every machine,
// and returns nil otherwise.
func foldedActivation(x *value, a activation) *value {
	if x.floats == nil {
		return nil
	}
	f := map[int]func(v float64) float64{
		actSqrt: math.Sqrt, actFloor: math.Floor, actCeil: math.Ceil, actRound: math.RoundToEven, actAbs: math.Abs,
		actNegate: func(v float64) float64 { return -v }, actReciprocal: func(v float64) float64 { return 1 / v },
	}[a.code]
	if f == nil {
		return nil
	}
	out := floatConstant(slices.Clone(x.allFloats()), x.dims...)
	for i, v := range out.floats {
		out.floats[i] = float32(f(float64(v)))
	}
	return out
}
