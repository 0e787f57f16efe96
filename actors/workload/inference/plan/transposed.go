package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// convTranspose lowers ConvTranspose as an ordinary convolution over the input with zeros inserted
// between its pixels.
func (c *call) convTranspose() *value {
	x, w := asImage(c.arg(0)), asImage(c.requireConstant(c.arg(1), "weights"))
	rank, groups := c.arg(0).rank(), c.int("group", 1)
	if w.dims[0] != x.dims[1] || groups < 1 || w.dims[0]%groups != 0 || c.arg(1).rank() != rank {
		fail("weights of shape %v in %d groups do not match an input of %d channels", w.dims, groups, x.dims[1])
	}
	first := 4 - rank // number of spatial axes that asImage added
	two := func(name string, fallback int) [2]int {
		v := [2]int{fallback, fallback}
		given := c.ints(name)
		if given != nil && len(given) != rank-2 {
			fail("attribute %s has %d values, want %d", name, len(given), rank-2)
		}
		copy(v[first:], given)
		return v
	}
	stride, dilation, extra := two("strides", 1), two("dilations", 1), two("output_padding", 0)
	if first == 1 {
		extra[0] = 0
	}
	pads, auto, want := c.ints("pads"), c.text("auto_pad", "NOTSET"), two("output_shape", 0)
	if pads != nil && len(pads) != 2*(rank-2) {
		fail("attribute pads has %d values, want %d", len(pads), 2*(rank-2))
	}
	win := window{stride: [2]int{1, 1}, dilation: dilation}
	spread := slices.Clone(x.dims)
	for i := range 2 {
		k, s, n := w.dims[2+i], stride[i], x.dims[2+i]
		if s < 1 || dilation[i] < 1 || extra[i] < 0 || max(s, dilation[i], extra[i]) > 1<<12 {
			fail("the strides, dilations or output_padding are out of range")
		}
		reach := (k-1)*dilation[i] + 1
		before, after := 0, 0
		full := (n-1)*s + reach + extra[i]
		if want[i] == 0 && (auto == "SAME_UPPER" || auto == "SAME_LOWER") {
			want[i] = n * s
		}
		switch {
		case i < first:
		case want[i] > 0:
			total := max(full-want[i], 0)
			if before, after = total-total/2, total/2; auto == "SAME_UPPER" {
				before, after = after, before
			}
			full = want[i] + total
		case pads != nil:
			before, after = pads[i-first], pads[i-first+rank-2]
		}
		win.kernel[i], win.out[i], spread[2+i] = k, full-before-after, (n-1)*s+1
		if win.before[i] = reach - 1 - before; win.out[i] < 1 || win.before[i] < 0 {
			fail("the pads are too large for the kernel")
		}
	}
	if groups == 1 && rank == 4 && blocksDoNotOverlap(w, stride, win, x.dims) {
		return c.biased(c.transposeByBlocks(x, w))
	}
	if size(spread) != size(x.dims) {
		zeroes := c.filled(0, spread, channelsLast(4))
		s := slices.Clone(zeroes.strides)
		s[2], s[3] = s[2]*stride[0], s[3]*stride[1]
		c.copyTo(zeroes.view(x.dims, s, 0), x)
		x = zeroes
	}
	return c.biased(fromImage(c.convolve(x, flipWeights(w, groups), groups, win), rank))
}

// blocksDoNotOverlap reports whether each input pixel produces its own block of output pixels,
// which is the case when the kernel size equals the stride and there is no padding or dilation.
func blocksDoNotOverlap(w *value, stride [2]int, win window, in []int) bool {
	return stride == win.kernel && win.dilation == [2]int{1, 1} && w.dims[0] <= maxTerms &&
		win.out == [2]int{in[2] * stride[0], in[3] * stride[1]} && win.before == [2]int{stride[0] - 1, stride[1] - 1}
}

// transposeByBlocks lowers a transposed convolution whose blocks do not overlap. A matrix product
// computes the block for each pixel, and a second step interleaves the blocks.
func (b *builder) transposeByBlocks(x, w *value) *value {
	in, out, kh, kw := w.dims[0], w.dims[1], w.dims[2], w.dims[3]
	taps, all := kh*kw, w.allFloats()
	n, h, width := x.dims[0], x.dims[2], x.dims[3]
	f := &foldableWeights{convolution: true, largest: largestMagnitude(all)}
	f.scale, f.bias = identityScale(out)
	f.pack = func(scale, bias []float64) ([]float32, []float32) {
		weight := func(o, _, c int) float64 { return float64(all[(c*out+o%out)*taps+o/out]) * scale[o%out] }
		return packPanels(1, out*taps, 1, in, weight, slices.Repeat(bias, taps))
	}
	rows := b.arranged(x, channelsLast(4)).view([]int{n * h * width, in}, []int{in, 1}, 0)
	y := b.denseWithWeights(rows, []int{in, out * taps}, f)
	// The channels of the matrix product are not those of the final result, so later operations are
	// folded through the interleaving step instead.
	y.in.producer.foldInto = nil
	y = b.markShared(y.view([]int{n, h, width, kh, kw, out}, rowMajor([]int{n, h, width, kh, kw, out}), 0))
	order := []int{0, 1, 3, 2, 4, 5}
	y = y.view(pick(y.dims, order), pick(y.strides, order), 0)
	laid := b.combinedIn(inOrder(6), combineFirst, y, y)
	laid.in.producer.foldInto = f
	dims := []int{n, out, h * kh, width * kw}
	return laid.view(dims, packed(dims, channelsLast(4)), 0)
}

// flipWeights converts the weights of a transposed convolution into those of an ordinary one, by
// swapping the channel axes and reversing the kernel.
func flipWeights(w *value, groups int) *value {
	in, each, h, width := w.dims[0]/groups, w.dims[1], w.dims[2], w.dims[3]
	from, to := w.allFloats(), make([]float32, size(w.dims))
	for g := range groups {
		for i := range in {
			for o := range each {
				for t := range h * width {
					to[((g*each+o)*in+i)*h*width+h*width-1-t] = from[((g*in+i)*each+o)*h*width+t]
				}
			}
		}
	}
	return floatConstant(to, groups*each, in, h, width)
}

// filled returns a new value in which every element is f.
func (b *builder) filled(f float32, dims, order []int) *value {
	out := b.newValue(onnx.Float32, dims, order)
	// Later steps overwrite parts of the buffer, so no operation may be fused into the step that
	// fills it.
	out.in.shared = true
	b.copyTo(out, scalar(f).broadcastTo(dims))
	return out
}
