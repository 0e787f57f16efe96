package plan

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
)

// Network is a planned network that can be split into stages. Each stage is a plan whose input is
// the output of the previous stage. Together they compute the same bits as a single plan.
type Network struct {
	b             *builder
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
					sum += int64(len(n.b.weights[at].numbers))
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
	if stages > steps {
		fail("cannot split the network into %d stages, because it has only %d steps", stages, steps)
	}
	total, out := n.weightsBefore[steps], []int{0}
	for i := 1; i < stages; i++ {
		want := total * int64(i) / int64(stages)
		best, bestWidth, bestDistance := 0, int64(math.MaxInt64), int64(math.MaxInt64)
		for k := out[i-1] + 1; k <= steps-(stages-i); k++ {
			if n.cutSize[k] >= impossibleCut || n.b.steps[k].guarded {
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

// Stages splits the network into the given number of stages and returns their plans.
func (n *Network) Stages(stages int) ([]*Plan, error) {
	return catchError(func() (plans []*Plan) {
		if stages == 1 {
			return []*Plan{n.b.wholeSection().encode()}
		}
		at, inputs := n.cuts(stages), n.b.inputs
		for i := range stages {
			outputs := n.b.outputs
			if i < stages-1 {
				outputs = n.liveAcross(at[i+1])
			}
			plans = append(plans, n.stage(at[i], at[i+1], inputs, outputs).encode())
			inputs = outputs
		}
		return plans
	})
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

// stage returns a section with the steps in [from, to) and only the weights that they use.
func (n *Network) stage(from, to int, inputs, outputs []port) *section {
	p := &section{inputs: inputs, outputs: outputs, steps: n.b.steps[from:to], operations: n.b.operations, work: n.b.work}
	if to < len(n.b.steps) {
		p.operations, p.work = n.b.steps[to].operations, n.b.steps[to].work
	}
	p.operations, p.work = p.operations-n.b.steps[from].operations, p.work-n.b.steps[from].work
	offsets := map[int]int{}
	p.relocate = func(at int) int {
		if len(n.b.weights) == 0 {
			return 0
		}
		i := n.b.weights.block(at)
		return offsets[i] + at - n.b.weights[i].at
	}
	for _, s := range p.steps {
		for _, a := range s.args {
			if !a.weight || len(n.b.weights) == 0 {
				continue
			}
			i := n.b.weights.block(a.n)
			if _, ok := offsets[i]; ok {
				continue
			}
			offsets[i] = p.weights.add(n.b.weights[i].numbers)
		}
	}
	return p
}

// WeightBytes returns the size of the network's weights in bytes.
func (n *Network) WeightBytes() uint64 { return 4 * uint64(n.b.weights.size()) }
