package plan

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// Network is a planned network that can be split into stages. Each stage is a plan whose input is
// the output of the previous stage. Together they compute the same bits as a single plan.
type Network struct {
	b *builder
	// variants has one network for each input size if this one is from [Options.PrepareVariants]. The
	// other fields are then those of the last variant.
	variants      []*Network
	cutSize       []int64 // for each step, the number of elements passed between stages if a stage starts at that step
	weightsBefore []int64 // for each step, the number of weights that earlier steps use, plus the number of those steps
}

// Prepare plans a network like MakeForPixels, for splitting into stages.
func Prepare(m *onnx.Model, sizes map[string][]int, pixels *Pixels) (*Network, error) {
	return Options{Sizes: sizes, Pixels: pixels, float32Ports: true}.Prepare(m)
}

// block returns the index of the weight block that contains offset n.
func (w weights) block(n int) int {
	i, found := slices.BinarySearchFunc(w, n, func(p weightBlock, n int) int { return cmp.Compare(p.at, n) })
	if !found {
		i--
	}
	return i
}

// impossibleCut is the cut size of a variable value, which cannot be passed to another stage.
const impossibleCut = 1 << 42

func (n *Network) measure() {
	steps := n.b.steps
	n.cutSize, n.weightsBefore = make([]int64, len(steps)+1), make([]int64, len(steps)+1)
	for _, x := range n.b.wholeSection().liveRanges() {
		// The buffer must be passed on at every stage boundary between its first and last use. See
		// liveRanges for the numbering.
		if from, to := x.first-1, x.last-1; from < to {
			size := int64(x.size)
			if x.heap > 0 {
				size = impossibleCut
			}
			n.cutSize[min(from, len(steps))] += size
			if to <= len(steps) {
				n.cutSize[to] -= size
			}
		}
	}
	for i := 1; i <= len(steps); i++ {
		n.cutSize[i] += n.cutSize[i-1]
	}
	seen := make([]bool, len(n.b.weights))
	for i, s := range steps {
		sum := int64(1)
		for _, a := range s.args {
			if a.weight && len(seen) > 0 {
				if at := n.b.weights.block(a.n); !seen[at] {
					seen[at] = true
					sum += int64(n.b.weights[at].words())
				}
			}
		}
		n.weightsBefore[i+1] = n.weightsBefore[i] + sum
	}
}

// cuts returns the step indices at which to split the network, including 0 and the end. Near each
// point that divides the weights evenly, it picks the index at which the least data passes to the
// next stage.
func (n *Network) cuts(stages int) []int {
	steps := len(n.b.steps)
	if stages > max(steps, 1) {
		fail("cannot split the network into %d stages, because it has only %d steps", stages, steps)
	}
	total, out := n.weightsBefore[steps], []int{0}
	for i := 1; i < stages; i++ {
		want := total * int64(i) / int64(stages)
		best, bestWidth, bestDistance := 0, int64(math.MaxInt64), int64(math.MaxInt64)
		for k := out[i-1] + 1; k <= steps-(stages-i); k++ {
			if !n.canCut(k) {
				continue
			}
			off := max(n.weightsBefore[k]-want, want-n.weightsBefore[k])
			width := n.cutSize[k]
			// This cut is too far from an even split. The nearest such cut is used only if there is
			// no other.
			if off > total/int64(4*stages) {
				width = math.MaxInt64 - 1
			}
			if width < bestWidth || width == bestWidth && off < bestDistance {
				best, bestWidth, bestDistance = k, width, off
			}
		}
		if best == 0 {
			fail("cannot split the network into %d stages, because branches and shapes that depend on the sample must stay in one stage", stages)
		}
		out = append(out, best)
	}
	return append(out, steps)
}

func (n *Network) canCut(step int) bool {
	return n.cutSize[step] < impossibleCut && !n.b.steps[step].guarded
}

// Stages splits the network into the given number of stages and returns their plans.
func (n *Network) Stages(stages int) ([]*Plan, error) {
	plans, err := n.Split(stages)
	for _, p := range plans {
		p.withBytes()
	}
	return plans, err
}

// Split is like [Network.Stages], but the plans have no Bytes, and so take little time and memory. Read
// them with [Plan.ReadAt].
func (n *Network) Split(stages int) ([]*Plan, error) {
	return catchError(func() (plans []*Plan) {
		if n.variants != nil {
			return n.variantStages(stages)
		}
		for _, s := range n.sections(n.cuts(stages)) {
			var used weightSet
			used.add(s)
			plans = append(plans, encode([]*section{s}, used.weights, numbering{}))
		}
		return plans
	})
}

// sections returns the parts of the network between the given cuts. Each has all weights.
func (n *Network) sections(cuts []int) (all []*section) {
	inputs := n.b.inputs
	for i, to := range cuts[1:] {
		s := n.b.wholeSection()
		s.inputs, s.steps = inputs, s.steps[cuts[i]:to]
		if to < len(n.b.steps) {
			s.outputs, s.operations, s.work = n.liveAcross(to), n.b.steps[to].operations, n.b.steps[to].work
		}
		if i > 0 {
			s.operations, s.work = s.operations-s.steps[0].operations, s.work-s.steps[0].work
		}
		all, inputs = append(all, s), s.outputs
	}
	return all
}

// liveAcross returns a port for each buffer that is written before the given step and read by it or
// later.
func (n *Network) liveAcross(step int) (all []port) {
	for _, x := range n.b.wholeSection().liveRanges() {
		if x.first-2 < step && x.last-2 >= step {
			all = append(all, port{name: fmt.Sprint("part ", len(all)+1), value: &value{kind: onnx.Float32, dims: []int{x.size}, strides: []int{1}, in: x}})
		}
	}
	return all
}

// A weightSet collects the weights that the sections of one plan use.
type weightSet struct {
	weights weights
	offsets map[blockID]int
}

// A blockID identifies the memory of a weight block.
type blockID struct {
	first    *float32
	size     int
	deferred *deferredBlock
}

func (w weightBlock) id() blockID {
	if w.deferred != nil {
		return blockID{deferred: w.deferred}
	}
	return blockID{first: &w.numbers[0], size: len(w.numbers)}
}

// add adds the weights that the section's steps use, and relocates the section to them.
func (set *weightSet) add(s *section) {
	if len(s.weights) == 0 {
		return
	}
	if set.offsets == nil {
		set.offsets = map[blockID]int{}
	}
	for _, step := range s.steps {
		for _, a := range step.args {
			if !a.weight {
				continue
			}
			w := s.weights[s.weights.block(a.n)]
			if _, ok := set.offsets[w.id()]; !ok {
				set.offsets[w.id()] = set.weights.add(w)
			}
		}
	}
	s.relocate = func(at int) int {
		w := s.weights[s.weights.block(at)]
		return set.offsets[w.id()] + at - w.at
	}
}

// WeightBytes returns the size of the network's weights in bytes.
func (n *Network) WeightBytes() uint64 {
	steps := len(n.b.steps)
	return 4 * uint64(n.weightsBefore[steps]-int64(steps))
}
