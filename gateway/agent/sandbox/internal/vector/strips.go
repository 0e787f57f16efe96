package vector

import (
	"math"
	"unsafe"
)

// A StripFormat is the encoding of a language model's weights, as in c/project.h of package interpreter.
type StripFormat uint32

// These are the formats.
const (
	F32 StripFormat = iota
	F16
	Q8
	Q4
	Q5
	Q4K
	Q6K
)

// These select the loop for quantised weights.
const (
	WholeScales = iota // one scale for each block of 32 terms
	HalfScales         // two of them
	WithOffsets        // one scale and one offset
)

const (
	// StripColumns is the number of outputs whose weights are stored together.
	StripColumns = 16

	blockTerms      = 32
	blockWords      = 18  // of quantised activations
	superblockTerms = 256 // of Q4K and Q6K
	numberRows      = 4   // the most rows of one loop for F32 and F16
	unpackedTerms   = 1024
	// A product with one row waits for the memory. A core reads this many distant ranges at once 1.6 times as fast as one.
	streams = 4
)

// stripLoops has the loops for strips by their number of rows, and their temporary memory.
type stripLoops struct {
	numbers [F16 + 1][numberRows + 1]func(y, x, w *float32, ys, xs, terms int)
	codes   [WithOffsets + 1][maxRows + 1]func(y, x, codes, scales, offsets *float32, next uintptr, ys, xs, blocks, step int)
	streams func(y, x, strip *float32, ys, stride, blocks int)
	unpack  [7]loop // by the bits of a code
	scale   loop

	codeRows int // the most rows of one loop for quantised weights

	unpacked        [unpackedTerms * StripColumns / 4]float32
	scales, offsets [2 * unpackedTerms / blockTerms * StripColumns]float32
}

// quantized describes each quantised format. scaleBytes is what a strip has before its codes, for every eight terms.
var quantized = [...]struct{ bits, zero, scaleBytes, loop int }{
	Q8:  {bits: 8, scaleBytes: 8},
	Q4:  {bits: 4, zero: 8, scaleBytes: 8},
	Q5:  {bits: 5, zero: 16, scaleBytes: 8},
	Q4K: {bits: 4, scaleBytes: 10, loop: WithOffsets},
	Q6K: {bits: 6, zero: 32, scaleBytes: 9, loop: HalfScales},
}

// Unit returns the number of which the terms must be a multiple.
func (f StripFormat) Unit() int {
	switch {
	case f >= Q4K:
		return superblockTerms
	case f >= Q8:
		return blockTerms
	}
	return 1
}

// StripWords returns the size of a strip.
func (f StripFormat) StripWords(terms int) int {
	switch f {
	case F32:
		return terms * StripColumns
	case F16:
		return terms * StripColumns / 2
	}
	return terms / 8 * (StripColumns*quantized[f].bits + quantized[f].scaleBytes) / 4
}

// InputWords returns the size of a row of activations.
func (f StripFormat) InputWords(terms int) int {
	if f < Q8 {
		return terms
	}
	return terms / blockTerms * blockWords
}

// MultiplyStrips sets the rows of y to the products of those of x with strips that are stride words apart.
func (s *Set) MultiplyStrips(f StripFormat, y, x, weights []float32, stride, strips, rows, terms int) {
	xs := f.InputWords(terms)
	ys := strips * StripColumns
	first(y, span(rows, ys, ys))
	first(x, span(rows, xs, xs))
	first(weights, span(strips, stride, f.StripWords(terms)))
	if f < Q8 {
		for i := range strips {
			for r := 0; r < rows; r += numberRows {
				s.strips.numbers[f][min(numberRows, rows-r)](&y[r*ys+i*StripColumns], &x[r*xs], &weights[i*stride], ys, xs, terms)
			}
		}
		return
	}

	clear(y[:rows*ys])
	done := 0
	if perStream := strips / streams; f == Q8 && rows == 1 {
		done = perStream * streams
		for i := range perStream {
			s.strips.streams(&y[i*StripColumns], &x[0], &weights[i*stride], perStream*StripColumns, perStream*stride, terms/blockTerms)
		}
	}
	// Each pass over the unpacked terms fetches an equal share of the following weights, so that reading overlaps with all passes.
	l := &s.strips
	tileBytes := 4 * f.StripWords(blockTerms) // with its scales
	step := tileBytes / ((rows + l.codeRows - 1) / l.codeRows)
	ahead := 4*f.scaleWords(terms) + min(unpackedTerms, terms)/blockTerms*tileBytes
	for i := done; i < strips; i++ {
		strip := weights[i*stride:]
		for term := 0; term < terms; term += unpackedTerms {
			blocks := min(unpackedTerms, terms-term) / blockTerms
			codes := s.unpackStrip(f, strip, terms, term, blocks*blockTerms)
			next := uintptr(unsafe.Pointer(&strip[0])) + uintptr(ahead+term/blockTerms*tileBytes)
			for r := 0; r < rows; r += l.codeRows {
				multiply := l.codes[quantized[f].loop][min(l.codeRows, rows-r)]
				multiply(&y[r*ys+i*StripColumns], &x[r*xs+f.InputWords(term)], codes, &l.scales[0], &l.offsets[0], next, ys, xs, blocks, step)
				next += uintptr(blocks * step)
			}
		}
	}
}

// scaleWords returns the size of what a quantised strip has before its codes.
func (f StripFormat) scaleWords(terms int) int { return terms / blockTerms * quantized[f].scaleBytes }

// unpackStrip sets the scales and offsets for n terms, and returns their codes as bytes.
func (s *Set) unpackStrip(f StripFormat, strip []float32, terms, term, n int) *float32 {
	l := &s.strips
	format := quantized[f]
	switch f {
	case Q4K:
		for i := 0; i < n; i += superblockTerms {
			at := term + i
			l.scale(&l.scales[i/2], &strip[at/8], &strip[terms/4+at/32], superblockTerms/blockTerms)
			l.scale(&l.offsets[i/2], &strip[(terms+at)/8], &strip[terms/4+(terms+at)/32], superblockTerms/blockTerms)
		}
	case Q6K:
		for i := 0; i < n; i += superblockTerms {
			l.scale(&l.scales[i], &strip[(term+i)/4], &strip[terms/4+(term+i)/32], 2*superblockTerms/blockTerms)
		}
	default:
		s.Widen(Float16, l.scales[:n/2], strip[term/4:], 0)
	}
	packed := strip[f.scaleWords(terms)+term*format.bits/2:]
	if f == Q8 {
		return &packed[0]
	}
	s.scalars[0] = math.Float32frombits(uint32(format.zero) * 0x01010101)
	l.unpack[format.bits](&l.unpacked[0], &packed[0], &s.scalars[0], n/blockTerms)
	return &l.unpacked[0]
}
