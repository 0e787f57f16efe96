package native

import (
	"slices"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/vector"
)

const (
	maxTerms = 1 << 15 // TERMS in products.h
	callWork = 16      // the work of starting a loop

	// A block of rows is computed and then finished while it is in the cache. With many weights it is larger, because
	// they are read from main memory once for each block.
	smallBlockWords = 16 << 10
	largeBlockWords = 256 << 10
	cachedWeights   = 64 << 10
)

var productTemporary = interval{start: productAt, end: tileAt}

// blockRows returns the number of rows in a block.
func blockRows(rows, terms, columns int) int {
	limit := smallBlockWords / (terms + columns)
	if terms*columns > cachedWeights {
		limit = largeBlockWords / (terms + columns)
	}
	return roundUp(divideUp(rows, divideUp(rows, max(limit, vector.RowUnit))), vector.RowUnit)
}

type convolve struct {
	x, weights, bias, y uint32
	window
	out, groups, deep uint32
	f                 activation
}

func (o *convolve) declare(s *step) {
	switch {
	case !o.declareImages(s, 0):
	case o.deep != 0:
		o.declareDepthwise(s)
	default:
		o.declareWeights(s, int(o.in/o.groups))
	}
}

// declareImages declares the output, and the input with some words after it. It reports whether they are valid.
func (o *convolve) declareImages(s *step, beyond int) bool {
	s.require(o.isModest() && o.f.isSupported() && o.inputWords() > 0)
	s.require(o.groups > 0 && o.in%o.groups == 0 && o.out%o.groups == 0)
	s.x = s.reads(&o.x, o.inputWords()+beyond)
	s.y = s.writes(&o.y, size(o.n, o.oh, o.ow, o.out))
	return !s.rejected
}

// declareWeights takes the words that a pixel has for each group.
func (o *convolve) declareWeights(s *step, words int) {
	terms := size(o.taps(), words)
	columns := size(int(o.groups), roundUp(int(o.out/o.groups), vector.Panel))
	s.require(terms <= maxTerms)
	s.z = s.reads(&o.weights, size(columns, terms))
	s.bias = s.reads(&o.bias, columns)
	s.temporary = productTemporary
	s.work = float64(o.pixels()) * float64(columns) * float64(terms)
}

func (o *convolve) compute(s *step) bool {
	if o.deep != 0 {
		return o.computeDepthwise(s)
	}
	return o.computeGroups(s, s.x, int(o.in/o.groups), nil)
}

// computeGroups computes a product for each group of channels. to is nil unless the words are pairs of integers.
func (o *convolve) computeGroups(s *step, x []float32, words int, to *requantization) bool {
	p := vector.Product{Terms: o.taps() * words, Columns: int(o.out / o.groups), YStride: int(o.out), Pairs: to != nil}
	wide := roundUp(p.Columns, vector.Panel)
	stride := int(o.groups) * words
	pointwise := o.taps() == 1 && o.sh == 1 && o.sw == 1 && o.top == 0 && o.left == 0 && o.oh == o.h && o.ow == o.w
	row := 0
	for y := range slices.Chunk(s.y, blockRows(o.pixels(), p.Terms, p.YStride)*p.YStride) {
		p.Rows = len(y) / p.YStride
		for g := range int(o.groups) {
			if pointwise {
				p.X = x[row*stride+g*words:]
				p.XStride = stride
			} else {
				p.X = s.buffer(0, p.Rows*p.Terms)
				p.XStride = p.Terms
				o.gather(p.X, x[g*words:], row, words, stride)
			}
			p.Y = y[g*p.Columns:]
			p.W = s.z[g*wide*p.Terms:]
			p.Bias = s.bias[g*wide:]
			s.set.Multiply(&p)
		}
		if to != nil {
			to.convert(s, y, p.Columns)
		}
		if !s.finish(y, &o.f) {
			return false
		}
		row += p.Rows
	}
	return true
}

type requantization struct {
	scaled, scales   uint32
	shift, low, high float32
}

// convert replaces the integer sums of whole pixels, whose groups have the given number of columns.
func (to *requantization) convert(s *step, y []float32, columns int) {
	s.set.Map(vector.FromInteger, y)
	if to.scaled == 0 {
		return
	}
	var scales []float32
	for group := range slices.Chunk(y, columns) {
		if len(scales) == 0 {
			scales = s.scales
		}
		s.set.Combine(vector.Multiply, group, group, scales)
		scales = scales[roundUp(columns, vector.Panel):]
	}
	s.set.Map(vector.Quantize, y, to.shift, to.low, to.high)
}

// integerConvolve is Whole in convolve.h.
type integerConvolve struct {
	convolve
	zero  uint32
	to    requantization
	pairs uint32
}

func (o *integerConvolve) declare(s *step) {
	if !o.declareImages(s, 7) { // The conversion to pairs takes groups of eight values.
		return
	}
	words := divideUp(int(o.in/o.groups), 2)
	o.declareWeights(s, words)
	s.zero = s.reads(&o.zero, 1)
	s.scratch = s.writes(&o.pairs, size(o.n, o.h, o.w, o.groups)*words+4)
	if o.to.scaled != 0 {
		s.scales = s.reads(&o.to.scales, len(s.bias))
	}
}

func (o *integerConvolve) compute(s *step) bool {
	if !s.isFinite(s.zero) { // The bits of a NaN would become an integer.
		return false
	}
	each := int(o.in / o.groups)
	run := each
	if each%2 == 0 {
		run = o.inputWords()
	}
	for i := range o.inputWords() / run {
		s.set.ToPairs(s.scratch[i*divideUp(run, 2):], s.x[i*run:], s.zero[0], divideUp(run, 8))
	}
	return o.computeGroups(s, s.scratch, divideUp(each, 2), &o.to)
}

type multiply struct {
	x, z, y, panels, batch, m, k, n, xs, zs uint32
	f                                       activation
}

func (o *multiply) declare(s *step) {
	wide := roundUp(size(o.n), vector.Panel)
	s.require(o.f.isSupported() && o.k <= maxTerms)
	s.x = s.reads(&o.x, size(o.m, o.k)+size(o.batch-1, o.xs))
	s.z = s.reads(&o.z, size(o.k, o.n)+size(o.batch-1, o.zs)+wide-size(o.n)) // The last panel is copied whole.
	s.y = s.writes(&o.y, size(o.batch, o.m, o.n))
	s.scratch = s.writes(&o.panels, size(wide, size(o.k)))
	s.temporary = productTemporary
	s.work = float64(size(o.batch, o.m)) * float64(len(s.scratch))
}

func (o *multiply) compute(s *step) bool {
	p := vector.Product{W: s.scratch, Terms: int(o.k), Columns: int(o.n), XStride: int(o.k), YStride: int(o.n)}
	block := blockRows(int(o.m), p.Terms, p.Columns) * p.Columns
	results := size(o.m, o.n)
	for i := range int(o.batch) {
		if i == 0 || o.zs != 0 {
			packPanels(s.scratch, s.z[i*int(o.zs):], p.Terms, p.Columns)
		}
		p.X = s.x[i*int(o.xs):]
		for y := range slices.Chunk(s.y[i*results:][:results], block) {
			p.Y = y
			p.Rows = len(y) / p.Columns
			s.set.Multiply(&p)
			if !s.finish(y, &o.f) {
				return false
			}
			p.X = p.X[p.Rows*p.Terms:]
		}
	}
	return true
}

func packPanels(to, matrix []float32, terms, columns int) {
	panels := view[[vector.Panel]float32](to)
	for column := 0; column < columns; column += vector.Panel {
		for term := range terms {
			weights := [vector.Panel]float32(matrix[term*columns+column:])
			panels[term] = weights
		}
		panels = panels[terms:]
	}
}

type widen struct{ kind, x, y, n, offset uint32 }

func (o *widen) declare(s *step) {
	s.require(o.kind <= uint32(vector.BFloat16) && o.n%4 == 0 && o.n >= vector.MinWiden)
	s.x = s.reads(&o.x, size(o.n/2))
	s.y = s.writes(&o.y, size(o.n))
	s.work = float64(o.n)
}

func (o *widen) compute(s *step) bool {
	format := vector.Format(o.kind)
	s.set.Widen(format, s.y, s.x, uint16(o.offset))
	return format != vector.Float16 || !s.hasNaN(s.y)
}
