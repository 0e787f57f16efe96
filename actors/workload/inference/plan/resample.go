package plan

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// tap is one input element that contributes to a resampled element, with its weight.
type tap struct {
	index  int
	weight float64
}

// resampled resamples axis a to m elements. The slice taps has a group of consecutive entries for
// every output element, which is the weighted sum of that group. The argument each is the number of
// entries in a group.
func (b *builder) resampled(x *value, a, m, each int, taps []tap) *value {
	order, ok := x.order()
	if !ok || x.constant() {
		order = inOrder(x.rank())
	}
	x = b.arranged(x, order)
	outer, inner := 1, 1
	seen := false
	for _, o := range order {
		switch {
		case o == a:
			seen = true
		case seen:
			inner *= x.dims[o]
		default:
			outer *= x.dims[o]
		}
	}
	dims := slices.Clone(x.dims)
	dims[a] = m
	y := b.newValue(x.kind, dims, order)
	table := make([]float32, 0, 2*len(taps))
	for _, t := range taps {
		// The index is exact in float32, because the axis is checked below to be shorter than 2^24.
		table = append(table, float32(t.index), float32(t.weight))
	}
	if x.dims[a] >= 1<<24 {
		fail("an axis of size %d is too long; it must be below 2^24", x.dims[a])
	}
	b.emit(stepResample, y.in, append([]arg{b.operand(x), {in: y.in}, b.constantAt(table)}, words(outer, x.dims[a], inner, m, each)...)...).withActivation()
	b.work += int64(size(dims)) * int64(each)
	return y
}

// resize lowers Resize and its predecessor, Upsample.
func (c *call) resize() *value {
	x := c.arg(0)
	r := resizing{
		mode: c.text("mode", "nearest"), round: c.text("nearest_mode", "round_prefer_floor"), cubic: float64(c.float("cubic_coeff_a", -0.75)),
		transform: c.text("coordinate_transformation_mode", "half_pixel"), excludeOutside: c.int("exclude_outside", 0) != 0,
		antialias: c.int("antialias", 0) != 0,
	}
	scales, sizes := c.scales(x)
	if c.node.Op == "Upsample" || c.opset < 11 {
		r.transform, r.round = "asymmetric", ""
	}
	if r.mode == "bilinear" {
		r.mode = "linear"
	}
	if r.transform == "tf_crop_and_resize" {
		fail("coordinate_transformation_mode %q is not supported", r.transform)
	}
	for a, d := range x.dims {
		m, scale := sizes[a], scales[a]
		if m < 1 || m > maxSize {
			fail("the new size %d of an axis of size %d is out of range", m, d)
		}
		if m == d && scale == 1 {
			continue
		}
		each, taps := r.taps(d, m, scale)
		x = c.resampled(c.markShared(x), a, m, each, taps)
	}
	return x
}

// scales returns the scale factor and the new size of each axis. The node specifies one of the two, and
// the other is derived in float32, as in onnxruntime.
func (c *call) scales(x *value) (scales []float32, sizes []int) {
	var wanted []int
	var list []float32
	if a := c.attribute("scales", onnx.Floats); a != nil {
		list = a.Floats
	} else if i := min(len(c.in)-1, 2); i > 0 && c.in[i] != nil {
		list = c.requireConstant(c.in[i], "scales").allFloats()
	}
	if len(c.in) == 4 && c.in[3] != nil {
		wanted = clampInts(c.requireConstant(c.in[3], "sizes").allInts())
	}
	axes := c.ints("axes")
	if axes == nil {
		axes = inOrder(x.rank())
	}
	if len(list) > 0 == (len(wanted) > 0) || len(list)+len(wanted) != len(axes) {
		fail("the node has %d scales and %d sizes for %d axes, want either one scale or one size per axis", len(list), len(wanted), len(axes))
	}
	for i, n := range wanted {
		list = append(list, float32(n)/float32(x.dims[axis(axes[i], x.rank())]))
	}
	policy := c.choice("keep_aspect_ratio_policy", "stretch", "not_larger", "not_smaller")
	scales, sizes = slices.Repeat([]float32{1}, x.rank()), slices.Clone(x.dims)
	for i, a := range axes {
		a = axis(a, x.rank())
		if scales[a] = list[i]; !(list[i] > 0 && list[i] < 1<<20) {
			fail("scales %v are out of range", list)
		}
		switch {
		case len(wanted) == 0:
			sizes[a] = int(scales[a] * float32(x.dims[a]))
		case policy == 0:
			sizes[a] = wanted[i]
		default:
			scales[a] = []float32{slices.Min(list), slices.Max(list)}[policy-1]
			sizes[a] = int(math.Round(float64(scales[a] * float32(x.dims[a]))))
		}
	}
	return scales, sizes
}

// resizing holds the attributes of a Resize or Upsample node.
type resizing struct {
	mode, transform string
	round           string // empty before opset 11, where it depends on the scale
	cubic           float64
	excludeOutside  bool // elements outside the image get no weight
	antialias       bool // the filter is widened when an axis shrinks
}

// sourceCoordinate returns the position in the input of output element i, for an axis that is
// resized from n to m elements. It rounds as onnxruntime does, because that decides which of two
// equally near elements the mode nearest selects.
func (r *resizing) sourceCoordinate(i, n, m int, scale float32) float32 {
	x := float32(i)
	switch r.transform {
	case "half_pixel":
		return (x+0.5)/scale - 0.5
	case "half_pixel_symmetric":
		offset := float32(float32(n) / 2 * (1 - float32(m)/float32(scale*float32(n))))
		return float32(float64(offset) + float64(x+0.5)/float64(scale) - 0.5)
	case "pytorch_half_pixel":
		if m == 1 {
			return 0
		}
		return (x+0.5)/scale - 0.5
	case "align_corners":
		if m == 1 {
			return 0
		}
		return x * float32(n-1) / float32(m-1)
	case "asymmetric":
		return x / scale
	case "tf_half_pixel_for_nn":
		return (x + 0.5) / scale
	}
	fail("coordinate_transformation_mode %q is not supported", r.transform)
	return 0
}

// filter returns the weight of an element at the distance d from a sampled position. The conversions
// keep the compiler from fusing operations, which would make a plan depend on the client's CPU.
func (r *resizing) filter(d float64) float64 {
	switch a := r.cubic; {
	case r.mode == "linear":
		return max(1-d, 0)
	case d <= 1:
		return float64((float64((a+2)*d)-(a+3))*d*d) + 1
	case d < 2:
		return a * (float64((float64((d-5)*d)+8)*d) - 4)
	}
	return 0
}

// taps returns a group of taps for each element of an axis that is resized from n to m elements.
func (r *resizing) taps(n, m int, scale float32) (each int, all []tap) {
	radius, ok := map[string]float64{"nearest": 0, "linear": 1, "cubic": 2}[r.mode]
	if !ok {
		fail("mode %q is not supported", r.mode)
	}
	narrowing := 1.0
	if r.antialias {
		narrowing = min(float64(scale), 1)
	}
	each = max(2*int(math.Ceil(min(radius/narrowing, maxSize))), 1)
	all = make([]tap, 0, size([]int{m, each}))
	for i := range m {
		at := float64(r.sourceCoordinate(i, n, m, scale))
		if r.mode == "nearest" {
			all = append(all, tap{min(max(int(r.nearest(at, scale)), 0), n-1), 1})
			continue
		}
		first, total := int(math.Floor(at))-each/2+1, 0.0
		for j := first; j < first+each; j++ {
			t := tap{min(max(j, 0), n-1), r.filter(float64(math.Abs(float64(j)-at) * narrowing))}
			if r.excludeOutside && t.index != j {
				t.weight = 0
			}
			all, total = append(all, t), total+t.weight
		}
		for j := i * each; j < len(all); j++ {
			all[j].weight /= total
		}
	}
	return each, all
}

func (r *resizing) nearest(at float64, scale float32) float64 {
	switch {
	case r.round == "round_prefer_floor":
		return math.Ceil(at - 0.5)
	case r.round == "round_prefer_ceil":
		return math.Floor(at + 0.5)
	case r.round == "floor" || r.round == "" && scale >= 1:
		return math.Floor(at)
	case r.round == "ceil" || r.round == "":
		return math.Ceil(at)
	}
	fail("nearest_mode %q is not supported", r.round)
	return 0
}
