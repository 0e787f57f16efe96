package plan

import (
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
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
		w, p, q := which.broadcastTo(dims).allInts(), x.broadcastTo(dims), y.broadcastTo(dims)
		if x.ints != nil && y.ints != nil {
			out, other := intConstant(p.allInts(), dims...), q.allInts()
			for i := range w {
				if w[i] == 0 {
					out.ints[i] = other[i]
				}
			}
			return out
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

func (c *call) cast() *value {
	x, a := c.arg(0), c.attribute("to", onnx.Int)
	if a == nil {
		fail("the attribute \"to\" is missing")
	}
	to := onnx.Type(a.Int)
	switch to {
	case onnx.Float32, onnx.Float64, onnx.Float16:
		if x = x.asFloats(); x.kind == onnx.Float32 {
			return x
		}
		y := *x
		y.kind, y.wide = onnx.Float32, false
		return &y
	case onnx.Int32, onnx.Int64, onnx.Bool, onnx.Uint8, onnx.Int8, onnx.Int16, onnx.Uint16, onnx.Uint32, onnx.Uint64:
	default:
		fail("casting to %s is not supported", to)
	}
	if x.constant() {
		y := intConstant(x.allInts(), x.dims...)
		y.kind = to
		if to == onnx.Bool {
			for i, v := range x.allFloats() {
				y.ints[i] = boolToInt(v != 0)
			}
		}
		return y
	}
	y := x
	switch {
	case to == onnx.Bool && x.kind != onnx.Bool:
		y = c.activated(c.activated(c.markShared(x), activation{code: actNot}), activation{code: actNot})
	case !x.kind.Whole():
		y = c.activated(x, activation{code: actTrunc})
	case to != onnx.Int32 && to != onnx.Int64 && x.kind != onnx.Bool:
		fail("casting from %s to %s is not supported", x.kind, to)
	}
	z := *y
	z.kind = to
	return &z
}

// lowerIf lowers If. Exporters mostly use it for conditions on shapes, which are constant, so only
// one branch is lowered. If the condition depends on the input, both branches are computed and one
// result is selected.
func (c *call) lowerIf() []*value {
	which := c.arg(0)
	if which.constant() {
		name := "else_branch"
		if c.floatParameter("condition", 0, 0) != 0 {
			name = "then_branch"
		}
		return c.branch(name)
	}
	if size(which.dims) != 1 {
		fail("the condition has the shape %v, but must be a single value", which.dims)
	}
	which = c.markShared(which.view([]int{}, []int{}, 0))
	outside := maps.Clone(c.values)
	yes := c.branch("then_branch")
	c.values = maps.Clone(outside) // the branches may define the same names
	no := c.branch("else_branch")
	c.values = outside
	if len(yes) != len(no) {
		fail("the branches return different numbers of values, %d and %d", len(yes), len(no))
	}
	out := make([]*value, len(yes))
	for i := range yes {
		if !slices.Equal(yes[i].dims, no[i].dims) || size(yes[i].dims) == 0 || yes[i].wide || no[i].wide {
			fail("the branches return the shapes %v and %v, but when the condition depends on the network's input they must be equal, non-empty and without integers above 2^24", yes[i].dims, no[i].dims)
		}
		out[i] = c.selected(which, yes[i], no[i], yes[i].dims)
	}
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
		v := c.values[o.Name]
		if v == nil {
			fail("no node produces %q in the %s", o.Name, name)
		}
		out = append(out, v)
	}
	return out
}
