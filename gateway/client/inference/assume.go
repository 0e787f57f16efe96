package inference

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
)

// An axisGuess gives sizes to the dynamic axes of images, and to those of other inputs such as texts
// and sounds. A network may need a multiple of its stride, have few positions, or have a minimum length.
type axisGuess struct{ image, other int }

var axisGuesses = []axisGuess{{224, 128}, {256, 16}, {64, 16000}}

// An assessment says whether a network can be computed, before its samples are known.
type assessment struct {
	obstacles []error
	assumed   []string // the shapes that were assumed, as values of --size
	unchecked error    // why the network could not be planned, if that may be due to its unknown shapes
}

// assess returns the network's obstacles. If an input has dynamic axes, it plans the network for the
// first guess at their sizes that has no obstacle, or else for the one that has the fewest.
func (n *Network) assess() assessment {
	if !n.lacksShape() {
		return assessment{obstacles: n.obstacles()}
	}
	if slices.ContainsFunc(plan.Inputs(n.model), func(v onnx.Value) bool { return v.Any && n.sizes[v.Name] == nil }) {
		return assessment{obstacles: n.obstacles(), unchecked: n.planErr}
	}
	given := n.sizes
	var best assessment
	var bestErr error
	planErrs := map[string]bool{}
	for i, guess := range axisGuesses {
		var a assessment
		n.sizes, a.assumed = assumeSizes(plan.Inputs(n.model), given, guess)
		n.makePlan(nil)
		if a.obstacles = n.obstacles(); len(a.obstacles) == 0 {
			return a
		}
		if i == 0 || len(a.obstacles) < len(best.obstacles) {
			best, bestErr = a, n.planErr
		}
		planErrs[fmt.Sprint(n.planErr)] = true
	}
	// An error of the planner that changes with the guess is about the guess.
	if _, ok := errors.AsType[*plan.Error](bestErr); ok && len(planErrs) > 1 {
		if i := slices.Index(best.obstacles, bestErr); i >= 0 {
			best.obstacles, best.unchecked = slices.Delete(best.obstacles, i, i+1), bestErr
		}
	}
	n.plan, n.stages, n.planErr = nil, nil, bestErr
	return best
}

// assumeSizes adds a shape to given for every other input that has a dynamic axis besides its batch
// axis. Axes with the same name get the same size. It also returns the added shapes as text.
func assumeSizes(inputs []onnx.Value, given map[string][]int, guess axisGuess) (sizes map[string][]int, added []string) {
	sizes = map[string][]int{}
	maps.Copy(sizes, given)
	named := map[string]int{}
	for _, v := range inputs {
		if dims := given[v.Name]; len(dims) == len(v.Dims) {
			for i, d := range v.Dims {
				named[d.Name] = dims[i]
			}
		} else if len(v.Dims) > 1 && named[v.Dims[0].Name] == 0 {
			named[v.Dims[0].Name] = 1
		}
	}
	delete(named, "")
	for _, v := range inputs {
		var dims []int
		assumed := false
		for i, d := range v.Dims {
			size := int(d.Size)
			switch {
			case size > 0:
			case named[d.Name] > 0:
				size, assumed = named[d.Name], assumed || i > 0 || len(v.Dims) == 1
			case i == 0 && len(v.Dims) > 1:
				size = 1
			default:
				size, assumed = guess.size(v, i), true
				if d.Name != "" {
					named[d.Name] = size
				}
			}
			dims = append(dims, size)
		}
		if assumed && given[v.Name] == nil {
			sizes[v.Name], added = dims, append(added, v.Name+"="+dataset.FormatDims(dims))
		}
	}
	return sizes, added
}

// size returns the guess for one axis of v.
func (g axisGuess) size(v onnx.Value, axis int) int {
	const channels = 3
	switch {
	case len(v.Dims) < 4:
		return g.other
	case axis == 1 && v.Dims[len(v.Dims)-1].Size != channels && v.Dims[len(v.Dims)-1].Size != 1:
		return channels
	}
	return g.image
}
