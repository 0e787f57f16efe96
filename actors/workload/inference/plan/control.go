package plan

import (
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

func (c *call) dropout() *value {
	if t := c.optional(2); t != nil && c.floatParameter("training_mode", 2, 0) != 0 {
		fail("the node is in training mode: export the network for inference")
	}
	return c.arg(0)
}

func (c *call) where() *value {
	which, x, y := c.arg(0), c.arg(1), c.arg(2)
	dims := broadcast(broadcast(which.dims, x.dims), y.dims)
	if which.constant() && x.constant() && y.constant() {
		if expands(dims, which, x, y) {
			return c.apply("Where", c.unfolded(which), x, y)
		}
		w, p, q := which.broadcastTo(dims).allInts(), x.broadcastTo(dims), y.broadcastTo(dims)
		if x.ints != nil && y.ints != nil {
			out, other := intConstant(p.allInts(), dims...), q.allInts()
			for i := range w {
				if w[i] == 0 {
					out.ints[i] = other[i]
				}
			}
			return out.as(x.kind)
		}
		out, other := floatConstant(slices.Clone(p.allFloats()), dims...), q.allFloats()
		for i := range w {
			if w[i] == 0 {
				out.floats[i] = other[i]
			}
		}
		return out
	}
	return c.selected(which, x, y, dims)
}

// selected takes each element from x where which is true, and from y elsewhere.
func (b *builder) selected(which, x, y *value, dims []int) *value {
	out := b.newValue(x.kind, dims, inOrder(len(dims)))
	args := []arg{}
	var strides [][]int
	for _, v := range []*value{which, x, y} {
		v = v.asFloats()
		args, strides = append(args, b.operand(v)), append(strides, v.broadcastTo(dims).strides)
	}
	b.emit(stepSelect, out.in, append(append(args, arg{in: out.in}), mergeAxes(dims, strides...)...)...)
	return out
}

// lowerIf lowers If. Exporters mostly use it for conditions on shapes, which are constant, so only
// one branch is lowered. If the condition depends on the input, the steps of the other branch are
// skipped.
func (c *call) lowerIf() []*value {
	which := c.arg(0)
	if which.constant() {
		name := "else_branch"
		if c.floatParameter("condition", 0, 0) != 0 {
			name = "then_branch"
		}
		return c.branch(name)
	}
	which = c.markShared(c.generalOperand(which))
	outside := maps.Clone(c.values)
	yes := c.guardedBranch("then_branch", which, true)
	c.values = maps.Clone(outside) // the branches may define the same names
	no := c.guardedBranch("else_branch", which, false)
	c.values = outside
	if len(yes) != len(no) {
		fail("the branches return different numbers of values, %d and %d", len(yes), len(no))
	}
	out := make([]*value, len(yes))
	for i, v := range yes {
		requireSameType(v, no[i])
		r := like(v, v.kind)
		r.variable = r.variable || no[i].isVariable() || !slices.Equal(v.dims, no[i].dims)
		out[i] = c.general(opChoose, r, []*value{which, v, no[i]})
		out[i].unknownStrings = v.unknownStrings || no[i].unknownStrings
	}
	return out
}

// guardedBranch lowers a branch whose steps run only if the condition has the given value.
func (c *call) guardedBranch(name string, condition *value, when bool) []*value {
	c.generalAll(opSkip, nil, []*value{condition}, int(boolToInt(when)), 0)
	skip, first := c.steps[len(c.steps)-1], len(c.steps)
	for _, v := range c.values { // Nothing in the branch may be fused into an earlier step.
		c.markShared(v)
	}
	out := c.branch(name)
	for i, v := range out {
		out[i] = c.generalOperand(v)
	}
	for _, s := range c.steps[first:] {
		s.guarded = true
	}
	skip.args[len(skip.args)-1] = word(len(c.steps) - first)
	return out
}

func (c *call) branch(name string) []*value {
	a := c.attribute(name, onnx.Body)
	if a == nil || a.Graph == nil {
		fail("attribute %s is missing", name)
	}
	return c.lowerSubgraph(a.Graph, name)
}

// lowerSubgraph lowers a graph that is an attribute of the node, and returns its outputs.
func (c *call) lowerSubgraph(g *onnx.Graph, name string) (out []*value) {
	c.constants(g)
	for _, n := range g.Nodes {
		c.lower(n)
	}
	for _, o := range g.Outputs {
		v := c.decode(c.values[o.Name])
		if v == nil {
			fail("no node produces %q in the %s", o.Name, name)
		}
		out = append(out, v)
	}
	return out
}
