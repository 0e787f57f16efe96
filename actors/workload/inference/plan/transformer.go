package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// The optimiser of onnxruntime replaces whole layers of a transformer with these operators.

func addTransformerOperators() {
	const shared = "mask_filter_value num_heads scale unidirectional"
	for name, o := range map[string]operator{
		"Attention":                {(*call).projectedAttention, 2, 6, shared + " qkv_hidden_sizes"},
		"QAttention":               {(*call).quantizedAttention, 5, 9, shared},
		"MultiHeadAttention":       {(*call).multiHeadAttention, 3, 8, shared},
		"EmbedLayerNormalization":  {(*call).embedLayerNorm, 7, 9, "epsilon mask_index_type"},
		"QEmbedLayerNormalization": {(*call).quantizedEmbedLayerNorm, 18, 18, "epsilon mask_index_type"},
	} {
		withFixedShapes("com.microsoft:"+name, o)
	}
}

func (c *call) projectedAttention() []*value {
	projected := c.applyOptional("Add", c.apply("MatMul", c.reals(0), c.arg(1)), c.optional(2))
	return c.selfAttention(projected, c.optional(3), c.optional(4), c.optional(5))
}

func (c *call) quantizedAttention() []*value {
	x, w := quantizedTensor{c.arg(0), c.arg(3), c.optional(6)}, quantizedTensor{c.arg(1), c.arg(4), c.optional(7)}
	return c.selfAttention(c.apply("Add", c.dequantizedProduct(x, w), c.arg(2)), c.optional(5), c.optional(8), nil)
}

// selfAttention takes the queries, keys and values side by side along the last axis of projected. The
// past, like the second result, has the keys and the values stacked along its first axis.
func (c *call) selfAttention(projected, mask, past, bias *value) []*value {
	requireRank("the input", projected, 3)
	sizes := c.ints("qkv_hidden_sizes")
	if sizes == nil {
		sizes = slices.Repeat([]int{projected.dims[2] / 3}, 3)
	}
	if len(sizes) != 3 {
		fail("qkv_hidden_sizes has %d values, want three", len(sizes))
	}
	a := c.microsoftAttention(c.applyWith("Split", attributes{"axis": intAttribute(2)}, projected, shapeConstant(sizes)))
	if past != nil {
		if past.rank() != 5 || past.dims[0] != 2 {
			fail("the past has the shape %v, but must have five axes, the first of size 2", past.dims)
		}
		c.prependPast(&a, elementAt(past, 0), elementAt(past, 1))
	}
	out := []*value{c.maskedAttention(a, mask, bias)}
	if c.usesOutput(1) {
		out = append(out, c.concatenate(0, []*value{c.withFirstAxis(a.keys), c.withFirstAxis(a.values)}))
	}
	return out
}

func (c *call) multiHeadAttention() []*value {
	in := []*value{c.reals(0), c.arg(1), c.arg(2)}
	requireSameType(in[0], in...)
	if bias := c.optional(3); bias != nil {
		var sizes []int
		for _, v := range in {
			requireRank("an input with a bias", v, 3)
			sizes = append(sizes, v.dims[2])
		}
		for i, part := range c.applyWith("Split", nil, bias, shapeConstant(sizes)) {
			in[i] = c.apply("Add", in[i], part)
		}
	}
	a := c.microsoftAttention(in)
	c.prependPast(&a, c.optional(6), c.optional(7))
	return []*value{c.maskedAttention(a, c.optional(4), c.optional(5)), a.keys, a.values}
}

// microsoftAttention splits the queries, keys and values into heads, and reads the attributes that
// all forms of attention in the domain com.microsoft have.
func (c *call) microsoftAttention(in []*value) attentionInputs {
	heads := c.int("num_heads", 0)
	return attentionInputs{
		queries: splitHeads(in[0], heads), keys: splitHeads(in[1], heads), values: splitHeads(in[2], heads),
		scale: c.float("scale", 0), causal: c.int("unidirectional", 0) != 0,
	}
}

// maskedAttention returns the result of all heads. The mask and the bias may be nil.
func (c *call) maskedAttention(a attentionInputs, mask, bias *value) *value {
	if a.bias = bias; mask != nil {
		visible := c.visibleKeys(mask, a.keys.dims[0], a.keys.dims[2])
		a.bias = c.applyOptional("Add", c.maskBias(visible, float64(c.float("mask_filter_value", -10000)), a.queries.kind), bias)
	}
	y, _ := c.attend(a)
	return c.joinHeads(y)
}

// visibleKeys converts a mask to booleans that broadcast to the scores. The mask has the end of each
// sequence, optionally followed by the start of each; or a flag for each key; or one for each pair of a
// query and a key.
func (c *call) visibleKeys(mask *value, batch, keys int) *value {
	if c.markShared(mask).kind != onnx.Int32 {
		fail("the mask has the type %s, but must have the type int32", mask.kind)
	}
	switch {
	case slices.Equal(mask.dims, []int{batch}):
		return c.keysBefore(mask, keys)
	case slices.Equal(mask.dims, []int{2 * batch}):
		return c.apply("And", c.keysBefore(sliceLastAxis(mask, 0, batch), keys), c.apply("Not", c.keysBefore(sliceLastAxis(mask, batch, batch), keys)))
	case mask.rank() == 2:
		return c.applyNumber("Greater", c.reshaped(mask, []int{mask.dims[0], 1, 1, mask.dims[1]}), 0)
	case mask.rank() == 3:
		return c.applyNumber("Greater", c.reshaped(mask, slices.Insert(slices.Clone(mask.dims), 1, 1)), 0)
	}
	fail("a mask of shape %v is not supported", mask.dims)
	return nil
}

// embedLayerNorm adds the embeddings of the tokens, their positions and their segments, and normalises
// the sum. The further outputs are the number of tokens in each sequence and the sum itself.
func (c *call) embedLayerNorm() []*value {
	tokens, where := c.indices(0), c.optional(8)
	requireRank("input_ids", tokens, 2)
	if where == nil {
		where = positions(tokens.dims[1], onnx.Int32)
	}
	sum := c.apply("Add", c.apply("Gather", c.arg(2), tokens), c.apply("Gather", c.arg(3), where))
	if c.optional(1) != nil {
		sum = c.apply("Add", sum, c.apply("Gather", c.arg(4), c.indices(1)))
	}
	epsilon := attributes{"epsilon": floatAttribute(c.float("epsilon", microsoftEpsilon))}
	y := c.applyWith("LayerNormalization", epsilon, c.markShared(sum), c.arg(5), c.arg(6))[0]
	lengths := typedScalar(0, onnx.Int32).broadcastTo(tokens.dims[:1])
	if mask := c.optional(7); mask != nil {
		requireShape("the mask", mask, tokens.dims...)
		ones := c.converted(c.applyNumber("Equal", mask, 1), onnx.Int32)
		lengths = dropAxes(c.apply("ReduceSum", ones, shapeConstant([]int{1})), []int{1}, false)
	}
	return []*value{y, lengths, sum}
}

// quantizedEmbedLayerNorm has the inputs of embedLayerNorm up to the mask, then the scales of its five
// weights, and then their zero points.
func (c *call) quantizedEmbedLayerNorm() []*value {
	in := slices.Clone(c.in[:8])
	for i := 2; i < 7; i++ {
		if in[i] != nil {
			in[i] = c.apply("DequantizeLinear", in[i], c.arg(i+6), c.optional(i+11))
		}
	}
	return (&call{builder: c.builder, node: c.node, in: in}).embedLayerNorm()
}
