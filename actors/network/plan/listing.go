package plan

import "github.com/shardy-network/orchestrator/actors/network/onnx"

// Listing is a network as steps that have no place in memory yet, for those who compute them in another way than the program of package
// kernel. Codes and arguments are those that kernel.c reads.
type Listing struct {
	Inputs, Outputs []Listed
	Buffers         []int // how many numbers each has
	Steps           []Step

	weights weights
}

// Listed is an input or output, and where its numbers are.
type Listed struct {
	Port
	At Arg
}

// Step is one call of a kernel.
type Step struct {
	Code int
	Args []Arg
	Node *onnx.Node // that it is for; nil: an input
}

// Arg is a word of a step.
type Arg struct {
	N      int  // the word; in a buffer or among the weights, how far from the beginning
	Buffer int  // -1: none
	Weight bool // it stands for a place among the weights
}

// Codes of steps that have a meaning for others.
const (
	Copy    = stepCopy
	Combine = stepCombine
	Reduce  = stepReduce
	Pool    = stepPool
	Whole   = stepIntegerProduct
)

// Codes of what a step does to each number before it stores it.
const (
	Clip        = actClip
	HardSwish   = actHardSwish
	HardSigmoid = actHardSigmoid
	Absolute    = actAbs
	Negate      = actNegate
	Leaky       = actLeaky
	Reciprocal  = actReciprocal
	Round       = actRound
	Bytes       = actBytes
	Scaled      = actScaled // a flag: the result is scaled and moved then
)

// List plans a network as MakeForPixels does, with the same results. Sums of quantised numbers are whole ones throughout, also where
// the program is quicker with float32.
func List(m *onnx.Model, sizes map[string][]int, pixels *Pixels) (*Listing, error) {
	return catchError(func() *Listing {
		b := build(m, sizes, pixels, true)
		return b.wholeSection().list()
	})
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
		l.Inputs = append(l.Inputs, Listed{Port{p.name, p.kind, p.dims, p.pixels}, convert(p.operand())})
	}
	for _, p := range b.outputs {
		l.Outputs = append(l.Outputs, Listed{Port{p.name, p.kind, p.dims, p.pixels}, convert(p.operand())})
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

// Weights are the numbers from a place among them on, up to the end of those that were put there together.
func (l *Listing) Weights(at Arg) []float32 {
	if len(l.weights) == 0 {
		return nil
	}
	p := l.weights[l.weights.block(at.N)]
	return p.numbers[at.N-p.at:]
}
