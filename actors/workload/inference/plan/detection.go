package plan

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// The general steps in c/detection.c.
const (
	opTopK generalOp = 5<<8 + iota
	opHardmax
	opNonMaxSuppression
	opGridSample
)

const candidateBytes = 16 // size of a Candidate, and of a Box, in c/detection.c

func addDetectionOperators() {
	generalOnly("TopK", operator{(*call).topK, 1, 2, "axis k largest sorted"})
	generalOnly("Hardmax", operator{one((*call).hardmax), 1, 1, "axis"})
	generalOnly("NonMaxSuppression", operator{one((*call).nonMaxSuppression), 2, 5, "center_point_box"})
	generalOnly("GridSample", operator{one((*call).gridSample), 2, 2, "align_corners mode padding_mode"})
}

// heapDepth returns the number of levels in a binary heap of n elements.
func heapDepth(n int) int {
	_, exponent := math.Frexp(float64(n))
	return exponent
}

// topK always sorts its results, because any order is valid if the node does not ask for that.
func (c *call) topK() []*value {
	x, k, a := c.numbers(0), intConstant([]int64{int64(c.int("k", 0))}), c.int("axis", -1)
	if c.node.Attributes["k"] == nil {
		k = c.indices(1)
	}
	values, n := result{kind: x.kind, variable: true}, x.largestSize()
	if !x.isVariable() {
		a = axis(a, x.rank())
		if n = x.dims[a]; k.constant() {
			values = result{kind: x.kind, dims: slices.Clone(x.dims)}
			if values.dims[a] = singleInt(k, "k"); values.dims[a] < 0 || values.dims[a] > n {
				fail("k is %d, but the axis has %d elements", values.dims[a], n)
			}
		}
	}
	indices := values
	indices.kind = onnx.Int64
	out := c.generalAll(opTopK, []result{values, indices}, []*value{x, k}, a, c.flag("largest", 1))
	c.reserveScratch(candidateBytes * n)
	c.addGeneralWork(3*x.largestSize() + out[0].largestSize()*heapDepth(n))
	return out
}

func (c *call) hardmax() *value {
	x, flatten, fallback := c.numbers(0), c.opset < 13, -1
	if flatten {
		fallback = 1
	}
	c.addGeneralWork(x.largestSize())
	return c.general(opHardmax, like(x, x.kind), c.in, c.int("axis", fallback), int(boolToInt(flatten)))
}

// float32s returns the required input i, which must have the type float32.
func (c *call) float32s(i int) *value {
	v := c.arg(i)
	if v.kind != onnx.Float32 {
		fail("type %s is not supported for this operator", v.kind)
	}
	return v
}

// maxSuppressionWork limits the estimated work of NonMaxSuppression to that of keeping some 10,000
// boxes of one class. The worst case, in which all boxes of all classes pass the score threshold and
// none overlap, would overstate it by far.
const maxSuppressionWork = 1 << 24

func (c *call) nonMaxSuppression() *value {
	boxes, scores := c.float32s(0), c.float32s(1)
	n, candidates := max(boxes.largestSize()/4, 1), scores.largestSize()
	perClass := n
	if limit := c.optional(2); limit != nil && limit.constant() {
		perClass = min(max(singleInt(limit, "max_output_boxes_per_class"), 0), n)
	}
	selected := candidates
	if !boxes.isVariable() && !scores.isVariable() && boxes.rank() == 3 {
		selected = min(candidates, candidates/max(boxes.dims[1], 1)*perClass)
	}
	y := c.general(opNonMaxSuppression, result{kind: onnx.Int64, variable: true, bound: max(3*selected, 1)}, c.in, c.flag("center_point_box", 0))
	c.reserveScratch(candidateBytes*(n+perClass) + 4*selected + 8)
	c.addGeneralWork(candidates + min(candidates*(heapDepth(n)+perClass/8), maxSuppressionWork))
	return y
}

func (c *call) gridSample() *value {
	x, grid := c.float32s(0), c.float32s(1)
	// Opset 20 renamed two modes. The codes are those of c/detection.c.
	mode := []int{1, 1, 0, 2, 2}[c.choice("mode", "linear", "bilinear", "nearest", "cubic", "bicubic")]
	axes := 2 // an estimate, if the shapes are variable
	y := c.general(opGridSample, shapedBy(x.kind, func() []int {
		if axes = x.rank() - 2; axes < 1 || axes > 3 || grid.rank() != x.rank() || grid.dims[0] != x.dims[0] || grid.dims[axes+1] != axes {
			fail("a grid of shape %v does not match an image of shape %v", grid.dims, x.dims)
		}
		return slices.Concat(x.dims[:2], grid.dims[1:axes+1])
	}, x, grid), c.in, mode, c.choice("padding_mode", "zeros", "border", "reflection"), c.flag("align_corners", 0))
	taps := 1 << (mode * axes)
	c.addGeneralWork((y.largestSize()/2 + grid.largestSize()) * taps)
	return y
}
