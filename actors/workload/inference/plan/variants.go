package plan

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// VariantPort is the name of the first input of a plan with variants. Its one float32 element is
// the index of the sample's variant, which determines the sizes of the other inputs. Every stage
// but the last repeats it as its first output.
const VariantPort = "variant"

// numbering says which data of a plan starts with [VariantPort].
type numbering struct{ samples, results bool }

// PrepareVariants plans a network for several input sizes, each of which replaces o.Sizes. The
// variants share one copy of the weights. There must be at least one, and the largest should be
// last, because it determines the stages.
func (o Options) PrepareVariants(m *onnx.Model, sizes []map[string][]int) (*Network, error) {
	o.cache = newWeightCache()
	known := blocksByContent{}
	variants := make([]*Network, len(sizes))
	for i := range slices.Backward(sizes) { // The largest is the most likely to fail.
		o.Sizes = sizes[i]
		n, err := o.Prepare(m)
		if err != nil {
			return nil, err
		}
		n.b.shareWeights(known)
		variants[i] = n
	}
	n := *variants[len(variants)-1]
	n.variants = variants
	return &n, nil
}

// blocksByContent holds one copy of each distinct weight block, by a hash of some of its elements.
type blocksByContent map[uint64][][]float32

// intern returns the first block that had the same bits as numbers.
func (known blocksByContent) intern(numbers []float32) []float32 {
	const fnvPrime, samples = 1099511628211, 1024
	hash := uint64(len(numbers))
	for i := 0; i < len(numbers); i += 1 + len(numbers)/samples {
		hash = (hash ^ uint64(math.Float32bits(numbers[i]))) * fnvPrime
	}
	sameBits := func(x, y float32) bool { return math.Float32bits(x) == math.Float32bits(y) }
	for _, other := range known[hash] {
		if len(other) == len(numbers) && &other[0] == &numbers[0] || slices.EqualFunc(numbers, other, sameBits) {
			return other
		}
	}
	known[hash] = append(known[hash], numbers)
	return numbers
}

// shareWeights replaces the builder's weight blocks with equal ones that are known, and drops its
// other references to them.
func (b *builder) shareWeights(known blocksByContent) {
	for i, w := range b.weights {
		if w.deferred == nil {
			b.weights[i].numbers = known.intern(w.numbers)
		}
	}
	b.placed, b.cache = nil, nil
	for _, s := range b.steps {
		s.weights, s.foldInto = nil, nil
		s.narrow = nil
	}
}

// variantStages implements [Network.Split] for a network with variants.
func (n *Network) variantStages(stages int) (plans []*Plan) {
	cuts := n.cuts(stages)
	byStage := make([][]*section, stages)
	for _, v := range n.variants {
		for i, s := range v.sections(v.cutsLike(n, cuts)) {
			byStage[i] = append(byStage[i], s)
		}
	}
	for i, sections := range byStage {
		var used weightSet
		for _, s := range sections {
			used.add(s)
		}
		plans = append(plans, encode(sections, used.weights, numbering{samples: true, results: i < stages-1}))
	}
	return plans
}

// cutsLike returns cuts at the same nodes as those of another variant, so that the stages of both
// need the same weights. If there are no such cuts, it returns the network's own.
func (n *Network) cutsLike(other *Network, otherCuts []int) []int {
	stages := len(otherCuts) - 1
	cuts := []int{0}
	for _, theirs := range otherCuts[1:stages] {
		sameNode := func(s *step) bool { return s.nodeName() == other.b.steps[theirs].nodeName() }
		first := slices.IndexFunc(n.b.steps, sameNode)
		at := first + theirs - slices.IndexFunc(other.b.steps, sameNode)
		if first < 0 || at <= cuts[len(cuts)-1] || at >= len(n.b.steps) || !n.canCut(at) {
			return n.cuts(stages)
		}
		cuts = append(cuts, at)
	}
	return append(cuts, len(n.b.steps))
}

// nodeName identifies the step's node in every variant by its first output.
func (s *step) nodeName() string {
	if s.node == nil || len(s.node.Outputs) == 0 {
		return ""
	}
	return s.node.Outputs[0]
}
