package plan

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// window describes how a convolution or pooling kernel slides over a two-dimensional image.
type window struct {
	kernel, stride, dilation, before, out [2]int
}

// span describes how a kernel slides along one axis.
type span struct{ kernel, stride, dilation, before, out int }

// spans returns a span for each axis, from the attributes that convolutions and pooling operators
// share.
func (c *call) spans(in, kernel []int) []span {
	if len(kernel) != len(in) {
		fail("the kernel has %d axes, but the input has %d spatial axes", len(kernel), len(in))
	}
	each := func(name string, fallback int) []int {
		given := c.ints(name)
		if given == nil {
			return slices.Repeat([]int{fallback}, len(in))
		}
		if len(given) != len(in) {
			fail("attribute %s has %d values, want %d", name, len(given), len(in))
		}
		return given
	}
	strides, dilations, pads, auto := each("strides", 1), each("dilations", 1), c.ints("pads"), c.text("auto_pad", "NOTSET")
	if pads != nil && len(pads) != 2*len(in) {
		fail("attribute pads has %d values, want %d", len(pads), 2*len(in))
	}
	out := make([]span, len(in))
	for i, n := range in {
		s, d, k := strides[i], dilations[i], kernel[i]
		before, after := 0, 0
		if pads != nil && auto == "NOTSET" {
			before, after = pads[i], pads[i+len(in)]
		}
		if s < 1 || d < 1 || k < 1 || before < 0 || after < 0 || max(s, d, k, before, after) > 1<<16 {
			fail("the kernel size, strides, dilations or pads are out of range")
		}
		reach := (k-1)*d + 1
		switch auto {
		case "NOTSET", "VALID":
		case "SAME_UPPER", "SAME_LOWER":
			total := max(((n+s-1)/s-1)*s+reach-n, 0)
			before, after = total/2, total-total/2
			if auto == "SAME_LOWER" {
				before, after = after, before
			}
		default:
			fail("auto_pad %q is not supported", auto)
		}
		extent := n + before + after - reach
		if extent < 0 {
			fail("a kernel of size %d does not fit an axis of size %d", reach, n)
		}
		out[i] = span{k, s, d, before, extent/s + 1}
		// With ceil_mode, add a window for the remaining elements, unless it would start past the
		// end of the image.
		if c.int("ceil_mode", 0) != 0 && extent%s != 0 && out[i].out*s < n+before {
			out[i].out++
		}
	}
	return out
}

// windowOf combines one or two spans into a window. A one-dimensional input is treated as an image
// with a single row.
func windowOf(spans []span) (w window) {
	if len(spans) < 2 {
		spans = append([]span{{1, 1, 1, 0, 1}}, spans...)
	}
	for i, s := range spans {
		w.kernel[i], w.stride[i], w.dilation[i], w.before[i], w.out[i] = s.kernel, s.stride, s.dilation, s.before, s.out
	}
	return w
}

func (c *call) window(in, kernel []int) window {
	if len(in) < 1 || len(in) > 2 {
		fail("the input has %d spatial axes, but only one or two are supported", len(in))
	}
	return windowOf(c.spans(in, kernel))
}

// asImage returns a view of a value with three or four axes as batch, channels, height and width.
func asImage(v *value) *value {
	switch v.rank() {
	case 4:
		return v
	case 3:
		return v.view([]int{v.dims[0], v.dims[1], 1, v.dims[2]}, []int{v.strides[0], v.strides[1], 0, v.strides[2]}, 0)
	}
	fail("the input has %d axes, want three or four", v.rank())
	return nil
}

// fromImage is the inverse of asImage.
func fromImage(v *value, rank int) *value {
	if rank == 4 {
		return v
	}
	return v.view([]int{v.dims[0], v.dims[1], v.dims[3]}, []int{v.strides[0], v.strides[1], v.strides[3]}, 0)
}

func (c *call) conv() *value {
	x, w := c.arg(0), c.requireConstant(c.arg(1), "weights")
	if w.rank() != x.rank() || w.rank() < 3 {
		fail("the input has %d axes, but the weights have %d", x.rank(), w.rank())
	}
	if k := c.ints("kernel_shape"); k != nil && !slices.Equal(k, w.dims[2:]) {
		fail("kernel_shape %v does not match weights of shape %v", k, w.dims)
	}
	if x.rank() == 5 {
		return c.biased(c.convolveDepth(x, c.decode(w), c.int("group", 1), c.spans(x.dims[2:], w.dims[2:])))
	}
	win := c.window(x.dims[2:], w.dims[2:])
	return c.biased(fromImage(c.convolve(asImage(x), asImage(w), c.int("group", 1), win), x.rank()))
}

// biased adds the node's optional third input to each channel of y.
func (c *call) biased(y *value) *value {
	bias := c.optional(2)
	if bias == nil {
		return y
	}
	if bias.rank() != 1 || bias.dims[0] != y.dims[1] {
		// Some versions of PyTorch's dynamo exporter give two convolutions of one input the same bias.
		fail("a bias of shape %v does not match %d channels: export the network again, in PyTorch with dynamo=False", bias.dims, y.dims[1])
	}
	return c.binary("Add", y, perChannel(bias, y.rank()))
}

// perChannel returns a view of a one-dimensional value that broadcasts along axis 1 of a value of
// the given rank.
func perChannel(v *value, rank int) *value {
	dims, strides := slices.Repeat([]int{1}, rank-1), make([]int, rank-1)
	dims[0], strides[0] = v.dims[0], v.strides[0]
	return v.view(dims, strides, 0)
}

func (b *builder) convolve(x, w *value, groups int, win window) *value {
	in, out, each := x.dims[1], w.dims[0], w.dims[1]
	if groups < 1 || each*groups != in || out%groups != 0 || out == 0 {
		fail("weights of shape %v in %d groups do not match an input of %d channels", w.dims, groups, in)
	}
	taps := win.kernel[0] * win.kernel[1]
	if taps*each > maxTerms || win.kernel[0] > 64 || win.kernel[1] > 4096 {
		fail("each output is a sum of %d terms, but at most %d are supported, from a kernel of at most 64x4096", taps*each, maxTerms)
	}
	x = b.arranged(x, channelsLast(4))
	y := b.newValue(onnx.Float32, []int{x.dims[0], out, win.out[0], win.out[1]}, channelsLast(4))
	depthwise := groups == in && out == in && in > 1 && fitsBand(win)
	f := &foldableWeights{convolution: true}
	var numbers []float32
	if w.stored != nil && !depthwise {
		f.panels = storedPanels{w: w, groups: groups}
		f.largest = derive[float64, int64](nil, "largest", w, nil, w.stored.largestMagnitude)
	} else {
		numbers = w.allFloats()
		f.largest = largestMagnitude(numbers)
	}
	f.scale, f.bias = identityScale(out)
	weight := func(o, tap, c int) float64 { return float64(numbers[(o*each+c)*taps+tap]) * f.scale[o] }
	if depthwise { // every channel has its own kernel
		f.pack = func(_, bias []float64) (weights, biases []float32) {
			wide := (out + 3) &^ 3
			weights, biases = make([]float32, taps*wide), make([]float32, wide)
			for o := range out {
				biases[o] = float32(bias[o])
				for t := range taps {
					weights[t*wide+o] = float32(weight(o, t, 0))
				}
			}
			return append(weights, 0, 0, 0, 0), append(biases, 0, 0, 0, 0)
		}
	} else {
		f.pack = func(_, bias []float64) ([]float32, []float32) {
			return packPanels(groups, out, taps, each, weight, bias)
		}
	}
	args := []arg{b.operand(x), {}, {}, {in: y.in}}
	args = append(args, words(x.dims[0], x.dims[2], x.dims[3], in, win.kernel[0], win.kernel[1], win.stride[0], win.stride[1],
		win.before[0], win.before[1], win.dilation[0], win.dilation[1], win.out[0], win.out[1], out, groups, int(boolToInt(depthwise)))...)
	s := b.emit(stepConvolve, y.in, args...).withActivation()
	s.setWeights(f)
	s.tiling = chooseTiling(x.dims[0], in, out, groups, win)
	b.operations += 2 * int64(size(y.dims)) * int64(taps*each)
	if !depthwise {
		b.addPanelWork(size(y.dims)/out*groups, out/groups, taps, each)
	}
	return y
}

// fitsBand reports whether the image rows that a depthwise convolution needs at once fit in its
// scratch buffer. See convolve_deep in c/depthwise.h of package interpreter.
func fitsBand(w window) bool {
	wide := ((w.out[1]+3)&^3-1)*w.stride[1] + (w.kernel[1]-1)*w.dilation[1] + 1
	return wide*((w.kernel[0]-1)*w.dilation[0]+1)*panel <= bandSize
}

const bandSize = 1 << 15

func (c *call) batchNorm() *value {
	if c.int("training_mode", 0) != 0 || c.opset < 7 && c.int("is_test", 0) == 0 {
		fail("the node is in training mode: export the network for inference")
	}
	if c.int("spatial", 1) != 1 {
		fail("attribute spatial must be 1")
	}
	x := c.arg(0)
	if x.rank() < 2 {
		fail("the input has %d axes, want at least two", x.rank())
	}
	var p [4][]float32
	for i := range p {
		v := c.requireConstant(c.arg(i+1), "parameters")
		if v.rank() != 1 || v.dims[0] != x.dims[1] {
			fail("parameters of shape %v do not match %d channels", v.dims, x.dims[1])
		}
		p[i] = v.allFloats()
	}
	scale, shift := make([]float32, x.dims[1]), make([]float32, x.dims[1])
	epsilon := float64(c.float("epsilon", 1e-5))
	for i := range scale {
		s := float64(p[0][i]) / math.Sqrt(float64(p[3][i])+epsilon)
		scale[i], shift[i] = float32(s), float32(float64(p[1][i])-float64(float64(p[2][i])*s))
	}
	x = c.binary("Mul", x, perChannel(floatConstant(scale, len(scale)), x.rank()))
	return c.binary("Add", x, perChannel(floatConstant(shift, len(shift)), x.rank()))
}
