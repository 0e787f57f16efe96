package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// maxIterations limits the iterations of a Loop or Scan, because loops are unrolled.
const maxIterations = 10_000

// body returns the body graph of a Loop or Scan, and checks its number of inputs.
func (c *call) body(inputs int) *onnx.Graph {
	a := c.attribute("body", onnx.Body)
	if a == nil || a.Graph == nil {
		fail("attribute body is missing")
	}
	if len(a.Graph.Inputs) != inputs {
		fail("the body has %d inputs, want %d", len(a.Graph.Inputs), inputs)
	}
	for _, v := range c.values { // every iteration may read these values
		c.markShared(v)
	}
	return a.Graph
}

// iterate lowers one iteration of a body. Afterwards it undefines the body's names, so that the
// next iteration can define them again.
func (c *call) iterate(g *onnx.Graph, in []*value) (out []*value) {
	for i, v := range in {
		if c.values[g.Inputs[i].Name] != nil {
			fail("the name %q is defined twice", g.Inputs[i].Name)
		}
		c.values[g.Inputs[i].Name] = c.markShared(v)
	}
	out = c.lowerSubgraph(g, "body")
	for _, v := range out {
		if v.isRounded() {
			fail("the body may return integers above 2^24")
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

// stacked stacks each output of all iterations along a new first axis.
func (c *call) stacked(iterations [][]*value) (out []*value) {
	if len(iterations) == 0 {
		return nil
	}
	for i := range iterations[0] {
		var all []*value
		for _, t := range iterations {
			all = append(all, c.withFirstAxis(t[i]))
		}
		if slices.ContainsFunc(all, (*value).isVariable) {
			out = append(out, c.concatenateVariable(0, all))
		} else {
			out = append(out, c.concatenate(0, all))
		}
		out[i].unknownStrings = slices.ContainsFunc(all, func(v *value) bool { return v.unknownStrings })
	}
	return out
}

// loop unrolls a Loop with a constant trip count.
func (c *call) loop() []*value {
	if c.optional(0) == nil {
		fail("the trip count is missing: only loops with a constant trip count are supported")
	}
	iterations := c.intsParameter("trip count", 0)
	condition := c.optional(1)
	if condition == nil {
		condition = typedScalar(1, onnx.Bool)
	}
	carried := slices.Clone(c.in[2:])
	if slices.Contains(carried, nil) || len(iterations) != 1 || iterations[0] > maxIterations {
		fail("an initial value is missing, or the trip count is not a single number of at most %d", maxIterations)
	}
	g := c.body(2 + len(carried))
	var scanOutputs [][]*value
	for i := range iterations[0] {
		if size(condition.dims) != 1 {
			fail("the condition must be a single value")
		}
		if c.requireConstant(condition, "condition").allInts()[0] == 0 {
			break
		}
		out := c.iterate(g, append([]*value{intConstant([]int64{int64(i)}), condition}, carried...))
		if len(out) < 1+len(carried) {
			fail("the body returns too few values (%d)", len(out))
		}
		condition, carried = out[0], out[1:1+len(carried)]
		scanOutputs = append(scanOutputs, out[1+len(carried):])
	}
	return append(slices.Clone(carried), c.stacked(scanOutputs)...)
}

// scan unrolls a Scan, which runs its body once for each element of the scanned inputs.
func (c *call) scan() []*value {
	n := c.int("num_scan_inputs", 0)
	if c.opset < 9 || n < 1 || n > len(c.in) || slices.Contains(c.in, nil) {
		fail("scanning %d of %d inputs is not supported; Scan needs opset 9 or later, at least one scanned input and no omitted ones", n, len(c.in))
	}
	carried, scanned := slices.Clone(c.in[:len(c.in)-n]), c.in[len(c.in)-n:]
	for _, v := range scanned {
		if v.isVariable() {
			fail("the shape of a scanned input depends on the values in the sample, which is not supported")
		}
		if v.rank() == 0 || v.dims[0] != scanned[0].dims[0] {
			fail("cannot scan inputs of shapes %v and %v: their first axes must be equal", scanned[0].dims, v.dims)
		}
	}
	g := c.body(len(c.in))
	if c.vectorizable(g, len(carried)) {
		return c.scanVectorized(g, len(carried))
	}
	if scanned[0].dims[0] > maxIterations {
		fail("the scan has %d iterations, but at most %d are supported", scanned[0].dims[0], maxIterations)
	}
	var scanOutputs [][]*value
	for i := range scanned[0].dims[0] {
		in := slices.Clone(carried)
		for _, v := range scanned {
			in = append(in, elementAt(v, i))
		}
		out := c.iterate(g, in)
		if len(out) < len(carried) {
			fail("the body returns too few values (%d)", len(out))
		}
		carried = out[:len(carried)]
		scanOutputs = append(scanOutputs, out[len(carried):])
	}
	return append(slices.Clone(carried), c.stacked(scanOutputs)...)
}
