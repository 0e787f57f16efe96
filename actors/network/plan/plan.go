// Package plan turns a network into a plan: a straight list of steps over one memory, for the sizes of one sample, that the
// program of package kernel works off. It promises that a network that it takes computes what the operators' definitions say,
// within the accuracy of float32, and that the same file and sizes give the same bytes. What it does not know (an operator, an
// attribute, a type) is refused by name and with the node.
//
// Limits: shapes must be known beforehand, and whole numbers that are computed from inputs are kept as float32, which is exact
// up to 2^24.
package plan

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
)

// Error says why a network cannot be planned, and at which node.
type Error struct {
	Where  string // a node, an input; may be empty
	Detail string
}

func (e *Error) Error() string {
	if e.Where == "" {
		return e.Detail
	}
	return e.Where + ": " + e.Detail
}

func fail(format string, args ...any) { panic(&Error{Detail: fmt.Sprintf(format, args...)}) }

// Port is an input or output of a plan.
type Port struct {
	Name   string
	Type   onnx.Type
	Dims   []int
	Pixels bool // its numbers travel as bytes
}

// Bytes is how many bytes a sample has there.
func (p Port) Bytes() int {
	if p.Pixels {
		return p.Count()
	}
	return 4 * p.Count()
}

// Pixels say that the only input comes as bytes, and what each colour's are multiplied by and moved by then. That is a quarter of what
// numbers take on their way to the workers.
type Pixels struct {
	Axis      int // of the colours
	By, Shift []float32
}

// Count is how many numbers a sample has there.
func (p Port) Count() int { return size(p.Dims) }

// Plan is a network made ready for samples of one size.
type Plan struct {
	Inputs, Outputs []Port
	Steps           int
	Operations      int64 // multiplications and additions of products and convolutions, for one sample
	Work            int64 // numbers that all steps read or write, for one sample
	Bytes           []byte
	MemoryBytes     int64 // that the program needs, the plan included
}

// Magic begins every plan. Another meaning of the steps needs another one.
const Magic = 0x314e4853 // SHN1

const (
	headWords = 8
	slack     = 16 // numbers behind the last: vectors read past the end
)

// section is what becomes a plan: all steps, or those of a stage.
type section struct {
	inputs, outputs  []port
	steps            []*step
	weights          weights
	relocate         func(n int) int // where a weight is here; nil: where it was
	operations, work int64

	weightsAt, workAt int
}

// encode lays the plan out as kernel.c reads it: a head, where inputs and outputs lie, the steps, the weights.
func (b *section) encode() *Plan {
	p := &Plan{Steps: len(b.steps), Operations: b.operations, Work: b.work}
	words := headWords + 2*(len(b.inputs)+len(b.outputs))
	for _, s := range b.steps {
		words += 2 + len(s.args)
	}
	words = align(words)
	work := b.allocateBuffers()
	b.weightsAt, b.workAt = words, words+b.weights.size()
	total := b.workAt + work + slack
	if int64(total)*4 > math.MaxInt32 {
		fail("one sample needs %d MiB of memory", int64(total)>>18)
	}
	out := make([]byte, 0, 4*b.workAt)
	put := func(v ...int) {
		for _, x := range v {
			out = binary.LittleEndian.AppendUint32(out, uint32(int32(x)))
		}
	}
	put(Magic, words, b.workAt, total, len(b.inputs), len(b.outputs), len(b.steps), 0)
	for i, list := range [][]port{b.inputs, b.outputs} {
		for _, v := range list {
			put(b.address(v.operand()), size(v.dims)|int(boolToInt(v.pixels))<<31)
			to := &p.Inputs
			if i == 1 {
				to = &p.Outputs
			}
			*to = append(*to, Port{v.name, v.kind, v.dims, v.pixels})
		}
	}
	for _, s := range b.steps {
		put(int(s.code), len(s.args))
		for _, a := range s.args {
			put(b.address(a))
		}
	}
	for _, w := range b.weights {
		out = out[:4*(words+w.at)] // what is between them is 0
		for _, x := range w.numbers {
			out = binary.LittleEndian.AppendUint32(out, math.Float32bits(x))
		}
	}
	out = out[:4*b.workAt]
	p.Bytes, p.MemoryBytes = out, int64(total)*4
	return p
}

func align(n int) int { return (n + 15) &^ 15 }

// address is the word that stands for an argument.
func (b *section) address(a arg) int {
	switch {
	case a.in != nil:
		return b.workAt + a.in.at + a.n
	case a.weight && b.relocate != nil:
		return b.weightsAt + b.relocate(a.n)
	case a.weight:
		return b.weightsAt + a.n
	}
	return a.n
}
