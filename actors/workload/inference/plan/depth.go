package plan

// convolveDepth lowers a three-dimensional convolution to a two-dimensional one. The depth slices
// under the kernel become additional input channels.
func (b *builder) convolveDepth(x, w *value, groups int, spans []span) *value {
	n, in, depth, height, width := x.dims[0], x.dims[1], x.dims[2], x.dims[3], x.dims[4]
	d := spans[0]
	dims, order := []int{n, d.out, in, d.kernel, height, width}, []int{0, 1, 4, 5, 2, 3}
	layers := b.filled(0, dims, order)
	for k := range d.kernel {
		first := 0 // first output whose depth slice is inside the input
		at := func(i int) int { return i*d.stride + k*d.dilation - d.before }
		for first < d.out && at(first) < 0 {
			first++
		}
		end := first
		for end < d.out && at(end) < depth {
			end++
		}
		if end == first {
			continue
		}
		shape := []int{n, end - first, in, height, width}
		s, t := x.strides, layers.strides
		from := x.view(shape, []int{s[0], s[2] * d.stride, s[1], s[3], s[4]}, at(first)*s[2])
		b.copyTo(layers.view(shape, []int{t[0], t[1], t[2], t[4], t[5]}, first*t[1]+k*t[3]), from)
	}
	image := []int{n * d.out, in * d.kernel, height, width}
	out, each := w.dims[0], w.dims[1]*d.kernel
	weights := floatConstant(w.allFloats(), out, each, w.dims[3], w.dims[4])
	y := b.convolve(layers.view(image, packed(image, channelsLast(4)), 0), weights, groups, windowOf(spans[1:]))
	return splitDepth(y, n, d.out)
}

// splitDepth splits the batch axis of y, which holds depth consecutive images for each of n samples,
// into a batch axis and a depth axis.
func splitDepth(y *value, n, depth int) *value {
	s := y.strides
	return y.view([]int{n, y.dims[1], depth, y.dims[2], y.dims[3]}, []int{depth * s[0], s[1], s[0], s[2], s[3]}, 0)
}

// pooledDepth lowers three-dimensional pooling. It pools each image and then pools along the depth
// axis.
func (b *builder) pooledDepth(x *value, spans []span, mean, padded bool) *value {
	n, in, depth := x.dims[0], x.dims[1], x.dims[2]
	x = b.arranged(x, channelsLast(5))
	images := []int{n * depth, in, x.dims[3], x.dims[4]}
	y := b.markShared(b.pooled(x.view(images, packed(images, channelsLast(4)), 0), windowOf(spans[1:]), mean, padded))
	height, width, d := y.dims[2], y.dims[3], spans[0]
	rows := []int{n, in, depth, height * width}
	win := windowOf([]span{d, {1, 1, 1, 0, height * width}})
	y = b.pooled(y.view(rows, packed(rows, channelsLast(4)), 0), win, mean, padded)
	out := []int{n, in, d.out, height, width}
	return y.view(out, packed(out, channelsLast(5)), 0)
}
