package plan

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// panel is the number of output channels that a convolution or matrix product computes at once.
const panel = 8

// addPanelWork accounts for the work of a product that its operations omit, and that dominates if it
// has few columns: the unused columns of its last panel, and finding the input of each kernel tap.
func (b *builder) addPanelWork(rows, columns, taps, termsPerTap int) {
	const productsPerWork = 12
	b.work += int64(rows) * int64(taps) * int64(productsPerWork+(padded(columns)-columns)*termsPerTap) / productsPerWork
}

// packPanels lays out weights and biases as the C program reads them, in sets of [panel] output
// channels. The function w returns the weight for an output channel, a tap (a position in the
// convolution kernel) and an input channel.
func packPanels(groups, out, taps, in int, w func(o, tap, c int) float64, bias []float64) (weights, biases []float32) {
	each := out / groups
	wide := (each + panel - 1) / panel * panel
	weights = make([]float32, 0, groups*wide*taps*in)
	for g := range groups {
		for p := 0; p < each; p += panel {
			for t := range taps {
				for c := range in {
					for j := range panel {
						x := 0.0
						if p+j < each {
							x = w(g*each+p+j, t, c)
						}
						weights = append(weights, float32(x))
					}
				}
			}
		}
	}
	return weights, packBiases(groups, bias)
}

func packBiases(groups int, bias []float64) []float32 {
	return packChannels(groups, len(bias), func(o int) float32 { return float32(bias[o]) })
}

// pack adds the weights of all convolutions and matrix products to the plan. It runs last, when no
// more operations can be folded into them.
func (b *builder) pack() {
	for _, s := range b.steps {
		f := s.weights
		switch {
		case f == nil:
			continue
		case f.panels.w != nil:
			f.weights.deferred = f.panels.floats(f.scale)
			f.biases = packBiases(f.panels.groups, f.bias)
			s.narrow = f.panels.narrowFloats(f.scale)
		case f.pack != nil:
			p := derive(b.cache, "dense", f.matrix, [][]float64{f.scale, f.bias}, func() packedWeights {
				return newPacked(f.pack(f.scale, f.bias))
			})
			f.weights.numbers = p.weights
			f.biases = p.biases
			f.pack = nil // The closure holds the unpacked weights.
			f.matrix = nil
		}
		s.args[weightsArg] = b.blockAt(f.weights)
		s.args[biasesArg] = b.constantAt(f.biases)
	}
}

func identityScale(n int) (scale, bias []float64) {
	return slices.Repeat([]float64{1}, n), make([]float64, n)
}

// largestMagnitude returns the largest absolute value in v, or NaN if v contains one.
func largestMagnitude(v []float32) float64 {
	var largest uint32
	for _, x := range v {
		largest = max(largest, math.Float32bits(x)&^(1<<31))
	}
	return float64(math.Float32frombits(largest))
}

// maxTerms limits the number of terms in the sum for one output element.
const maxTerms = 1 << 15

// dense multiplies the last axis of x by a constant matrix. It is lowered as a 1x1 convolution.
func (b *builder) dense(x, w *value) *value { return b.denseWithWeights(x, w.dims, denseWeights(w)) }

func denseWeights(w *value) *foldableWeights {
	k, n := w.dims[0], w.dims[1]
	f := &foldableWeights{matrix: w}
	if w.stored != nil {
		f.panels = storedPanels{w: transposed(w), groups: 1}
	}
	f.scale, f.bias = identityScale(n)
	f.pack = func(scale, bias []float64) ([]float32, []float32) {
		all := w.allFloats()
		return packPanels(1, n, 1, k, func(o, _, c int) float64 { return float64(all[c*n+o]) * scale[o] }, bias)
	}
	return f
}

// denseWithWeights is like dense but takes prepared weights. Several steps may share them, provided
// that nothing is folded into them.
func (b *builder) denseWithWeights(x *value, shape []int, f *foldableWeights) *value {
	k, n := shape[0], shape[1]
	if x.dims[x.rank()-1] != k {
		fail("shapes %v and %v are incompatible", x.dims, shape)
	}
	if k < 1 || k > maxTerms {
		fail("each output is a sum of %d terms, but only 1 to %d are supported", k, maxTerms)
	}
	order := inOrder(x.rank())
	x = b.arranged(x, order)
	dims := append(slices.Clone(x.dims[:x.rank()-1]), n)
	if size(dims) == 0 {
		fail("the result has the empty shape %v", dims)
	}
	y := b.newValue(onnx.Float32, dims, order)
	rows := size(dims[:len(dims)-1])
	args := append([]arg{b.operand(x), {}, {}, {in: y.in}}, words(1, 1, rows, k, 1, 1, 1, 1, 0, 0, 1, 1, 1, rows, n, 1, 0)...)
	b.emit(stepConvolve, y.in, args...).withActivation().setWeights(f)
	b.operations += 2 * int64(size(dims)) * int64(k)
	b.addPanelWork(rows, n, 1, k)
	return y
}

func (c *call) gemm() *value {
	x, y := c.arg(0), c.arg(1)
	if x.rank() != 2 || y.rank() != 2 {
		fail("the inputs have %d and %d axes, want two each", x.rank(), y.rank())
	}
	if c.int("transA", 0) != 0 {
		x = transposed(x)
	}
	if c.int("transB", 0) != 0 {
		y = transposed(y)
	}
	out := c.product(x, y)
	if alpha := c.float("alpha", 1); alpha != 1 {
		out = c.binary("Mul", out, scalar(alpha))
	}
	if z := c.optional(2); z != nil {
		if beta := c.float("beta", 1); beta != 1 {
			z = c.binary("Mul", z.asFloats(), scalar(beta))
		}
		out = c.binary("Add", out, z)
	}
	return out
}

func transposed(v *value) *value {
	return v.view([]int{v.dims[1], v.dims[0]}, []int{v.strides[1], v.strides[0]}, 0)
}

func (c *call) matMul() *value { return c.product(c.arg(0), c.arg(1)) }

// product lowers a matrix product, broadcasting all axes except the last two.
func (b *builder) product(x, y *value) *value {
	if x.rank() == 0 || y.rank() == 0 {
		fail("the inputs must be vectors or matrices, not scalars")
	}
	row, column := x.rank() == 1, y.rank() == 1
	if row {
		x = x.view([]int{1, x.dims[0]}, []int{0, x.strides[0]}, 0)
	}
	if column {
		y = y.view([]int{y.dims[0], 1}, []int{y.strides[0], 0}, 0)
	}
	var out *value
	if y.constant() && y.rank() == 2 && !x.constant() {
		out = b.dense(x, y)
	} else {
		out = b.multiply(x, y)
	}
	r := out.rank()
	dims, strides := slices.Clone(out.dims), slices.Clone(out.strides)
	if column {
		dims, strides = dims[:r-1], strides[:r-1]
	}
	if row {
		dims, strides = slices.Delete(dims, r-2, r-1), slices.Delete(strides, r-2, r-1)
	}
	if len(dims) == r {
		return out
	}
	return out.view(dims, strides, 0)
}

// multiply lowers a general matrix product. The C program rearranges the right operand into a
// scratch buffer at run time.
func (b *builder) multiply(x, y *value) *value {
	r, q := x.rank(), y.rank()
	m, k, n := x.dims[r-2], x.dims[r-1], y.dims[q-1]
	if y.dims[q-2] != k {
		fail("shapes %v and %v are incompatible", x.dims, y.dims)
	}
	if k < 1 || k > maxTerms {
		fail("each output is a sum of %d terms, but only 1 to %d are supported", k, maxTerms)
	}
	batch := broadcast(x.dims[:r-2], y.dims[:q-2])
	if size(batch)*m*n == 0 {
		fail("the result has the empty shape %v", append(slices.Clone(batch), m, n))
	}
	// Give each operand a single stride between its matrices, which is 0 if one matrix is
	// broadcast.
	even := func(v *value, rows, columns int) (*value, int) {
		if size(v.dims) == rows*columns {
			return b.arranged(v, inOrder(v.rank())), 0
		}
		full := append(slices.Clone(batch), rows, columns)
		return b.arranged(v.broadcastTo(full), inOrder(len(full))), rows * columns
	}
	x, xs := even(x, m, k)
	y, ys := even(y, k, n)
	out := b.newValue(onnx.Float32, append(slices.Clone(batch), m, n), inOrder(len(batch)+2))
	scratch := &buffer{size: (n + panel - 1) / panel * panel * k}
	b.emit(stepMultiply, out.in, append([]arg{b.operand(x), b.operand(y), {in: out.in}, {in: scratch}},
		words(size(batch), m, k, n, xs, ys)...)...).withActivation()
	b.operations += 2 * int64(size(out.dims)) * int64(k)
	b.addPanelWork(size(batch)*m, n, 1, k)
	b.work += int64(size(batch)) * int64(stepWork+scratch.size/4) // Each matrix y is first packed into panels.
	return out
}
