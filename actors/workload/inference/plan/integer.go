package plan

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// integerProduct describes a convolution or matrix product of quantised values with constant
// weights. Its sums are 32-bit integers, so they do not depend on the order of the additions.
type integerProduct struct {
	zero        *value  // zero point of the input; need not be constant
	w           *value  // weights, by output channel, input channel and kernel position
	weightZeros []int64 // per output channel
	bias        []int64 // per output channel; may be nil
	to          *requantization
}

// requantization converts sums to quantised values. Each sum is multiplied by the factor for its
// output channel, rounded, and offset by the zero point.
type requantization struct {
	by   []float32
	zero float32
	kind onnx.Type
}

// intsPerChannel returns an integer for each of n channels. It broadcasts a single value, and
// returns zeros if v is nil.
func intsPerChannel(v *value, n int) []int64 {
	if v == nil {
		return make([]int64, n)
	}
	all := v.allInts()
	if len(all) == 1 {
		return slices.Repeat(all, n)
	}
	if len(all) != n {
		fail("%d zero points or biases do not match %d channels", len(all), n)
	}
	return all
}

func floatsPerChannel(v *value, n int) []float32 {
	all := v.allFloats()
	if len(all) == 1 {
		return slices.Repeat(all, n)
	}
	if len(all) != n {
		fail("%d scales do not match %d channels", len(all), n)
	}
	return all
}

// maxExactInt is the limit up to which float32 represents every integer exactly.
const maxExactInt = 1 << 24

// maxSum returns the largest possible magnitude of a sum, given that inputs differ from their zero
// point by at most 255.
func (q *integerProduct) maxSum() (largest int64) {
	for o, sum := range q.magnitudes() {
		sum *= 255
		if q.bias != nil {
			sum += max(q.bias[o], -q.bias[o])
		}
		largest = max(largest, sum)
	}
	return largest
}

// isStored reports whether the weights are a stored constant of 8-bit integers.
func (q *integerProduct) isStored() bool { return q.w.stored != nil && q.w.kind.Whole() }

// magnitudes returns, for each output channel, the sum of the distances of its weights from its zero point.
func (q *integerProduct) magnitudes() []int64 {
	if q.isStored() {
		return storedPanels{w: q.w}.magnitudes(q.weightZeros)
	}
	sums := make([]int64, q.w.dims[0])
	n := size(q.w.dims[1:])
	for i, w := range q.w.allInts() {
		distance := w - q.weightZeros[i/n]
		sums[i/n] += max(distance, -distance)
	}
	return sums
}

// convolveQuantized lowers a quantised convolution of an image with four axes.
func (b *builder) convolveQuantized(x *value, q *integerProduct, groups int, win window) *value {
	in, out, per := x.dims[1], q.w.dims[0], q.w.dims[1]
	if groups < 1 || per*groups != in || out%groups != 0 || out == 0 {
		fail("weights of shape %v in %d groups do not match an input of %d channels", q.w.dims, groups, in)
	}
	taps := win.kernel[0] * win.kernel[1]
	if taps*per > maxTerms || win.kernel[0] > 64 || win.kernel[1] > 4096 {
		fail("each output is a sum of %d terms, but at most %d are supported, from a kernel of at most 64x4096", taps*per, maxTerms)
	}
	// A depthwise convolution is faster in float32, and is exact as long as every sum stays below
	// maxExactInt.
	if groups == in && per == 1 && !b.integerSums && q.maxSum() < maxExactInt {
		return b.convolveInFloats(x, q, groups, win)
	}
	x = b.arranged(x, channelsLast(4))
	y := b.newValue(onnx.Int32, []int{x.dims[0], out, win.out[0], win.out[1]}, channelsLast(4))
	b.emitIntegerProduct(x, y, q, words(x.dims[0], x.dims[2], x.dims[3], in, win.kernel[0], win.kernel[1], win.stride[0], win.stride[1],
		win.before[0], win.before[1], win.dilation[0], win.dilation[1], win.out[0], win.out[1], out, groups, 0))
	b.operations += int64(size(y.dims)) * int64(taps*per)
	return y
}

// denseQuantized multiplies the last axis of x by a constant quantised matrix.
func (b *builder) denseQuantized(x *value, q *integerProduct) *value {
	n, k := q.w.dims[0], q.w.dims[1]
	if x.rank() < 1 || x.dims[x.rank()-1] != k {
		fail("shapes %v and %v are incompatible", x.dims, []int{k, n})
	}
	if k < 1 || k > maxTerms {
		fail("each output is a sum of %d terms, but only 1 to %d are supported", k, maxTerms)
	}
	x = b.arranged(x, inOrder(x.rank()))
	dims := append(slices.Clone(x.dims[:x.rank()-1]), n)
	if size(dims) == 0 {
		fail("the result has the empty shape %v", dims)
	}
	y := b.newValue(onnx.Int32, dims, inOrder(len(dims)))
	rows := size(dims[:len(dims)-1])
	b.emitIntegerProduct(x, y, q, words(1, 1, rows, k, 1, 1, 1, 1, 0, 0, 1, 1, 1, rows, n, 1, 0))
	b.operations += int64(size(dims)) * int64(k)
	return y
}

// emitIntegerProduct emits the step for q. The shape argument holds the sizes, strides and padding,
// in the order of the arguments of a convolution step.
func (b *builder) emitIntegerProduct(x, y *value, q *integerProduct, shape []arg) {
	if x.kind != onnx.Uint8 && x.kind != onnx.Int8 {
		fail("the input has type %s, but must be quantised to 8 bits", x.kind)
	}
	in := shape[3].n
	groups := shape[15].n
	parameters := [][]int64{q.weightZeros, q.bias, {int64(groups)}}
	var weights weightBlock
	var narrow *narrowForm
	if q.isStored() {
		panels := storedPanels{w: q.w, groups: groups}
		weights.deferred = panels.pairs(q.weightZeros, 0, 2)
		narrow = panels.narrowPairs(weights.deferred, q.weightZeros)
	} else {
		weights.numbers = derive(b.cache, "integer product", q.w, parameters, func() []float32 {
			return q.packWeights(groups)
		})
	}
	args := append([]arg{b.operand(x), b.blockAt(weights), b.constantAt(q.packBiases(groups)), {in: y.in}}, shape...)
	s := b.emit(stepIntegerProduct, y.in, args...).withActivation()
	s.narrow = narrow
	zero := q.zero
	if zero == nil {
		zero = scalar(0)
	}
	s.args = append(s.args, b.operand(zero.asFloats()))
	// The program converts the input to pairs of 16-bit channels in a scratch buffer.
	pairs := arg{in: &buffer{size: size(x.dims) / in * groups * ((in/groups + 1) / 2)}}
	if q.to == nil {
		s.args = append(s.args, word(0), word(0), word(0), word(0), word(0), pairs)
		y.largestSum = derive(b.cache, "largest sum", q.w, parameters, q.maxSum)
		return
	}
	least, span := quantizedRange(q.to.kind)
	factors := packChannels(groups, len(q.to.by), func(o int) float32 { return q.to.by[o] })
	s.args = append(s.args, word(1), b.constantAt(factors), bits(q.to.zero), bits(least), bits(least+span), pairs)
	s.act = 0 // nothing can be fused after the rounding
	y.kind = q.to.kind
}

func padded(n int) int { return (n + panel - 1) / panel * panel }

// packWeights returns the weights in the layout of packPanels. Each word holds the 16-bit
// weights of two adjacent input channels.
func (q *integerProduct) packWeights(groups int) (weights []float32) {
	out, in := q.w.dims[0]/groups, q.w.dims[1]
	taps, all := size(q.w.dims[2:]), q.w.allInts()
	for g := range groups {
		for p := 0; p < out; p += panel {
			for t := range taps {
				for c := 0; c < in; c += 2 {
					for j := range panel {
						pair := uint32(0)
						if o := g*out + p + j; p+j < out {
							pair = uint32(uint16(all[(o*in+c)*taps+t] - q.weightZeros[o]))
							if c+1 < in {
								pair |= uint32(uint16(all[(o*in+c+1)*taps+t]-q.weightZeros[o])) << 16
							}
						}
						weights = append(weights, math.Float32frombits(pair))
					}
				}
			}
		}
	}
	return weights
}

// packBiases returns the biases as 32-bit integers.
func (q *integerProduct) packBiases(groups int) []float32 {
	return packChannels(groups, q.w.dims[0], func(o int) float32 {
		if q.bias == nil {
			return 0
		}
		return math.Float32frombits(uint32(q.bias[o]))
	})
}

// convolveInFloats is like convolveQuantized but uses float32. The caller must ensure that every
// sum is exact in float32.
func (b *builder) convolveInFloats(x *value, q *integerProduct, groups int, win window) *value {
	if q.zero != nil {
		x = b.combined(binaryCodes["Sub"], x, q.zero)
	}
	w := make([]float32, size(q.w.dims))
	n := len(w) / q.w.dims[0]
	for i, v := range q.w.allInts() {
		w[i] = float32(v - q.weightZeros[i/n])
	}
	y := b.convolve(x, floatConstant(w, q.w.dims...), groups, win)
	f := y.in.producer.foldInto
	for o, v := range q.bias {
		f.bias[o] = float64(v)
	}
	y.in.producer.foldInto = nil // folding later operations into the weights would change the rounding
	if y.kind = onnx.Int32; q.to == nil {
		y.largestSum = q.maxSum()
		return y
	}
	by := floatConstant(q.to.by, len(q.to.by), 1, 1)
	return b.rounded(b.combined(binaryCodes["Mul"], y, by), scalar(q.to.zero), q.to.kind)
}

// offsetSums adds a constant to quantised sums, or subtracts it, with a float32 step, which a GPU can
// also run. It returns nil for other operations, and if the result might not be exact.
func (b *builder) offsetSums(op string, x, y *value) *value {
	if op == "Add" && x.constant() {
		x, y = y, x
	}
	if op != "Add" && op != "Sub" || x.largestSum == 0 || x.kind != onnx.Int32 || y.ints == nil || size(y.dims) == 0 {
		return nil
	}
	offsets := y.allInts()
	largest := x.largestSum + max(slices.Max(offsets), -slices.Min(offsets))
	if largest > maxExactInt {
		return nil
	}
	out := b.combined(binaryCodes[op], x, y)
	out.largestSum = largest
	return out
}
