package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// A sequence is a list of tensors. Its length and the positions in it must be known at planning time,
// so it needs no steps. PyTorch exports split, unbind and lists that a loop fills as sequences.

// sequenceOperators read a sequence as their first input.
var sequenceOperators = []string{"SequenceAt", "SequenceInsert", "SequenceErase", "SequenceLength", "ConcatFromSequence"}

func addSequenceOperators() {
	withFixedShapes("SplitToSequence", operator{one((*call).splitToSequence), 1, 2, "axis keepdims"})
	for name, o := range map[string]operator{
		"SequenceEmpty":      {one(func(c *call) *value { return c.newSequence(nil) }), 0, 0, "dtype"},
		"SequenceConstruct":  {one(func(c *call) *value { return c.newSequence(c.allArgs()) }), 1, maxInputs, ""},
		"SequenceAt":         {one((*call).sequenceAt), 2, 2, ""},
		"SequenceInsert":     {one((*call).sequenceInsert), 2, 3, ""},
		"SequenceErase":      {one((*call).sequenceErase), 1, 2, ""},
		"SequenceLength":     {one(func(c *call) *value { return intConstant([]int64{int64(len(c.sequence()))}) }), 1, 1, ""},
		"ConcatFromSequence": {one((*call).concatFromSequence), 1, 1, "axis new_axis"},
	} {
		generalOnly(name, o)
	}
}

func (v *value) isSequence() bool { return v != nil && v.items != nil }

// newSequence returns a sequence. Apart from its items, it looks like an empty constant of their type.
func (b *builder) newSequence(items []*value) *value {
	requireSequenceLength(len(items))
	s := intConstant(nil, 0).as(onnx.Float32)
	s.items = append([]*value{}, items...)
	for _, v := range items {
		requireSameType(items[0], b.markShared(v))
		s.kind = v.kind
	}
	return s
}

func requireSequenceLength(n int) {
	if n > maxInputs {
		fail("the sequence has %d tensors, but at most %d are supported", n, maxInputs)
	}
}

// checkSequenceInputs fails if the node is given a sequence in place of a tensor.
func (c *call) checkSequenceInputs() {
	for i, v := range c.in {
		switch op := c.node.Op; {
		case !v.isSequence(), op == "Identity", op == "Loop" && i >= 2:
		case i > 0 || !slices.Contains(sequenceOperators, op):
			fail("input %d is a sequence, but must be a tensor", i+1)
		}
	}
}

// sequence returns the items of the first input.
func (c *call) sequence() []*value {
	if !c.arg(0).isSequence() {
		fail("the first input must be a sequence whose length is known at planning time")
	}
	return c.arg(0).items
}

// position returns the position that input i gives in the sequence, which must not exceed last. If
// the input is omitted, it returns last.
func (c *call) position(i, last int) int {
	p, n := last, len(c.sequence())
	if c.optional(i) != nil {
		p = singleInt(c.requireConstant(c.indices(i), "position"), "the position")
	}
	if p < -n || p > last {
		fail("position %d is out of range for a sequence of %d tensors", p, n)
	}
	if p < 0 {
		return p + n
	}
	return p
}

func (c *call) sequenceAt() *value {
	items := c.sequence()
	return items[c.position(1, len(items)-1)]
}

func (c *call) sequenceInsert() *value {
	items := slices.Clone(c.sequence())
	return c.newSequence(slices.Insert(items, c.position(2, len(items)), c.arg(1)))
}

func (c *call) sequenceErase() *value {
	items := slices.Clone(c.sequence())
	p := c.position(1, len(items)-1)
	return c.newSequence(slices.Delete(items, p, p+1))
}

func (c *call) splitToSequence() *value {
	x, sizes := c.arg(0), c.optional(1)
	a, each := axis(c.int("axis", 0), x.rank()), 1
	if sizes != nil && sizes.rank() > 0 {
		return c.newSequence(c.applyWith("Split", attributes{"axis": intAttribute(a)}, x, c.requireConstant(c.indices(1), "split")))
	}
	if sizes != nil {
		if each = singleInt(c.requireConstant(sizes, "split"), "split"); each < 1 {
			fail("split is %d, but must be positive", each)
		}
	}
	requireSequenceLength((x.dims[a] + each - 1) / each)
	var items []*value
	for from := 0; from < x.dims[a]; from += each {
		part := sliceAxis(x, a, from, min(each, x.dims[a]-from))
		items = append(items, dropAxes(part, []int{a}, sizes != nil || c.int("keepdims", 1) != 0))
	}
	return c.newSequence(items)
}

func (c *call) concatFromSequence() *value {
	items, a := slices.Clone(c.sequence()), c.concatAxis()
	if len(items) == 0 {
		fail("the sequence is empty")
	}
	if c.int("new_axis", 0) != 0 {
		for i, v := range items {
			items[i] = c.apply("Unsqueeze", v, shapeConstant([]int{a}))
		}
	}
	return c.applyWith("Concat", attributes{"axis": intAttribute(a)}, items...)[0]
}
