package textmodel

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// A PaddingTest finds out whether padding changes a network's results. It does in a network without
// an attention mask, with a convolution over the tokens, or with a head that reads the last position.
type PaddingTest struct {
	model  *Model
	tokens Encoding
}

// NewPaddingTest returns a test that computes a few tokens of the first text. It keeps both ends, because a network
// may look for the special tokens there.
func (t *Texts) NewPaddingTest() *PaddingTest {
	const head, tail = 3, 2
	e := t.first
	if n := len(e.IDs); n > head+tail {
		e.IDs = slices.Concat(e.IDs[:head], e.IDs[n-tail:])
		e.Types = slices.Concat(e.Types[:head], e.Types[n-tail:])
	}
	return &PaddingTest{model: t.model, tokens: e}
}

// Lengths returns the lengths of the variants that the test needs.
func (t *PaddingTest) Lengths() []int {
	return []int{len(t.tokens.IDs), len(t.tokens.IDs) + 3}
}

// Samples returns the text without and with padding, as samples for the first stage of the plan.
func (t *PaddingTest) Samples(p *plan.Plan) []byte {
	return t.model.appendSample(t.model.appendSample(nil, p, 0, t.tokens), p, 1, t.tokens)
}

// Passes reports whether the results of the two samples show that padding changes only the rounding.
func (t *PaddingTest) Passes(plain, padded []float32) bool {
	// Without a mask, the network sees the padding. A label or a saturated score can hide that in one
	// short text, whereas the vectors of the tokens show it.
	if m := t.model; !m.has(attentionMask) && !m.has(poolingMask) && !m.has(tokenCount) {
		return false
	}
	tolerance := 1e-4
	quantises := func(n *onnx.Node) bool { return n.Op == "DynamicQuantizeLinear" }
	if t.model.has(attentionMask) && slices.ContainsFunc(t.model.Network.Graph.Nodes, quantises) {
		tolerance = 0.05 // The padding takes part in the choice of each scale.
	}
	if len(plain) != len(padded) {
		return false
	}
	var difference, length float64 // both squared
	for i, x := range plain {
		difference += math.Pow(float64(x-padded[i]), 2)
		length += math.Pow(float64(x), 2)
	}
	return difference <= tolerance*tolerance*length
}
