// Package plan compiles an ONNX network into a plan, a straight-line list of steps over a single
// memory for samples of one fixed size. The C program in package interpreter executes plans. Translating
// a node into steps is called lowering.
//
// A plan computes the results that the operator definitions specify, within the accuracy of their
// types, and the same file and sizes always give the same bytes. An unsupported operator, attribute or type is
// rejected with an error that names it and its node.
//
// There are two kinds of steps. The float32 steps are fast, and need shapes that are known at
// planning time. General steps compute every other type exactly, and accept shapes that depend on
// the sample. The file route.go chooses between them.
//
// Workers must agree bit for bit, so every sum has a fixed order, and steps use only operations that all CPUs round
// identically. Element-wise arithmetic with constants is fused only where that gives the same bits. As in
// onnxruntime, a factor or offset after a convolution is folded into its weights, unless the bias is much larger
// than they are.
//
// A 3x3 convolution with a stride of 1 and 32 to 1,024 channels uses Winograd's algorithm, which needs up to four
// times fewer multiplications and has slightly larger rounding errors. Its transformed weights take up to 128 MiB,
// if the network leaves that much free. It is not used for an input with an infinity, a NaN or a magnitude of 2^20
// or more.
//
// The tests of gateway/client/inference run the ONNX conformance cases if Debian's libonnx-testdata is
// installed. They compare single operators with onnxruntime if ONNX_PYTHON names a Python that has it and the
// package onnx.
package plan

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// Error describes why a network cannot be planned.
type Error struct {
	Where  string // the node or input concerned; may be empty
	Detail string
}

func (e *Error) Error() string {
	if e.Where == "" {
		return e.Detail
	}
	return e.Where + ": " + e.Detail
}

func fail(format string, args ...any) { panic(&Error{Detail: fmt.Sprintf(format, args...)}) }

// Plan is a network that has been compiled for samples of one size. Bytes is its encoding,
// including the weights, which the program in package interpreter executes.
type Plan struct {
	Inputs, Outputs []Port
	Steps           int
	Operations      int64 // multiplications and additions in matrix products and convolutions, per sample
	Work            int64 // estimated number of elements that the steps read or write, per sample
	SavedOperations int64 // the part of Operations that Winograd's algorithm avoids
	Bytes           []byte
	MemoryBytes     int64 // memory that the program needs, including the plan
	// Nodes describes the nodes that can fail on a sample. The program reports an index in this list;
	// see interpreter.Failure.
	Nodes []string
	// Variants describes, without Bytes, each input size of a plan from [Options.PrepareVariants].
	// The ports and the work of the plan itself are then those of its last variant.
	Variants []*Plan
	// Kind selects the program that executes the plan.
	Kind interpreter.Kind

	image image // replaces Bytes in a plan from [Network.Split]
}

// Fuel estimates the fuel for one sample. Measured networks use 60 to 90% of it. A convolution that
// falls back from Winograd's algorithm needs up to four times its share.
func (p *Plan) Fuel() uint64 {
	operations := p.Operations - p.SavedOperations
	return uint64(operations + operations/4 + 30*p.Work + 100_000)
}

// Magic is the first word of every plan. It must change if the meaning of the steps changes.
const Magic = 0x324e4853 // SHN2

const (
	headWords    = 8
	variantWords = 4  // the size of an entry in the table of variants
	slack        = 16 // elements of padding at the end, because vector loads read past the last element
)

// section is the part of a network that is encoded as one plan: all its steps, or those of one
// stage.
type section struct {
	inputs, outputs []port
	steps           []*step
	weights         weights
	// relocate maps a weight's offset in the network to its offset in this section. It is nil if
	// they are the same.
	relocate         func(n int) int
	operations, work int64

	weightsAt, workAt int
}

// encode returns the plan that has the section as its only variant.
func (b *section) encode() *Plan { return encode([]*section{b}, b.weights, numbering{}).withBytes() }

// encode returns a plan without Bytes, in the layout that kernel.c reads: a header, a table of the
// variants, the ports and steps of each variant, and the weights. The variants share the working memory.
func encode(variants []*section, all weights, numbered numbering) *Plan {
	table := headWords + variantWords*len(variants)
	words := table
	work := 0
	heap := 0
	for _, b := range variants {
		words += b.words()
		work = max(work, b.allocateBuffers())
		heap = max(heap, b.heapSize())
	}
	words = align(words)
	workAt := align(words + all.size())
	total := workAt + work + heap + slack
	if int64(total)*4 > math.MaxInt32 {
		fail("one sample needs %d MiB of memory, but the limit is 2 GiB", int64(total)>>18)
	}
	p := &Plan{MemoryBytes: int64(total) * 4}
	p.image = image{head: make([]byte, 0, 4*words), weights: all, size: 4 * workAt}
	p.put(Magic, words, workAt, total, len(variants), int(boolToInt(numbered.samples)),
		int(boolToInt(numbered.results)), workAt+work)
	at := table
	for _, b := range variants {
		p.put(at, len(b.inputs), len(b.outputs), len(b.steps))
		at += b.words()
	}
	for _, b := range variants {
		b.weightsAt = words
		b.workAt = workAt
		p.putSection(b)
		v := b.describe(numbered)
		p.Inputs = v.Inputs
		p.Outputs = v.Outputs
		p.Steps = v.Steps
		p.Operations = v.Operations
		p.Work = v.Work
		p.SavedOperations = v.SavedOperations
		if numbered.samples {
			p.Variants = append(p.Variants, v)
		}
	}
	p.image.head = p.image.head[:4*words]
	return p
}

// words returns the size of the section's encoded ports and steps.
func (b *section) words() int {
	n := 2 * (len(b.inputs) + len(b.outputs))
	for _, s := range b.steps {
		n += 2 + len(s.args)
	}
	return n
}

func (p *Plan) put(words ...int) {
	for _, x := range words {
		p.image.head = binary.LittleEndian.AppendUint32(p.image.head, uint32(int32(x)))
	}
}

// putSection appends the locations of the section's ports, and its steps.
func (p *Plan) putSection(b *section) {
	for _, v := range slices.Concat(b.inputs, b.outputs) {
		p.put(b.address(v.operand()),
			size(v.dims)*v.encoding.words()|int(boolToInt(v.isVariable()))<<30|int(boolToInt(v.pixels))<<31)
	}
	for _, s := range b.steps {
		if s.code == stepGeneral {
			s.args[1] = word(p.addNode(s.node))
		}
		p.put(int(s.code), len(s.args))
		for _, a := range s.args {
			p.put(b.address(a))
		}
	}
}

// describe returns a plan without bytes that has the section's ports and work.
func (b *section) describe(numbered numbering) *Plan {
	ports := func(list []port, numbered bool) (all []Port) {
		if numbered {
			all = append(all, Port{Name: VariantPort, Type: onnx.Float32, Dims: []int{1}})
		}
		for _, v := range list {
			all = append(all, v.describe())
		}
		return all
	}
	return &Plan{
		Inputs: ports(b.inputs, numbered.samples), Outputs: ports(b.outputs, numbered.results),
		Steps: len(b.steps), Operations: b.operations, Work: b.work, SavedOperations: b.savedOperations(),
	}
}

// addNode returns the index of a step's node in p.Nodes.
func (p *Plan) addNode(n *onnx.Node) int {
	text := "the conversion of an input or output"
	if n != nil {
		text = n.Describe()
	}
	if len(p.Nodes) == 0 || p.Nodes[len(p.Nodes)-1] != text {
		p.Nodes = append(p.Nodes, text)
	}
	return len(p.Nodes) - 1
}

func align(n int) int { return (n + 15) &^ 15 }

// address returns the word that encodes an argument in the plan.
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
