package plan

import (
	"maps"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// The exporters of nearest-neighbour models and Gaussian processes compute distances with a Scan
// over the training rows. Its iterations are independent, so the body is lowered once, for values
// that have the iterations as an additional first axis.

var (
	vectorizableElementwise = strings.Fields("Identity Abs Neg Sqrt Exp Add Sub Mul Div Pow")
	vectorizableReductions  = strings.Fields("ReduceSum ReduceSumSquare ReduceMax ReduceL1 ReduceL2")
)

// maxVectorized limits the elements of a value in a vectorised body. Unrolling needs less memory.
const maxVectorized = 1 << 25

// vectorizable reports whether the body returns its carried values unchanged, and computes its other
// outputs from the scanned values with operators that can be given another axis.
func (c *call) vectorizable(g *onnx.Graph, carried int) bool {
	if len(g.Outputs) < carried || slices.ContainsFunc(c.in, (*value).isVariable) {
		return false
	}
	copyOf, varies := map[string]string{}, map[string]bool{}
	for i, in := range g.Inputs {
		copyOf[in.Name], varies[in.Name] = in.Name, i >= carried
	}
	for _, n := range g.Nodes {
		reduces := slices.Contains(vectorizableReductions, n.Operator())
		if len(n.Inputs) == 0 || len(n.Outputs) != 1 || !reduces && !slices.Contains(vectorizableElementwise, n.Operator()) {
			return false
		}
		for i, name := range n.Inputs {
			if c.values[name].isVariable() || reduces && i > 0 && varies[name] {
				return false
			}
			varies[n.Outputs[0]] = varies[n.Outputs[0]] || varies[name]
		}
		if n.Op == "Identity" {
			copyOf[n.Outputs[0]] = copyOf[n.Inputs[0]]
		}
	}
	for i, out := range g.Outputs {
		if i < carried && copyOf[out.Name] != g.Inputs[i].Name || i >= carried && !varies[out.Name] {
			return false
		}
	}
	largest := 0
	for _, v := range c.in[:carried] {
		largest = max(largest, size(v.dims))
	}
	return largest*c.in[carried].dims[0] <= maxVectorized
}

// scanVectorized lowers a Scan whose body is vectorizable.
func (c *call) scanVectorized(g *onnx.Graph, carried int) (out []*value) {
	varies := map[string]bool{}
	for i, in := range g.Inputs {
		if c.values[in.Name] != nil {
			fail("the name %q is defined twice", in.Name)
		}
		c.values[in.Name], varies[in.Name] = c.markShared(c.in[i]), i >= carried
	}
	c.constants(g)
	for _, n := range g.Nodes {
		if varies[n.Outputs[0]] = slices.ContainsFunc(n.Inputs, func(name string) bool { return varies[name] }); !varies[n.Outputs[0]] {
			c.lower(n)
		} else if slices.Contains(vectorizableReductions, n.Op) {
			c.lower(c.withShiftedAxes(n))
		} else {
			c.lowerAligned(n, varies)
		}
	}
	for _, o := range g.Outputs {
		out = append(out, c.markShared(c.decode(c.values[o.Name])))
	}
	c.undefine(g)
	return out
}

// withShiftedAxes returns a reduction like n for an input with an additional first axis.
func (b *builder) withShiftedAxes(n *onnx.Node) *onnx.Node {
	c := &call{builder: b, node: n}
	for _, name := range n.Inputs {
		c.in = append(c.in, b.values[name])
	}
	rank, axes := c.arg(0).rank()-1, c.intsParameter("axes", 1)
	if len(axes) == 0 && c.int("noop_with_empty_axes", 0) == 0 {
		axes = inOrder(rank)
	}
	shifted := []int64{}
	for _, a := range axes {
		shifted = append(shifted, int64(axis(a, rank)+1))
	}
	m := *n
	m.Inputs, m.Attributes = n.Inputs[:1], map[string]*onnx.Attribute{}
	maps.Copy(m.Attributes, n.Attributes)
	m.Attributes["axes"] = &onnx.Attribute{Kind: onnx.Ints, Ints: shifted}
	m.Attributes["noop_with_empty_axes"] = &onnx.Attribute{Kind: onnx.Int, Int: boolToInt(len(axes) == 0)}
	return &m
}

// lowerAligned lowers an element-wise node. It inserts axes after the first axis of each input that
// varies, so that the others are broadcast as they would be in one iteration.
func (b *builder) lowerAligned(n *onnx.Node, varies map[string]bool) {
	rank, original := 0, map[string]*value{}
	for _, name := range n.Inputs {
		if v := b.values[name]; v != nil {
			rank, original[name] = max(rank, v.rank()+int(boolToInt(!varies[name]))), v
		}
	}
	for name, v := range original {
		if varies[name] {
			ones := slices.Repeat([]int{1}, rank-v.rank())
			b.values[name] = v.view(slices.Concat(v.dims[:1], ones, v.dims[1:]), slices.Concat(v.strides[:1], ones, v.strides[1:]), 0)
		}
	}
	b.lower(n)
	maps.Copy(b.values, original)
}
