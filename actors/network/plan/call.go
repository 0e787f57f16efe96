package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
)

const maxLowered = 1_000_000

// call is a node under way.
type call struct {
	*builder
	node *onnx.Node
	in   []*value // nil: left out
}

// keepingWide are operators that take whole numbers beyond 2^24: the rounded ones are what they would make of them.
var acceptsWideInts = []string{"Cast", "DequantizeLinear", "Flatten", "Identity", "Reshape", "Squeeze", "Transpose", "Unsqueeze"}

func (b *builder) lower(n *onnx.Node) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *Error:
			if r.Where == "" {
				r.Where = n.Describe()
			}
			panic(r)
		default:
			panic(r)
		}
	}()
	outer := b.node
	b.node = n
	defer func() { b.node = outer }()
	if b.lowered++; b.lowered > maxLowered {
		fail("with what its loops repeat, the network has more than %d nodes", maxLowered)
	}
	name := n.Op
	if n.Domain != "" {
		name = n.Domain + ":" + n.Op
	}
	op, ok := operators[name]
	if !ok {
		fail("this operator is not supported")
	}
	c := &call{builder: b, node: n}
	op.check(n)
	for _, name := range n.Inputs {
		v := b.values[name]
		if name != "" && v == nil {
			fail("nothing makes its input %q", name)
		}
		if v != nil && v.wide && !slices.Contains(acceptsWideInts, n.Op) {
			fail("its input %q has whole numbers beyond 2^24: they have to be changed to float32 first", name)
		}
		c.in = append(c.in, v)
	}
	out := op.lower(c)
	if len(out) < len(n.Outputs) && slices.ContainsFunc(n.Outputs[len(out):], func(o string) bool { return b.uses[o] > 0 }) {
		fail("its output %d is not supported", len(out)+1)
	}
	for i, v := range out {
		if i >= len(n.Outputs) || n.Outputs[i] == "" {
			continue
		}
		if v.rank() > maxRank {
			fail("its result has %d axes, at most %d are supported", v.rank(), maxRank)
		}
		name := n.Outputs[i]
		if old := b.values[name]; old != nil {
			fail("%q is made twice", name)
		}
		if v.in != nil && b.uses[name] != 1 {
			v.in.shared = true
		}
		b.values[name] = v
	}
}

// arg is an input that must be there.
func (c *call) arg(i int) *value {
	if i >= len(c.in) || c.in[i] == nil {
		fail("its input %d is missing", i+1)
	}
	return c.in[i]
}

// optional is an input or nil.
func (c *call) optional(i int) *value {
	if i >= len(c.in) {
		return nil
	}
	return c.in[i]
}

func (c *call) attribute(name string, kind onnx.Kind) *onnx.Attribute {
	a := c.node.Attributes[name]
	if a != nil && a.Kind != kind {
		fail("its attribute %s is of another kind than it should be", name)
	}
	return a
}

func (c *call) int(name string, otherwise int) int {
	if a := c.attribute(name, onnx.Int); a != nil {
		return clampInt(a.Int)
	}
	return otherwise
}

func (c *call) float(name string, otherwise float32) float32 {
	if a := c.attribute(name, onnx.Float); a != nil {
		return a.Float
	}
	return otherwise
}

func (c *call) text(name, otherwise string) string {
	if a := c.attribute(name, onnx.Text); a != nil {
		return a.Text
	}
	return otherwise
}

// ints is an attribute or nil.
func (c *call) ints(name string) []int {
	a := c.attribute(name, onnx.Ints)
	if a == nil {
		return nil
	}
	return clampInts(a.Ints)
}

// settings are whole numbers that were an attribute once, and in newer files are an input. nil: neither is there.
func (c *call) intsParameter(name string, input int) []int {
	if c.node.Attributes[name] != nil {
		return c.ints(name)
	}
	v := c.optional(input)
	if v == nil {
		return nil
	}
	return clampInts(c.requireConstant(v, name).allInts())
}

// known is a value that must not depend on the network's inputs.
func (c *call) requireConstant(v *value, what string) *value {
	if !v.constant() {
		fail("its %s depends on the network's input: only a fixed one is supported", what)
	}
	return v
}

// setting is a single number that was an attribute once.
func (c *call) floatParameter(name string, input int, otherwise float32) float32 {
	if c.node.Attributes[name] != nil {
		return c.float(name, otherwise)
	}
	v := c.optional(input)
	if v == nil {
		return otherwise
	}
	all := c.requireConstant(v, name).allFloats()
	if len(all) != 1 {
		fail("its %s is not one number", name)
	}
	return all[0]
}

// within keeps numbers where arithmetic on them cannot overflow: "to the end" is often written as the largest one.
func clampInt(n int64) int { return int(max(min(n, 1<<40), -1<<40)) }

func clampInts(n []int64) []int {
	out := make([]int, len(n))
	for i, x := range n {
		out[i] = clampInt(x)
	}
	return out
}

func axis(a, rank int) int {
	if a < -rank || a >= rank {
		fail("it works on axis %d of %d", a, rank)
	}
	if a < 0 {
		a += rank
	}
	return a
}
