package plan

import "slices"

func (c *call) pool() *value {
	x, mean, padded := c.arg(0), c.node.Op == "AveragePool", c.int("count_include_pad", 0) != 0
	y, spans := c.pooledWindows(x, mean, padded)
	// Before opset 19, onnxruntime always divides by the size of the whole kernel.
	if mean && padded && c.int("ceil_mode", 0) != 0 && c.opset >= 19 {
		return c.withoutOverhang(y, x.dims[2:], spans)
	}
	return y
}

// pooledWindows computes the maximum or the mean of each window that the node's attributes describe.
// If padded is set, the mean is that of the whole kernel, with zeros outside x.
func (c *call) pooledWindows(x *value, mean, padded bool) (*value, []span) {
	if x.rank() < 3 || x.rank() > 5 {
		fail("the input has %d axes, want three to five", x.rank())
	}
	kernel := c.ints("kernel_shape")
	if kernel == nil {
		fail("attribute kernel_shape is missing")
	}
	spans := c.spans(x.dims[2:], kernel)
	if x.rank() == 5 {
		return c.pooledDepth(x, spans, mean, padded), spans
	}
	return fromImage(c.pooled(asImage(x), windowOf(spans), mean, padded), x.rank()), spans
}

// withoutOverhang corrects the means of the windows that ceil_mode adds. Such a window extends beyond
// the padding, and that part of it does not count.
func (c *call) withoutOverhang(y *value, in []int, spans []span) *value {
	pads, auto := c.ints("pads"), c.text("auto_pad", "NOTSET")
	if auto != "NOTSET" && auto != "VALID" {
		return y
	}
	for i, s := range spans {
		room := s.before + in[i] - (s.out-1)*s.stride // from the start of the last window
		if pads != nil && auto == "NOTSET" {
			room += pads[len(in)+i]
		}
		if inside := (room + s.dilation - 1) / s.dilation; inside < s.kernel {
			factors := slices.Repeat([]float32{1}, size([]int{s.out}))
			factors[s.out-1] = float32(s.kernel) / float32(inside)
			y = c.binary("Mul", y, perChannel(floatConstant(factors, s.out), y.rank()-1-i))
		}
	}
	return y
}

// lpPool lowers LpPool and GlobalLpPool.
func (c *call) lpPool() *value {
	x, p := c.arg(0), c.int("p", 2)
	if p < 1 || x.rank() < 3 {
		fail("p must be positive (it is %d), and the input must have at least three axes (it has %d)", p, x.rank())
	}
	sums := c.applyNumber("Pow", c.apply("Abs", x), float64(p))
	if c.node.Op == "GlobalLpPool" {
		sums = c.reduce(reduceSum, sums, inOrder(x.rank())[2:])
	} else {
		means, _ := c.pooledWindows(sums, true, true)
		sums = c.applyNumber("Mul", means, float64(size(c.ints("kernel_shape"))))
	}
	return c.applyNumber("Pow", sums, 1/float64(p))
}
