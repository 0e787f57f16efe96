package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// recurrent holds the state that is common to lowering LSTM and GRU, which apply gates over a
// sequence in one or both directions.
type recurrent struct {
	*call
	gates, hidden, length, batch int
	// the input, input weights, recurrent weights and biases, for all directions; bias may be nil
	x, w, r, bias *value
}

func (c *call) recurrent(gates, bias int, defaults []string) (*recurrent, []string) {
	r := &recurrent{call: c, gates: gates, x: c.arg(0), w: c.requireConstant(c.arg(1), "weights"), r: c.requireConstant(c.arg(2), "weights")}
	directions := []string{"forward"}
	switch d := c.text("direction", "forward"); d {
	case "forward":
	case "reverse":
		directions = []string{d}
	case "bidirectional":
		directions = []string{"forward", "reverse"}
	default:
		fail("direction %q is not supported", d)
	}
	if a := c.attribute("activations", onnx.Texts); a != nil && !slices.Equal(a.Texts, slices.Repeat(defaults, len(directions))) {
		fail("activations %v are not supported, only the default %v", a.Texts, defaults)
	}
	for _, name := range []string{"layout", "input_forget"} {
		if c.int(name, 0) != 0 {
			fail("attribute %s must be 0", name)
		}
	}
	if r.x.rank() != 3 || r.w.rank() != 3 || r.r.rank() != 3 {
		fail("the input and the weights must have three axes")
	}
	r.length, r.batch, r.hidden = r.x.dims[0], r.x.dims[1], r.r.dims[2]
	if !slices.Equal(r.w.dims, []int{len(directions), gates * r.hidden, r.x.dims[2]}) || !slices.Equal(r.r.dims, []int{len(directions), gates * r.hidden, r.hidden}) {
		fail("weights of shapes %v and %v do not match an input of shape %v", r.w.dims, r.r.dims, r.x.dims)
	}
	if b := c.optional(bias); b != nil {
		if r.bias = c.requireConstant(b, "bias"); !slices.Equal(b.dims, []int{len(directions), 2 * gates * r.hidden}) {
			fail("the bias has the wrong shape %v", b.dims)
		}
	}
	if l := c.optional(4); l != nil {
		for _, n := range c.requireConstant(l, "sequence_lens").allInts() {
			if int(n) != r.length {
				fail("sequences of different lengths are not supported")
			}
		}
	}
	return r, directions
}

// elementAt returns a view of element i along the first axis.
func elementAt(v *value, i int) *value { return v.view(v.dims[1:], v.strides[1:], i*v.strides[0]) }

// sliceLastAxis returns a view of n elements of the last axis, starting at from.
func sliceLastAxis(v *value, from, n int) *value { return sliceAxis(v, v.rank()-1, from, n) }

// initialState returns the initial state of a direction from the given optional input, or zeros.
func (r *recurrent) initialState(input, direction int) *value {
	v := r.optional(input)
	if v == nil {
		return scalar(0).broadcastTo([]int{r.batch, r.hidden})
	}
	if v.rank() != 3 || v.dims[0] <= direction || !slices.Equal(v.dims[1:], []int{r.batch, r.hidden}) {
		fail("the initial state has the wrong shape %v", v.dims)
	}
	return r.markShared(elementAt(v, direction))
}

// inputProjection returns the input's contribution to the gates of direction d for all time steps
// at once. It includes the input biases of all gates, and the recurrent biases of the first
// foldedGates gates.
func (r *recurrent) inputProjection(d, foldedGates int) *value {
	w := elementAt(r.w, d)
	y := r.dense(r.x, transposed(w))
	if r.bias != nil {
		b, n := elementAt(r.bias, d).allFloats(), r.gates*r.hidden
		sum := slices.Clone(b[:n])
		for i := range foldedGates * r.hidden {
			sum[i] += b[n+i]
		}
		y = r.binary("Add", y, floatConstant(sum, n))
	}
	return r.markShared(y)
}

// outputs assembles the hidden states of all time steps and directions (the output Y), and the
// final state of each direction.
func (r *recurrent) outputs(states [][]*value) (all, last *value) {
	var steps, ends []*value
	for t := range r.length {
		for d := range states {
			h := states[d][t]
			steps = append(steps, h.view([]int{1, r.batch, r.hidden}, []int{0, h.strides[0], h.strides[1]}, 0))
		}
	}
	for d := range states {
		t := r.length - 1
		if r.reversed(d, len(states)) {
			t = 0
		}
		h := states[d][t]
		ends = append(ends, h.view([]int{1, r.batch, r.hidden}, []int{0, h.strides[0], h.strides[1]}, 0))
	}
	all = r.concatenate(0, steps)
	return r.reshaped(all, []int{r.length, len(states), r.batch, r.hidden}), r.concatenate(0, ends)
}

func (r *recurrent) reversed(d, directions int) bool {
	return d == 1 || directions == 1 && r.text("direction", "forward") == "reverse"
}

func (c *call) lstm() []*value { return c.lstmWith(func(v *value) *value { return v }) }

// lstmWith passes the input and each hidden state through prepare before it multiplies them by the
// weights.
func (c *call) lstmWith(prepare func(*value) *value) []*value {
	r, directions := c.recurrent(4, 3, []string{"Sigmoid", "Tanh", "Tanh"})
	if c.optional(7) != nil {
		fail("peepholes are not supported")
	}
	r.x = prepare(r.x)
	n := r.hidden
	states, cells := make([][]*value, len(directions)), []*value{}
	for d := range directions {
		h, cell := r.initialState(5, d), r.initialState(6, d)
		given, weights := r.inputProjection(d, 4), denseWeights(transposed(elementAt(r.r, d)))
		states[d] = make([]*value, r.length)
		for i := range r.length {
			t := i
			if r.reversed(d, len(directions)) {
				t = r.length - 1 - i
			}
			g := c.markShared(c.combined(binaryCodes["Add"], c.markShared(c.denseWithWeights(prepare(h), []int{n, 4 * n}, weights)), elementAt(given, t)))
			gate := func(i, act int) *value { return c.activated(sliceLastAxis(g, i*n, n), activation{code: act}) }
			kept := c.combined(binaryCodes["Mul"], gate(2, actSigmoid), cell)
			cell = c.markShared(c.combined(binaryCodes["Add"], kept, c.combined(binaryCodes["Mul"], gate(0, actSigmoid), gate(3, actTanh))))
			h = c.markShared(c.combined(binaryCodes["Mul"], gate(1, actSigmoid), c.activated(cell, activation{code: actTanh})))
			states[d][t] = h
		}
		cells = append(cells, cell.view([]int{1, r.batch, n}, []int{0, cell.strides[0], cell.strides[1]}, 0))
	}
	all, last := r.outputs(states)
	return []*value{all, last, c.concatenate(0, cells)}
}

func (c *call) gru() []*value {
	r, directions := c.recurrent(3, 3, []string{"Sigmoid", "Tanh"})
	n, linearBeforeReset := r.hidden, c.int("linear_before_reset", 0) != 0
	states := make([][]*value, len(directions))
	for d := range directions {
		h := r.initialState(5, d)
		foldedGates := 3
		if linearBeforeReset {
			foldedGates = 2
		}
		given, recurrence := r.inputProjection(d, foldedGates), transposed(elementAt(r.r, d))
		gates, candidate := denseWeights(sliceLastAxis(recurrence, 0, 2*n)), denseWeights(sliceLastAxis(recurrence, 2*n, n))
		states[d] = make([]*value, r.length)
		for i := range r.length {
			t := i
			if r.reversed(d, len(directions)) {
				t = r.length - 1 - i
			}
			now := elementAt(given, t)
			g := c.markShared(c.activated(c.combined(binaryCodes["Add"], c.markShared(c.denseWithWeights(h, []int{n, 2 * n}, gates)), sliceLastAxis(now, 0, 2*n)), activation{code: actSigmoid}))
			update, reset := sliceLastAxis(g, 0, n), sliceLastAxis(g, n, n)
			var hNew *value
			if linearBeforeReset {
				hNew = c.markShared(c.denseWithWeights(h, []int{n, n}, candidate))
				if r.bias != nil {
					hNew = c.combined(binaryCodes["Add"], hNew, floatConstant(elementAt(r.bias, d).allFloats()[5*n:], n))
				}
				hNew = c.combined(binaryCodes["Mul"], reset, hNew)
			} else {
				hNew = c.markShared(c.denseWithWeights(c.combined(binaryCodes["Mul"], reset, h), []int{n, n}, candidate))
			}
			hNew = c.markShared(c.activated(c.combined(binaryCodes["Add"], hNew, sliceLastAxis(now, 2*n, n)), activation{code: actTanh}))
			// h = (1 - update)*hNew + update*h
			h = c.markShared(c.combined(binaryCodes["Add"], hNew, c.combined(binaryCodes["Mul"], update, c.combined(binaryCodes["Sub"], h, hNew))))
			states[d][t] = h
		}
	}
	all, last := r.outputs(states)
	return []*value{all, last}
}
