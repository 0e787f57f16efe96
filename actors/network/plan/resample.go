package plan

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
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
	for name, only := range map[string]string{"keep_aspect_ratio_policy": "stretch"} {
		if how := c.text(name, only); how != only {
			fail("%s %q is not supported", name, how)
		}
	}
	if c.int("antialias", 0) != 0 {
		fail("antialias is not supported")
	}
	r := resizing{
		mode: c.text("mode", "nearest"), round: c.text("nearest_mode", "round_prefer_floor"), cubic: float64(c.float("cubic_coeff_a", -0.75)),
		transform: c.text("coordinate_transformation_mode", "half_pixel"), excludeOutside: c.int("exclude_outside", 0) != 0,
	}
	scales, sizes := c.scales(x)
	if c.node.Op == "Upsample" || c.opset < 11 {
		r.transform, r.round = "asymmetric", "floor"
	}
	if r.mode == "bilinear" {
		r.mode = "linear"
	}
	if r.transform == "tf_crop_and_resize" {
		fail("coordinate_transformation_mode %q is not supported", r.transform)
	}
	for a, d := range x.dims {
		m, scale := d, 1.0
		switch {
		case sizes != nil:
			m = sizes[a]
			scale = float64(m) / float64(d)
		case scales != nil:
			scale = scales[a]
			m = int(math.Floor(float64(d) * scale))
		}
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

// scales returns either the scale factors or the new sizes of all axes, whichever the node
// specifies.
func (c *call) scales(x *value) (scales []float64, sizes []int) {
	var list []float32
	if a := c.attribute("scales", onnx.Floats); a != nil {
		list = a.Floats
	} else if i := min(len(c.in)-1, 2); i > 0 && c.in[i] != nil {
		list = c.requireConstant(c.in[i], "scales").allFloats()
	}
	if len(c.in) == 4 && c.in[3] != nil {
		sizes = clampInts(c.requireConstant(c.in[3], "sizes").allInts())
	}
	axes := c.ints("axes")
	if axes == nil {
		axes = inOrder(x.rank())
	}
	if len(list) > 0 && sizes != nil || len(list) == 0 && sizes == nil || len(list)+len(sizes) != len(axes) {
		fail("the node has %d scales and %d sizes for %d axes, want either one scale or one size per axis", len(list), len(sizes), len(axes))
	}
	if sizes != nil {
		all := slices.Clone(x.dims)
		for i, a := range axes {
			all[axis(a, x.rank())] = sizes[i]
		}
		return nil, all
	}
	scales = slices.Repeat([]float64{1}, x.rank())
	for i, a := range axes {
		if scales[axis(a, x.rank())] = float64(list[i]); !(list[i] > 0 && list[i] < 1<<20) {
			fail("scales %v are out of range", list)
		}
	}
	return scales, nil
}

// resizing holds the attributes of a Resize or Upsample node.
type resizing struct {
	mode, round, transform string
	cubic                  float64
	excludeOutside         bool // elements outside the image get no weight
}

// sourceCoordinate returns the position in the input of output element i, for an axis that is
// resized from n to m elements.
func (r *resizing) sourceCoordinate(i, n, m int, scale float64) float64 {
	x, length := float64(i), float64(float64(n)*scale)
	switch r.transform {
	case "half_pixel", "half_pixel_symmetric":
		at := (x+0.5)/scale - 0.5
		if r.transform == "half_pixel_symmetric" {
			at += float64(n) / 2 * (1 - float64(m)/length)
		}
		return at
	case "pytorch_half_pixel":
		if m == 1 {
			return 0
		}
		return (x+0.5)/scale - 0.5
	case "align_corners":
		if length <= 1 {
			return 0
		}
		return x * float64(n-1) / (length - 1)
	case "asymmetric":
		return x / scale
	case "tf_half_pixel_for_nn":
		return (x + 0.5) / scale
	}
	fail("coordinate_transformation_mode %q is not supported", r.transform)
	return 0
}

func (r *resizing) taps(n, m int, scale float64) (each int, all []tap) {
	for i := range m {
		at := r.sourceCoordinate(i, n, m, scale)
		var taps []tap
		low := math.Floor(at)
		part := at - low
		switch r.mode {
		case "nearest":
			taps = []tap{{int(r.nearest(at)), 1}}
		case "linear":
			taps = []tap{{int(low), 1 - part}, {int(low) + 1, part}}
		case "cubic":
			a := r.cubic
			near := func(d float64) float64 { return ((a+2)*d-(a+3))*d*d + 1 }
			far := func(d float64) float64 { return ((a*d-5*a)*d+8*a)*d - 4*a }
			for j, w := range []float64{far(1 + part), near(part), near(1 - part), far(2 - part)} {
				taps = append(taps, tap{int(low) - 1 + j, w})
			}
		default:
			fail("mode %q is not supported", r.mode)
		}
		total := 0.0
		for j, t := range taps {
			if r.excludeOutside && (t.index < 0 || t.index >= n) {
				taps[j].weight = 0
			}
			taps[j].index = min(max(t.index, 0), n-1)
			total += taps[j].weight
		}
		for j := range taps {
			if r.excludeOutside {
				taps[j].weight /= total
			}
		}
		each, all = len(taps), append(all, taps...)
	}
	return each, all
}

func (r *resizing) nearest(at float64) float64 {
	switch r.round {
	case "round_prefer_floor":
		return math.Ceil(at - 0.5)
	case "round_prefer_ceil":
		return math.Floor(at + 0.5)
	case "floor":
		return math.Floor(at)
	case "ceil":
		return math.Ceil(at)
	}
	fail("nearest_mode %q is not supported", r.round)
	return 0
}
