package plan

import "github.com/shardy-network/orchestrator/actors/workload/inference/onnx"

// Listing is a planned network whose buffers have not been assigned addresses. It is for back ends
// other than the C program in package interpreter. The step codes and arguments are the same as for that
// program.
type Listing struct {
	Inputs, Outputs []Listed
	Buffers         []int // number of elements in each buffer
	Steps           []Step

	weights weights
}

// Listed is an input or output together with its location.
type Listed struct {
	Port
	At Arg
}

// Step is one operation of a plan, such as a convolution or a copy.
type Step struct {
	Code int
	Args []Arg
	Node *onnx.Node // node that the step belongs to, or nil for input preprocessing
}

// Arg is an argument of a step: an integer, or a location in a buffer or in the weights.
type Arg struct {
	N      int  // the integer, or the offset in the buffer or the weights
	Buffer int  // index of the buffer, or -1
	Weight bool // N is an offset in the weights
}

// Step codes that other back ends use. Whole is a convolution or matrix product of quantised
// integers.
const (
	Copy    = stepCopy
	Combine = stepCombine
	Reduce  = stepReduce
	Pool    = stepPool
	Whole   = stepIntegerProduct
)

// Activation codes, which select the function that a step applies to each element before storing
// it.
const (
	Clip         = actClip
	HardSwish    = actHardSwish
	DividedSwish = actDividedSwish
	HardSigmoid  = actHardSigmoid
	Absolute     = actAbs
	Negate       = actNegate
	Leaky        = actLeaky
	Reciprocal   = actReciprocal
	Round        = actRound
	Bytes        = actBytes
	Scaled       = actScaled // a flag: the function's result is then scaled and shifted
)

// List plans a network like MakeForPixels, and the listing computes the same results. Sums of
// quantised values always use integers, even where the C program would use float32 for speed.
func List(m *onnx.Model, sizes map[string][]int, pixels *Pixels) (*Listing, error) {
	return Options{Sizes: sizes, Pixels: pixels, float32Ports: true}.List(m)
}

func (b *section) list() *Listing {
	l := &Listing{weights: b.weights}
	indices := map[*buffer]int{}
	for _, x := range b.liveRanges() {
		indices[x] = len(l.Buffers)
		l.Buffers = append(l.Buffers, x.size)
	}
	convert := func(a arg) Arg {
		if a.in == nil {
			return Arg{a.n, -1, a.weight}
		}
		return Arg{a.n, indices[a.in], false}
	}
	for _, p := range b.inputs {
		l.Inputs = append(l.Inputs, Listed{p.describe(), convert(p.operand())})
	}
	for _, p := range b.outputs {
		l.Outputs = append(l.Outputs, Listed{p.describe(), convert(p.operand())})
	}
	for _, s := range b.steps {
		step := Step{Code: s.code, Node: s.node}
		for _, a := range s.args {
			step.Args = append(step.Args, convert(a))
		}
		l.Steps = append(l.Steps, step)
	}
	return l
}

// Weights returns the weights from the given location to the end of the constant that contains it.
func (l *Listing) Weights(at Arg) []float32 {
	if len(l.weights) == 0 {
		return nil
	}
	p := l.weights[l.weights.block(at.N)]
	return p.allNumbers()[at.N-p.at:]
}
