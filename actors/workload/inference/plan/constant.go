package plan

import (
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

func (c *call) constant() *value {
	if len(c.node.Attributes) != 1 {
		fail("the node has %d attributes, but must have exactly one value", len(c.node.Attributes))
	}
	for name, a := range c.node.Attributes {
		switch {
		case a.Tensor != nil && name == "value":
			return c.weight(c.node.Describe(), a.Tensor)
		case name == "value_float":
			return scalar(a.Float)
		case name == "value_floats":
			return floatConstant(a.Floats, len(a.Floats))
		case name == "value_string":
			return c.strings.constant([]string{a.Text})
		case name == "value_strings":
			return c.strings.constant(a.Texts, len(a.Texts))
		case name == "value_int":
			return intConstant([]int64{a.Int})
		case name == "value_ints":
			return intConstant(a.Ints, len(a.Ints))
		}
	}
	fail("the value is not a dense tensor")
	return nil
}

func (c *call) constantOfShape() *value {
	dims := c.intsParameter("input", 0)
	size(dims)
	return c.fillValue().view(dims, make([]int, len(dims)), 0)
}

// fillValue returns the value of ConstantOfShape, without axes.
func (c *call) fillValue() *value {
	v := scalar(0)
	if a := c.attribute("value", onnx.Weight); a != nil && a.Tensor != nil {
		if v = c.decodeWeight(c.node.Describe(), a.Tensor); size(v.dims) != 1 {
			fail("the value must be a single number")
		}
	}
	return v.view(nil, nil, 0)
}

func (c *call) shape() *value {
	dims := c.arg(0).dims
	clip := func(i int) int {
		if i < 0 {
			i += len(dims)
		}
		return min(max(i, 0), len(dims))
	}
	from, to := clip(c.int("start", 0)), clip(c.int("end", len(dims)))
	var out []int64
	for _, d := range dims[from:max(from, to)] {
		out = append(out, int64(d))
	}
	return intConstant(out, len(out))
}

func (c *call) lowerRange() *value {
	var p [3]*value
	for i := range p {
		p[i] = c.requireConstant(c.arg(i), []string{"start", "limit", "step"}[i])
		if size(p[i].dims) != 1 {
			fail("start, limit and delta must each be a single number")
		}
	}
	if p[0].ints != nil {
		from, to, step := p[0].allInts()[0], p[1].allInts()[0], p[2].allInts()[0]
		if step == 0 || (to-from)/step > maxSize/16 {
			fail("the range is infinite or too long")
		}
		out := []int64{}
		for i := from; step > 0 && i < to || step < 0 && i > to; i += step {
			out = append(out, i)
		}
		return intConstant(out, len(out)).as(p[0].kind)
	}
	from, to, step := float64(p[0].allFloats()[0]), float64(p[1].allFloats()[0]), float64(p[2].allFloats()[0])
	if n := (to - from) / step; !(n < maxSize/16) {
		fail("the range is infinite or too long")
	}
	out := []float32{}
	for i := 0; ; i++ {
		x := from + float64(float64(i)*step)
		if step > 0 && x >= to || step < 0 && x <= to {
			return floatConstant(out, len(out))
		}
		out = append(out, float32(x))
	}
}
