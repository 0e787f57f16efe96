package shader

import (
	"fmt"
	"math"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// product describes a convolution of quantised bytes. A matrix product is a convolution with a 1x1
// kernel.
type product struct {
	step *plan.Step
	from *value // the input, stored so that each pixel's channels start on a word boundary
	at   int    // offset of the first word in from

	images, height, width, in, kh, kw, sh, sw, top, left, dh, dw, oh, ow, out int

	columns int // adjacent output columns per invocation
	groups  int // number of groups, after merging them so that each fills whole words
	words   int // words of input channels per group
	fours   int // sets of four output channels per group
	// number of signed bytes that are added up to represent one weight, which may not fit in a
	// single byte
	planes       int
	outputOffset int // added to each requantised result

	// weights and biasesAndScales are offsets in the weight buffer. At the latter, the biases of
	// four channels alternate with their four scales.
	weights, biasesAndScales int
	paddingWord              uint32 // the input's zero point in each of four bytes
}

// multiply translates a step that convolves or multiplies quantised bytes with weights.
func (w *writer) multiply(v *value, s *plan.Step) {
	a := intArgs(s.Args)
	p := &product{
		step: s, columns: maxColumns, images: a[4], height: a[5], width: a[6], in: a[7], kh: a[8], kw: a[9], sh: a[10], sw: a[11], top: a[12], left: a[13],
		dh: a[14], dw: a[15], oh: a[16], ow: a[17], out: a[18],
	}
	if s.Args[26].Buffer >= 0 {
		w.refuse(s.Node, "on a GPU, the zero point must be constant and not depend on the network's input")
	}
	v.product, v.stored, v.inner = p, true, p.out
	rise := 0
	if a[27] != 0 {
		low, high := number(s.Args[30]), number(s.Args[31])
		if high-low != 255 {
			w.refuse(s.Node, "on a GPU, the result must be quantised to 8 bits")
		}
		v.form = form{true, int(low)}
		rise = int(number(s.Args[29])) - int(low) - 128
	} else if _, inShader := activationOf(s.Args[21:]).supported(); !inShader || a[21] == plan.Bytes {
		w.refuse(s.Node, "")
	}
	if s.Args[0].Buffer < 0 {
		w.refuse(s.Node, "on a GPU, the input must not be a constant")
	}
	p.from, p.at = w.rows(s, w.resolve(s.Args[0].Buffer), s.Args[0].N, p.in, p.images*p.height*p.width)
	v.sources = []*value{p.from}
	w.pack(p, a[19], int(w.l.Weights(s.Args[26])[0]), rise)
}

// rows returns the stored value and word offset from which a product reads its input x. Products
// need the channels of each pixel to start on a word boundary. If x cannot be stored that way, rows
// adds a copy of x that can.
func (w *writer) rows(s *plan.Step, x *value, at, in, count int) (from *value, word int) {
	if x.bytes && !x.input {
		if x.inner == 0 && x.size%in == 0 {
			x.inner = in
		}
		pitch := (in + 3) / 4
		if x.inner == in && at%in == 0 || x.inner%4 == 0 && in%4 == 0 && at%4 == 0 {
			x.stored = true
			return x, at/in*pitch + at%in/4
		}
	}
	for _, c := range w.copiesForProducts {
		if c.sources[0] == x && c.inner == in && c.from == at && c.size == in*count {
			return c, 0
		}
	}
	c := &value{name: fmt.Sprint("c", len(w.copiesForProducts)), size: in * count, order: w.values[w.destination(s).Buffer].order, node: s.Node, ready: true}
	c.stored, c.inner, c.from, c.form = true, in, at, x.form
	if !x.bytes {
		w.refuse(s.Node, "on a GPU, the input must be quantised to 8 bits")
	}
	o := operand{value: x, index: "i" + plusConstant(at)}
	w.addSources(c, o)
	c.body = func() string { return returning("%s", w.asInt(o)) }
	w.copiesForProducts = append(w.copiesForProducts, c)
	return c, 0
}

// pack lays out the weights in the order in which the pass reads them: by set of four output
// channels, then by tap, then by set of four input channels, with one word for each output channel.
func (w *writer) pack(p *product, groups, zero, rise int) {
	each, out := p.in/groups, p.out/groups
	join := 1
	for join < groups && (groups%join != 0 || join*each%4 != 0 || join*out%4 != 0) {
		join++
	}
	p.groups, p.words, p.fours, p.outputOffset = groups/join, (join*each+3)/4, (join*out+3)/4, rise
	taps, pairs, panels := p.kh*p.kw, (each+1)/2, (out+7)/8
	all, biases, scales := w.l.Weights(p.step.Args[1]), w.l.Weights(p.step.Args[2]), []float32(nil)
	if p.step.Args[28].Weight {
		scales = w.l.Weights(p.step.Args[28])
	}
	weight := func(o, tap, c int) int { // o and c are channel numbers across all groups
		if o >= p.out || c >= p.in || c/each != o/out {
			return 0
		}
		g, r, c := o/out, o%out, c%each
		pair := math.Float32bits(all[(((g*panels+r/8)*taps+tap)*pairs+c/2)*8+r%8])
		return int(int16(pair >> (16 * (c % 2))))
	}
	low, high := 0, 0
	for _, x := range all[:groups*panels*taps*pairs*8] {
		for _, n := range []int{int(int16(math.Float32bits(x))), int(int16(math.Float32bits(x) >> 16))} {
			low, high = min(low, n), max(high, n)
		}
	}
	for p.planes = 1; low < -128*p.planes || high > 127*p.planes; {
		p.planes++
	}
	zero -= p.from.low + 128
	p.paddingWord = 0x01010101 * uint32(uint8(zero))
	count := p.groups * p.fours
	packed := make([]uint32, count*taps*p.planes*p.words*4)
	ends := make([]uint32, 8*count)
	for q := range count {
		for k := range 4 {
			o := q%p.fours*4 + k
			if o >= join*out {
				continue
			}
			o += q / p.fours * join * out
			sum := 0
			for tap := range taps {
				for c := range 4 * p.words {
					from := q/p.fours*join*each + c
					if c >= join*each {
						continue
					}
					rest := weight(o, tap, from)
					sum += rest
					for plane := range p.planes {
						part := min(max(rest, -128), 127)
						rest -= part
						packed[(((q*taps+tap)*p.planes+plane)*p.words+c/4)*4+k] |= uint32(uint8(part)) << (8 * (c % 4))
					}
				}
			}
			at := o/out*panels*8 + o%out
			ends[8*q+k] = math.Float32bits(biases[at]) - uint32(zero*sum)
			if scales != nil {
				ends[8*q+4+k] = w.scale(p, scales[at])
			}
		}
	}
	p.weights, p.biasesAndScales = w.words(packed), w.words(ends)
}

// scale returns the bits of a scale, and refuses one that the routine "scaled" cannot handle. A
// scale below the smallest normal number is raised to that number, which still rounds every sum to
// 0.
func (w *writer) scale(p *product, by float32) uint32 {
	const smallest = 0x00800000 // smallest normal float32
	if !(by >= 0) || math.IsInf(float64(by), 0) {
		w.refuse(p.step.Node, fmt.Sprintf("on a GPU, a scale must be finite and not negative, but it is %v", by))
	}
	return max(math.Float32bits(by), smallest)
}

// operations returns a measure of the product's cost: its multiplication steps, each on four input
// channels.
func (p *product) operations() int {
	return p.images * p.oh * p.ow * p.groups * p.fours * p.kh * p.kw * p.words * p.planes
}

// rowWords returns the stride between adjacent pixels of v, in 32-bit words, if each pixel has in
// channels.
func (v *value) rowWords(in int) int {
	if v.inner == in {
		return v.pitch()
	}
	return in / 4
}
