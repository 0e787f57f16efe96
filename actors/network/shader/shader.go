// Package shader writes a network of quantised numbers as a kernel, so that graphics cards compute it. It promises the bits that the
// plan's program gives: sums of quantised numbers are whole ones, and what is float32 in between is computed in whole numbers too.
//
// Limits: what is not quantised is for short ways only, such as the mean of an image; a network whose products are of float32 is refused
// with the node. Inputs that are no numbers (NaN) count as zero points where they are quantised.
package shader

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
	"github.com/shardy-network/orchestrator/actors/network/plan"
)

// Kernel is a network for a number of samples at a time.
type Kernel struct {
	Text    []byte // in the part of WGSL that package kernel of the admission takes
	Weights []byte // what its first buffer is filled with, for all chunks
	Samples int    // in a chunk: those that are missing in the last one are to be filled up
}

// Write writes the kernel. Its errors are of type *plan.Error.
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

type writer struct {
	l                 *plan.Listing
	samples           int
	values            []*value // of the listing's buffers
	copiesForProducts []*value // made for products
	input             int      // words of a sample
	data              []uint32 // weights
	placed            map[constant]int
}

// refuse says which operator keeps a network from being a kernel.
func (w *writer) refuse(n *onnx.Node, why string) {
	where := ""
	if n != nil {
		where = n.Describe()
	}
	if why == "" {
		why = "cards compute this operator between quantised numbers only, or not at all"
	}
	panic(&plan.Error{Where: where, Detail: why})
}

// begin finds out what every buffer holds, up to the outputs.
func (w *writer) analyze() {
	w.placed = map[constant]int{}
	for i, size := range w.l.Buffers {
		w.values = append(w.values, &value{name: fmt.Sprint("v", i), size: size})
	}
	for _, in := range w.l.Inputs {
		v := w.values[in.At.Buffer]
		v.input, v.ready, v.at = true, true, w.input
		w.input += v.size
		switch { // they come as float32, unless they are pixels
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
			w.refuse(s.Node, "it changes what was read before")
		}
		v.steps, v.order, v.node = append(v.steps, s), i, s.Node
	}
	for _, out := range w.l.Outputs {
		w.resolve(out.At.Buffer)
	}
}

// written is where a step writes to.
func (w *writer) destination(s *plan.Step) plan.Arg {
	at, ok := map[int]int{plan.Copy: 1, plan.Combine: 3, plan.Reduce: 2, plan.Pool: 1, plan.Whole: 3}[s.Code]
	if !ok {
		w.refuse(s.Node, "")
	}
	return s.Args[at]
}

// read is a value that somebody looks at.
func (w *writer) resolve(buffer int) *value {
	v := w.values[buffer]
	if v.ready {
		return v
	}
	v.ready = true
	if len(v.steps) == 0 {
		w.refuse(v.node, "it reads what nobody writes")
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

// operandBy is an operand whose place follows from a variable.
func (w *writer) operandBy(variable string, a plan.Arg, axes []axis) operand {
	if a.Buffer >= 0 {
		return operand{value: w.resolve(a.Buffer), index: indexExpression(variable, axes, a.N)}
	}
	o := operand{constants: w.l.Weights(a), index: indexExpression(variable, axes, 0), reach: reach(axes)}
	for _, x := range axes {
		if x.in < 0 {
			panic(&plan.Error{Detail: "it reads constants backwards"})
		}
	}
	return o
}

// bits is an operand's number as the bits of float32.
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

// whole is an operand's number as an i32, which it is or is rounded to.
func (w *writer) asInt(o operand) string {
	switch {
	case o.value == nil || !o.bytes:
		return "whole(" + w.bits(o) + ")"
	}
	return o.call()
}

func (o operand) call() string { return fmt.Sprintf("%s(n, %s)", o.name, o.index) }

func literal(x float32) string { return fmt.Sprintf("0x%xu", math.Float32bits(x)) }

// constant is a list of numbers that the plan has.
type constant struct {
	first *float32
	count int
}

// numbers puts float32 among the weights, once.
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
