package plan

import (
	"math"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// unaryOperators maps the element-wise operators with one input to the attributes that they accept.
var unaryOperators = map[string]string{
	"Relu": "", "LeakyRelu": "alpha", "Elu": "alpha", "Selu": "alpha gamma", "Celu": "alpha", "ThresholdedRelu": "alpha",
	"HardSwish": "", "HardSigmoid": "alpha beta", "Sigmoid": "", "Tanh": "", "Softplus": "", "Softsign": "", "Erf": "",
	"Gelu": "approximate", "Mish": "", "Exp": "", "Log": "", "Sqrt": "", "Abs": "", "Neg": "", "Reciprocal": "", "Floor": "", "Ceil": "",
	"Round": "", "Sign": "", "Sin": "", "Cos": "", "Not": "", "IsNaN": "", swish: "", dividedSwish: "",
}

// These internal operators stand for patterns of several nodes. No ONNX operator has their names.
const (
	swish        = "x*Sigmoid(x)"
	dividedSwish = "x*Clip(x+3, 0, 6)/6" // rounds differently from HardSwish
)

func (c *call) activate() *value {
	x, a := c.arg(0), activation{}
	infinite := float32(math.Inf(1))
	do := func(code int) { a.code = code }
	switch c.node.Op {
	case "Relu":
		a = activation{actClip, 0, infinite}
	case "Clip":
		a = activation{actClip, c.floatParameter("min", 1, -infinite), c.floatParameter("max", 2, infinite)}
	case "LeakyRelu":
		a = activation{actLeaky, c.float("alpha", 0.01), 0}
	case "Elu":
		a = activation{actElu, c.float("alpha", 1), 1}
	case "Selu":
		gamma := c.float("gamma", 1.0507010)
		return c.scaled(c.activated(x, activation{actElu, c.float("alpha", 1.6732632), 1}), gamma, noShift)
	case "Celu":
		alpha := c.float("alpha", 1)
		a = activation{actElu, alpha, 1 / alpha}
	case "ThresholdedRelu":
		a = activation{actThreshold, c.float("alpha", 1), 0}
	case "HardSigmoid":
		a = activation{actHardSigmoid, c.float("alpha", 0.2), c.float("beta", 0.5)}
	case "HardSwish":
		do(actHardSwish)
	case dividedSwish:
		do(actDividedSwish)
	case "Sigmoid":
		do(actSigmoid)
	case swish:
		do(actSwish)
	case "Tanh":
		do(actTanh)
	case "Softplus":
		do(actSoftplus)
	case "Softsign":
		x = c.markShared(x)
		return c.binary("Div", x, c.scaled(c.activated(x, activation{code: actAbs}), 1, 1))
	case "Mish":
		x = c.markShared(x)
		return c.binary("Mul", x, c.activated(c.activated(x, activation{code: actSoftplus}), activation{code: actTanh}))
	case "Gelu":
		return c.gelu(c.markShared(x))
	case "Erf":
		do(actErf)
	case "Exp":
		do(actExp)
	case "Log":
		do(actLog)
	case "Sqrt":
		do(actSqrt)
	case "Abs":
		do(actAbs)
	case "Neg":
		do(actNegate)
	case "Reciprocal":
		do(actReciprocal)
	case "Floor":
		do(actFloor)
	case "Ceil":
		do(actCeil)
	case "Round":
		do(actRound)
	case "Sign":
		do(actSign)
	case "Sin":
		do(actSin)
	case "Cos":
		do(actCos)
	case "Not":
		do(actNot)
	case "IsNaN":
		do(actNaN)
	}
	if x.constant() {
		if v := foldedActivation(x, a); v != nil {
			return v
		}
	}
	out := c.activated(x, a)
	if c.node.Op == "Not" || c.node.Op == "IsNaN" {
		out.kind = onnx.Bool
	}
	return out
}

// markShared records that v has more than one reader, so that no further operation is fused into
// the step that produced it. It returns v.
func (b *builder) markShared(v *value) *value {
	if v.in != nil {
		v.in.shared = true
	}
	return v
}

func (c *call) gelu(x *value) *value {
	half := c.scaled(x, 0.5, noShift)
	if how := c.text("approximate", "none"); how == "tanh" {
		cube := c.binary("Mul", c.combined(binaryCodes["Mul"], x, x), x)
		inner := c.binary("Add", x, c.scaled(cube, 0.044715, noShift))
		t := c.activated(c.markShared(c.scaled(inner, float32(math.Sqrt(2/math.Pi)), noShift)), activation{code: actTanh})
		return c.binary("Mul", half, c.scaled(t, 1, 1))
	} else if how != "none" {
		fail("approximation %q is not supported", how)
	}
	e := c.activated(c.scaled(x, float32(math.Sqrt(0.5)), noShift), activation{code: actErf})
	return c.binary("Mul", half, c.scaled(e, 1, 1))
}
