// Package shader compiles a quantised network to a WGSL kernel so that it can run on GPUs. The
// kernel computes the same bits as the CPU program for the network's plan: quantised sums are
// integers, and float32 operations between them are emulated with integers.
//
// The emulation is meant only for small amounts of work, such as the mean of an image. A network
// with float32 convolutions or matrix products is rejected with an error that names the node. A NaN
// input is quantised to the zero point.
package shader

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// Kernel is a network compiled for a fixed number of samples per chunk.
type Kernel struct {
	Text    []byte // source in the WGSL subset that package wgsl accepts
	Weights []byte // contents of the first buffer, the same for all chunks
	Samples int    // samples per chunk; the caller must pad the last chunk
}

// Write compiles a listing to a kernel that processes the given number of samples per chunk. Errors
// are of type *plan.Error.
func Write(l *plan.Listing, samples int) (k *Kernel, err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *plan.Error:
			k, err = nil, r
		default:
			panic(r)
		}
	}()
	w := &writer{l: l, samples: samples}
	w.analyze()
	text := w.kernel()
	k = &Kernel{Text: []byte(text), Samples: samples}
	for _, x := range w.data {
		k.Weights = binary.LittleEndian.AppendUint32(k.Weights, x)
	}
	return k, nil
}

// writer holds the state of compiling one listing to a kernel.
type writer struct {
	l                 *plan.Listing
	samples           int
	values            []*value // one for each buffer of the listing
	copiesForProducts []*value // copies of values in the layout that products need; see rows
	input             int      // input elements per sample
	data              []uint32 // contents of the weight buffer
	placed            map[constant]int
}

// refuse panics with a *plan.Error that names the node that cannot be compiled. An empty why
// selects a generic reason.
func (w *writer) refuse(n *onnx.Node, why string) {
	where := ""
	if n != nil {
		where = n.Describe()
	}
	if why == "" {
		why = "this operator is not supported on a GPU, or only between quantised values"
	}
	panic(&plan.Error{Where: where, Detail: why})
}

// analyze determines how each buffer that the outputs depend on is computed.
func (w *writer) analyze() {
	w.placed = map[constant]int{}
	for i, size := range w.l.Buffers {
		w.values = append(w.values, &value{name: fmt.Sprint("v", i), size: size})
	}
	for _, in := range w.l.Inputs {
		v := w.values[in.At.Buffer]
		v.input, v.ready, v.at = true, true, w.input
		w.input += v.size
		switch { // inputs other than pixels arrive as float32, even if their values are bytes
		case in.Pixels, in.Type == onnx.Uint8:
			v.form = form{true, 0}
		case in.Type == onnx.Int8:
			v.form = form{true, -128}
		}
	}
	for i := range w.l.Steps {
		s := &w.l.Steps[i]
		v := w.values[w.destination(s).Buffer]
		if v.ready {
			w.refuse(s.Node, "on a GPU, a step cannot overwrite an input or a value that was already read")
		}
		v.steps, v.order, v.node = append(v.steps, s), i, s.Node
	}
	for _, out := range w.l.Outputs {
		w.resolve(out.At.Buffer)
	}
}

// destination returns the argument that a step writes to.
func (w *writer) destination(s *plan.Step) plan.Arg {
	at, ok := map[int]int{plan.Copy: 1, plan.Combine: 3, plan.Reduce: 2, plan.Pool: 1, plan.Whole: 3}[s.Code]
	if !ok {
		w.refuse(s.Node, "")
	}
	return s.Args[at]
}

// resolve returns the value of a buffer, translating the steps that write it on first use.
func (w *writer) resolve(buffer int) *value {
	v := w.values[buffer]
	if v.ready {
		return v
	}
	v.ready = true
	if len(v.steps) == 0 {
		w.refuse(v.node, "a value is read but never written")
	}
	s := v.steps[0]
	switch {
	case len(v.steps) > 1 || s.Code == plan.Copy:
		w.copies(v)
	case s.Code == plan.Combine:
		w.combine(v, s)
	case s.Code == plan.Pool:
		w.pool(v, s)
	case s.Code == plan.Reduce:
		w.reduce(v, s)
	default:
		w.multiply(v, s)
	}
	return v
}

func (w *writer) operand(a plan.Arg, axes []axis) operand { return w.operandBy("i", a, axes) }

// operandBy returns the operand for an argument, indexed by the named WGSL variable.
func (w *writer) operandBy(variable string, a plan.Arg, axes []axis) operand {
	if a.Buffer >= 0 {
		return operand{value: w.resolve(a.Buffer), index: indexExpression(variable, axes, a.N)}
	}
	o := operand{constants: w.l.Weights(a), index: indexExpression(variable, axes, 0), reach: reach(axes)}
	for _, x := range axes {
		if x.in < 0 {
			panic(&plan.Error{Detail: "on a GPU, a constant cannot be read in reverse order"})
		}
	}
	return o
}

// bits returns the WGSL for an operand's element as float32 bits.
func (w *writer) bits(o operand) string {
	x, known := o.scalar()
	switch {
	case known:
		return literal(x)
	case o.value == nil:
		return fmt.Sprintf("w[%d + %s]", w.numbers(o.constants[:o.reach]), o.index)
	case o.bytes:
		return "number(" + o.call() + ")"
	}
	return o.call()
}

// asInt returns the WGSL for an operand's element as an i32, rounding it if necessary.
func (w *writer) asInt(o operand) string {
	switch {
	case o.value == nil || !o.bytes:
		return "whole(" + w.bits(o) + ")"
	}
	return o.call()
}

func (o operand) call() string { return fmt.Sprintf("%s(n, %s)", o.name, o.index) }

func literal(x float32) string { return fmt.Sprintf("0x%xu", math.Float32bits(x)) }

// constant identifies a slice of the plan's weights.
type constant struct {
	first *float32
	count int
}

// numbers adds float32 values to the weight buffer, unless the same slice is already there, and
// returns their offset.
func (w *writer) numbers(all []float32) int {
	key := constant{&all[0], len(all)}
	if at, ok := w.placed[key]; ok {
		return at
	}
	out := make([]uint32, len(all))
	for i, x := range all {
		out[i] = math.Float32bits(x)
	}
	w.placed[key] = w.words(out)
	return w.placed[key]
}

func (w *writer) words(all []uint32) (at int) {
	at = len(w.data)
	w.data = append(w.data, all...)
	return at
}
