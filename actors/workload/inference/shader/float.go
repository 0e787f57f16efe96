package shader

import (
	"math"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// Codes of binary operations, as in the C program that executes plans.
const (
	opAdd = iota
	opSubtract
	opTimes
	opDivide
	opMin
	opMax
	opFirst = 14
)

// activation is the function that a step applies to each element before storing it.
type activation struct {
	code               int
	a, b, scale, shift float32
}

func number(a plan.Arg) float32 { return math.Float32frombits(uint32(int32(a.N))) }

func activationOf(a []plan.Arg) activation {
	return activation{a[0].N, number(a[1]), number(a[2]), number(a[3]), number(a[4])}
}

// pseudoMin and pseudoMax behave like WebAssembly's pmin and pmax: they return x if either argument
// is NaN.
func pseudoMin(x, y float32) float32 {
	if y < x {
		return y
	}
	return x
}

func pseudoMax(x, y float32) float32 {
	if x < y {
		return y
	}
	return x
}

// combined evaluates a binary operation. The explicit conversions here and in apply round every
// operation to float32 and prevent fused multiply-add, so the result is the same on every machine.
func combined(op int, x, y float32) float32 {
	switch op {
	case opAdd:
		return float32(x + y)
	case opSubtract:
		return float32(x - y)
	case opTimes:
		return float32(x * y)
	case opDivide:
		return float32(x / y)
	case opMin, opMax:
		if y != y {
			return y
		}
		if op == opMin {
			return pseudoMin(x, y)
		}
		return pseudoMax(x, y)
	}
	return x
}

func (a activation) apply(x float32) float32 {
	switch a.code &^ plan.Scaled {
	case plan.Clip:
		x = pseudoMin(pseudoMax(x, a.a), a.b)
	case plan.HardSwish:
		x = float32(x * pseudoMin(pseudoMax(float32(float32(x*sixth)+0.5), 0), 1))
	case plan.DividedSwish:
		x = float32(float32(x*pseudoMin(pseudoMax(float32(x+3), 0), 6)) / 6)
	case plan.HardSigmoid:
		x = pseudoMin(pseudoMax(float32(float32(x*a.a)+a.b), 0), 1)
	case plan.Absolute:
		x = float32(math.Abs(float64(x)))
	case plan.Negate:
		x = -x
	case plan.Leaky:
		if x < 0 {
			x = float32(x * a.a)
		}
	case plan.Reciprocal:
		x = float32(1 / x)
	case plan.Round:
		x = float32(math.RoundToEven(float64(x)))
	case plan.Bytes:
		x = pseudoMin(pseudoMax(float32(float32(math.RoundToEven(float64(x)))+a.a), a.b), a.b+255)
	}
	if a.code&plan.Scaled != 0 {
		x = float32(float32(x*a.scale) + a.shift)
	}
	return x
}

const sixth = float32(1 / 6.)

// combinedText returns the WGSL for a binary operation on float32 bits.
func combinedText(op int, x, y string) string {
	name := map[int]string{opAdd: "sum", opTimes: "product", opDivide: "quotient", opMin: "minimum", opMax: "maximum"}[op]
	switch {
	case op == opSubtract:
		return "sum(" + x + ", " + negateText(y) + ")"
	case name != "":
		return name + "(" + x + ", " + y + ")"
	}
	return x
}

func negateText(x string) string { return "(" + x + " ^ 0x80000000)" }

// text returns the WGSL that applies the activation to float32 bits. The caller must handle
// plan.Bytes, whose result is an integer.
func (a activation) text(x string) string {
	switch a.code &^ plan.Scaled {
	case plan.Clip:
		if !math.IsInf(float64(a.a), -1) {
			x = "most(" + x + ", " + literal(a.a) + ")"
		}
		if !math.IsInf(float64(a.b), 1) {
			x = "least(" + x + ", " + literal(a.b) + ")"
		}
	case plan.Absolute:
		x = "(" + x + " & 0x7fffffff)"
	case plan.Negate:
		x = negateText(x)
	case plan.Reciprocal:
		x = "quotient(" + literal(1) + ", " + x + ")"
	case plan.Round:
		x = "rounded(" + x + ")"
	}
	if a.code&plan.Scaled != 0 {
		x = "sum(product(" + x + ", " + literal(a.scale) + "), " + literal(a.shift) + ")"
	}
	return x
}

// supported reports whether the activation is implemented in Go (by apply) and in WGSL (by text).
func (a activation) supported() (inGo, inShader bool) {
	switch a.code &^ plan.Scaled {
	case 0, plan.Clip, plan.Absolute, plan.Negate, plan.Reciprocal, plan.Round:
		return true, true
	case plan.Bytes:
		return true, a.code&plan.Scaled == 0
	case plan.HardSwish, plan.DividedSwish, plan.HardSigmoid, plan.Leaky:
		return true, false
	}
	return false, false
}
