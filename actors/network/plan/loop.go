package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
)

// maxTurns bounds a loop: its steps are written out.
const maxIterations = 10_000

// body is the network inside a Loop or Scan.
func (c *call) body(inputs int) *onnx.Graph {
	a := c.attribute("body", onnx.Body)
	if a == nil || a.Graph == nil {
		fail("its body is missing")
	}
	if len(a.Graph.Inputs) != inputs {
		fail("its body has %d inputs, not %d", len(a.Graph.Inputs), inputs)
	}
	for _, v := range c.values { // the body looks at them again and again
		c.markShared(v)
	}
	return a.Graph
}

// turn computes the body once. Its names are free again afterwards.
func (c *call) iterate(g *onnx.Graph, in []*value) (out []*value) {
	for i, v := range in {
		if c.values[g.Inputs[i].Name] != nil {
			fail("%q is made twice", g.Inputs[i].Name)
		}
		c.values[g.Inputs[i].Name] = c.markShared(v)
	}
	out = c.lowerSubgraph(g, "body")
	for _, v := range out {
		if v.wide {
			fail("its body gives whole numbers beyond 2^24")
		}
		c.markShared(v)
	}
	c.undefine(g)
	return out
}

func (c *call) undefine(g *onnx.Graph) {
	for _, in := range g.Inputs {
		delete(c.values, in.Name)
	}
	for name := range g.Weights {
		delete(c.values, name)
	}
	for _, n := range g.Nodes {
		for _, name := range n.Outputs {
			delete(c.values, name)
		}
		for _, a := range n.Attributes {
			if a.Graph != nil {
				c.undefine(a.Graph)
			}
		}
	}
}

// stacked lays the results of all turns behind each other.
func (c *call) stacked(iterations [][]*value) (out []*value) {
	if len(iterations) == 0 {
		return nil
	}
	for i := range iterations[0] {
		var all []*value
		for _, t := range iterations {
			v := t[i]
			all = append(all, v.view(append([]int{1}, v.dims...), append([]int{0}, v.strides...), 0))
		}
		out = append(out, c.concatenate(0, all))
	}
	return out
}

// loop is Loop with a known number of turns.
func (c *call) loop() []*value {
	if c.optional(0) == nil {
		fail("it does not say how often it turns: only a fixed number is supported")
	}
	iterations := c.intsParameter("number of turns", 0)
	condition := c.optional(1)
	if condition == nil {
		condition = intConstant([]int64{1})
	}
	carried := slices.Clone(c.in[2:])
	if slices.Contains(carried, nil) || len(iterations) != 1 || iterations[0] > maxIterations {
		fail("a value that it begins with is missing, or it turns more than %d times", maxIterations)
	}
	g := c.body(2 + len(carried))
	var scanOutputs [][]*value
	for i := range iterations[0] {
		if size(condition.dims) != 1 {
			fail("its condition is not one number")
		}
		if c.requireConstant(condition, "condition").allInts()[0] == 0 {
			break
		}
		out := c.iterate(g, append([]*value{intConstant([]int64{int64(i)}), condition}, carried...))
		if len(out) < 1+len(carried) {
			fail("its body gives %d values", len(out))
		}
		condition, carried = out[0], out[1:1+len(carried)]
		scanOutputs = append(scanOutputs, out[1+len(carried):])
	}
	return append(slices.Clone(carried), c.stacked(scanOutputs)...)
}

// scan is Scan: a turn for each element of some inputs.
func (c *call) scan() []*value {
	n := c.int("num_scan_inputs", 0)
	if c.opset < 9 || n < 1 || n > len(c.in) || slices.Contains(c.in, nil) {
		fail("it goes over %d of %d inputs, which is not supported", n, len(c.in))
	}
	carried, scanned := slices.Clone(c.in[:len(c.in)-n]), c.in[len(c.in)-n:]
	for _, v := range scanned {
		if v.rank() == 0 || v.dims[0] != scanned[0].dims[0] || v.dims[0] > maxIterations {
			fail("it goes over %v and %v", scanned[0].dims, v.dims)
		}
	}
	g := c.body(len(c.in))
	var scanOutputs [][]*value
	for i := range scanned[0].dims[0] {
		in := slices.Clone(carried)
		for _, v := range scanned {
			in = append(in, elementAt(v, i))
		}
		out := c.iterate(g, in)
		if len(out) < len(carried) {
			fail("its body gives %d values", len(out))
		}
		carried = out[:len(carried)]
		scanOutputs = append(scanOutputs, out[len(carried):])
	}
	return append(slices.Clone(carried), c.stacked(scanOutputs)...)
}
