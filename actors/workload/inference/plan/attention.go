package plan

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

func addAttentionOperators() {
	withFixedShapes("Einsum", operator{one((*call).einsum), 1, maxInputs, "equation"})
	withFixedShapes("Attention", operator{(*call).attention, 3, 7, "is_causal kv_num_heads q_num_heads qk_matmul_output_mode scale softcap softmax_precision"})
	withFixedShapes("RotaryEmbedding", operator{one((*call).rotaryEmbedding), 3, 4, "interleaved num_heads rotary_embedding_dim"})
}

// maskedScore is added to the score of a key that a query must not see. As in onnxruntime, it is
// finite, so that a query that sees no key does not give NaN.
const maskedScore = -math.MaxFloat32

// attentionInputs describes scaled dot-product attention. The queries, keys and values have the axes
// batch, head, position and feature.
type attentionInputs struct {
	queries, keys, values *value
	scale                 float32 // 0 means the reciprocal root of the number of features
	bias                  *value  // added to the scores; may be nil
	causal                bool
	past                  int     // number of keys that precede the first query
	softcap               float32 // if positive, the limit of the scores
}

// The stages of the attention scores, numbered as in the attribute qk_matmul_output_mode.
const (
	scoresScaled = iota
	scoresBiased
	scoresCapped
	scoresNormalized
)

// attend returns the weighted values for each query, and the scores after each stage.
func (c *call) attend(a attentionInputs) (y *value, scores []*value) {
	q, k, v := a.queries, a.keys, a.values
	batch, heads, length, features := q.dims[0], q.dims[1], q.dims[2], q.dims[3]
	groups, keys := k.dims[1], k.dims[2]
	if groups == 0 || heads%groups != 0 || k.dims[0] != batch || k.dims[3] != features || !slices.Equal(v.dims[:3], k.dims[:3]) {
		fail("queries, keys and values of shapes %v, %v and %v are incompatible", q.dims, k.dims, v.dims)
	}
	if a.scale == 0 {
		a.scale = 1 / float32(math.Sqrt(float64(features)))
	}
	// The heads that share keys are multiplied as one matrix, so the keys are not repeated.
	grouped := func(x *value) *value { return c.reshaped(x, []int{batch, groups, heads / groups * length, x.dims[3]}) }
	s := c.applyNumber("Mul", c.apply("MatMul", grouped(q), permuted(k, 0, 1, 3, 2)), float64(a.scale))
	s = c.markShared(c.reshaped(s, []int{batch, heads, length, keys}))
	scores = append(scores, s)
	if bias := c.attentionBias(a, s.dims); bias != nil {
		s = c.markShared(c.apply("Add", s, bias))
	}
	scores = append(scores, s)
	if limit := float64(a.softcap); limit > 0 {
		s = c.markShared(c.applyNumber("Mul", c.apply("Tanh", c.applyNumber("Div", s, limit)), limit))
	}
	weights := c.markShared(c.applyWith("Softmax", attributes{"axis": intAttribute(-1)}, s)[0])
	y = c.reshaped(c.apply("MatMul", grouped(weights), v), []int{batch, heads, length, v.dims[3]})
	return y, append(scores, s, weights)
}

// attentionBias combines the bias with the causal mask, for scores of the given shape. It returns nil
// if there is neither.
func (c *call) attentionBias(a attentionInputs, dims []int) *value {
	if a.bias != nil && !slices.Equal(broadcast(a.bias.dims, dims), dims) {
		fail("a mask of shape %v does not match scores of shape %v", a.bias.dims, dims)
	}
	if !a.causal {
		return a.bias
	}
	// Each row of the mask is the previous one moved by one element, so all are views of one list.
	line := make([]float32, dims[2]+dims[3])
	for i := range line {
		if i > dims[2]+a.past {
			line[i] = maskedScore
		} else if a.bias != nil {
			line[i] = float32(math.Inf(1))
		}
	}
	mask := convertConstant(floatConstant(line, len(line)), a.queries.kind).view(dims[2:], []int{-1, 1}, dims[2])
	return c.applyOptional("Min", mask, a.bias)
}

// maskBias converts a boolean mask to a bias that is 0 where the mask is true.
func (c *call) maskBias(visible *value, masked float64, kind onnx.Type) *value {
	return c.apply("Where", visible, typedScalar(0, kind), typedScalar(masked, kind))
}

// keysBefore returns a mask for the scores that selects, in each sequence of the batch, the keys
// before the given position.
func (c *call) keysBefore(ends *value, keys int) *value {
	return c.apply("Less", positions(keys, ends.kind), perChannel(ends, 5))
}

// splitHeads returns x with the axes batch, head, position and feature. If x has only three axes, its
// last one holds the features of all heads.
func splitHeads(x *value, heads int) *value {
	switch {
	case x.rank() == 4:
		return x
	case x.rank() != 3:
		fail("an input has %d axes, want three or four", x.rank())
	case heads < 1:
		fail("the number of heads must be given for an input with three axes")
	}
	return permuted(splitAxis(x, 2, heads), 0, 2, 1, 3)
}

// joinHeads is the inverse of splitHeads for three axes.
func (b *builder) joinHeads(x *value) *value {
	return b.reshaped(permuted(x, 0, 2, 1, 3), []int{x.dims[0], x.dims[2], x.dims[1] * x.dims[3]})
}

// prependPast puts the keys and values of earlier positions, if there are any, before the others.
// Both may then be outputs of the node.
func (c *call) prependPast(a *attentionInputs, keys, values *value) {
	if (keys == nil) != (values == nil) {
		fail("the past keys and values must be given together")
	}
	if keys != nil {
		requireRank("the past", keys, 4)
		requireRank("the past", values, 4)
		requireSameType(a.keys, keys, values)
		a.past = keys.dims[2]
		a.keys, a.values = c.concatenate(2, []*value{keys, a.keys}), c.concatenate(2, []*value{values, a.values})
	}
	c.markShared(a.keys)
	c.markShared(a.values)
}

func (c *call) attention() []*value {
	q, groups := c.reals(0), c.int("kv_num_heads", 0)
	requireSameType(q, c.arg(1), c.arg(2))
	a := attentionInputs{
		queries: splitHeads(q, c.int("q_num_heads", 0)), keys: splitHeads(c.arg(1), groups), values: splitHeads(c.arg(2), groups),
		scale: c.float("scale", 0), causal: c.int("is_causal", 0) != 0, softcap: c.float("softcap", 0),
	}
	c.prependPast(&a, c.optional(4), c.optional(5))
	keys := a.keys.dims[2]
	if a.bias = c.optional(3); a.bias != nil {
		a.bias = c.paddedMask(a.bias, keys, q.kind)
	}
	if c.optional(6) != nil {
		requireShape("nonpad_kv_seqlen", c.indices(6), q.dims[0])
		a.bias = c.applyOptional("Add", c.maskBias(c.keysBefore(c.arg(6), keys), maskedScore, q.kind), a.bias)
	}
	stage := c.int("qk_matmul_output_mode", scoresScaled)
	if stage < scoresScaled || stage > scoresNormalized {
		fail("qk_matmul_output_mode %d is not supported", stage)
	}
	y, scores := c.attend(a)
	if q.rank() == 3 {
		y = c.joinHeads(y)
	}
	return []*value{y, a.keys, a.values, scores[stage]}
}

// paddedMask converts the mask of Attention to a bias. If the mask is too short, it hides the last
// keys.
func (c *call) paddedMask(mask *value, keys int, kind onnx.Type) *value {
	if mask.kind == onnx.Bool {
		mask = c.maskBias(mask, maskedScore, kind)
	}
	mask, last := c.converted(mask, kind), mask.rank()-1
	if last < 0 || mask.dims[last] >= keys || mask.dims[last] == 1 && c.opset < 24 {
		return mask
	}
	rest := append(slices.Clone(mask.dims[:last]), keys-mask.dims[last])
	return c.concatenate(last, []*value{mask, typedScalar(maskedScore, kind).broadcastTo(rest)})
}

// rotaryEmbedding rotates pairs of features by an angle that depends on the position.
func (c *call) rotaryEmbedding() *value {
	x := c.markShared(splitHeads(c.reals(0), c.int("num_heads", 0)))
	features, rotated := x.dims[3], c.int("rotary_embedding_dim", 0)
	if rotated == 0 {
		rotated = features
	}
	if rotated < 2 || rotated > features || rotated%2 != 0 {
		fail("%d of %d features cannot be rotated in pairs", rotated, features)
	}
	pairAxis, split := 3, []int{2, rotated / 2}
	if c.int("interleaved", 0) != 0 {
		pairAxis, split = 4, []int{rotated / 2, 2}
	}
	pairs := splitAxis(sliceLastAxis(x, 0, rotated), 3, split[0])
	re, im := sliceAxis(pairs, pairAxis, 0, 1), sliceAxis(pairs, pairAxis, 1, 1)
	cos, sin := c.rotationTable(c.arg(1), re.dims), c.rotationTable(c.arg(2), re.dims)
	y := c.concatenate(pairAxis, []*value{
		c.apply("Sub", c.apply("Mul", re, cos), c.apply("Mul", im, sin)),
		c.apply("Add", c.apply("Mul", re, sin), c.apply("Mul", im, cos)),
	})
	y = c.reshaped(y, append(slices.Clone(x.dims[:3]), rotated))
	if rotated < features {
		y = c.concatenate(3, []*value{y, sliceLastAxis(x, rotated, features-rotated)})
	}
	if c.arg(0).rank() == 3 {
		return c.joinHeads(y)
	}
	return y
}

// rotationTable returns the sines or cosines of each position, in a shape that broadcasts to dims.
func (c *call) rotationTable(table *value, dims []int) *value {
	if c.optional(3) != nil {
		table = c.apply("Gather", table, c.markShared(c.indices(3)))
	}
	want := []int{dims[0], dims[2], dims[3] * dims[4]}
	if table.rank() == 3 && table.dims[0] == 1 {
		want[0] = 1
	}
	requireShape("a table of sines or cosines", table, want...)
	return c.markShared(c.reshaped(table, []int{want[0], 1, dims[2], dims[3], dims[4]}))
}
