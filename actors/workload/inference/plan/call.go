package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

const maxLowered = 1_000_000

// call holds a node and its input values while the node is lowered (translated) to steps.
type call struct {
	*builder
	node *onnx.Node
	in   []*value // nil for an omitted input
}

// acceptsWideInts lists the operators that accept integers above 2^24. Such integers are stored
// rounded to float32, and these operators either only move them or would round them in the same
// way.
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
		fail("the network has more than %d nodes after its loops are unrolled", maxLowered)
	}
	checkSupported(n)
	c := &call{builder: b, node: n}
	for _, name := range n.Inputs {
		v := b.values[name]
		if name != "" && v == nil {
			fail("no node produces the input %q", name)
		}
		if v != nil && v.isRounded() && !slices.Contains(acceptsWideInts, n.Op) {
			fail("the input %q may contain integers above 2^24: cast it to float32 first", name)
		}
		c.in = append(c.in, v)
	}
	c.checkSequenceInputs()
	out := c.results(n.Operator())
	unknownStrings := passesStrings(n) && slices.ContainsFunc(c.in, func(v *value) bool { return v != nil && v.unknownStrings })
	for i := range n.Outputs {
		if c.usesOutput(i) && (i >= len(out) || out[i] == nil) {
			fail("output %d is not supported", i+1)
		}
	}
	for i, v := range out {
		if i >= len(n.Outputs) || n.Outputs[i] == "" || v == nil {
			continue
		}
		if v.rank() > maxRank {
			fail("the result has %d axes, but at most %d are supported", v.rank(), maxRank)
		}
		name := n.Outputs[i]
		if old := b.values[name]; old != nil {
			fail("the name %q is defined twice", name)
		}
		if unknownStrings && v.kind == onnx.String {
			v.unknownStrings = true
		}
		if v.in != nil && b.uses[name] != 1 {
			v.in.shared = true
		}
		b.values[name] = v
	}
}

// results lowers the node as the named operator, or evaluates it if its inputs are constant. An output
// that is not supported is missing or nil.
func (c *call) results(name string) []*value {
	c.decodeInputs(name)
	c.unfoldInputs(name)
	form := c.lowering(name)
	if out, ok := c.evaluated(form); ok {
		return out
	}
	return form(c)
}

// arg returns the required input i.
func (c *call) arg(i int) *value {
	if i >= len(c.in) || c.in[i] == nil {
		fail("input %d is missing", i+1)
	}
	return c.in[i]
}

// allArgs returns the inputs of a variadic operator, none of which may be omitted.
func (c *call) allArgs() []*value {
	for i := range c.in {
		c.arg(i)
	}
	return c.in
}

// optional returns input i, or nil if it is omitted.
func (c *call) optional(i int) *value {
	if i >= len(c.in) {
		return nil
	}
	return c.in[i]
}

func (c *call) attribute(name string, kind onnx.Kind) *onnx.Attribute {
	a := c.node.Attributes[name]
	if a != nil && a.Kind != kind {
		fail("attribute %s has the wrong type", name)
	}
	return a
}

func (c *call) int(name string, fallback int) int {
	if a := c.attribute(name, onnx.Int); a != nil {
		return clampInt(a.Int)
	}
	return fallback
}

func (c *call) float(name string, fallback float32) float32 {
	if a := c.attribute(name, onnx.Float); a != nil {
		return a.Float
	}
	return fallback
}

func (c *call) text(name, fallback string) string {
	if a := c.attribute(name, onnx.Text); a != nil {
		return a.Text
	}
	return fallback
}

// ints returns an integer list attribute, or nil if it is absent.
func (c *call) ints(name string) []int {
	a := c.attribute(name, onnx.Ints)
	if a == nil {
		return nil
	}
	return clampInts(a.Ints)
}

// intsParameter returns a list of integers that is an attribute in older opsets and a constant
// input in newer ones. It returns nil if both are absent.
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

// requireConstant returns v, and fails if v depends on the network's inputs.
func (c *call) requireConstant(v *value, name string) *value {
	if !v.constant() {
		fail("the %s must be known at planning time, but is computed for each sample", name)
	}
	return v
}

// floatParameter returns a number that is an attribute in older opsets and a constant input in
// newer ones. It returns fallback if both are absent.
func (c *call) floatParameter(name string, input int, fallback float32) float32 {
	if c.node.Attributes[name] != nil {
		return c.float(name, fallback)
	}
	v := c.optional(input)
	if v == nil {
		return fallback
	}
	all := c.requireConstant(v, name).allFloats()
	if len(all) != 1 {
		fail("the %s must be a single number", name)
	}
	return all[0]
}

// clampInt limits n to a range in which arithmetic cannot overflow. Exporters often write the
// largest int64 to mean "to the end".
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
		fail("axis %d is out of range for %d axes", a, rank)
	}
	if a < 0 {
		a += rank
	}
	return a
}
