package plan

import (
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
)

// A language model's matrices keep their format, and are only rearranged for c/project.h. A strip has the weights of 16
// outputs, which are called its columns. Missing columns are zero.
//
// A strip of F32 or F16 has the 16 weights of each term. A quantised strip has these parts:
//
//  1. For Q4_K and Q6_K, 16 signed bytes for each factor. Q4_K then has the same for its negated minimums.
//  2. 16 float16 numbers for the scale of each block. Q4_K then has the same for the scales of its minimums.
//  3. A tile of 512 codes for every 32 terms, ordered by pair of terms, column and term. Codes of 8 bits are bytes. Otherwise,
//     256 bytes have the low four bits of code i in their low half, and those of code 256+i in their high half. For each further
//     bit, 64 bytes follow, in which bit b of byte i belongs to code 64b+i.
const (
	stripColumns = 16
	tileTerms    = 32
	tileCodes    = stripColumns * tileTerms
	planeBytes   = tileCodes / 8
)

// A stripFormat describes the strips of one type.
type stripFormat struct {
	code          int   // as in c/project.h
	bits          int   // of a code; 0 if the type is not quantised
	factors, mins int   // in a block
	fuel          int64 // at most, for unpacking a weight and multiplying it once
}

var stripFormats = map[gguf.Type]stripFormat{
	gguf.F32: {code: 0, fuel: 4},
	gguf.F16: {code: 1, fuel: 16},
	gguf.Q80: {code: 2, bits: 8, fuel: 3},
	gguf.Q40: {code: 3, bits: 4, fuel: 3},
	gguf.Q50: {code: 4, bits: 5, fuel: 4},
	gguf.Q4K: {code: 5, bits: 4, factors: 8, mins: 8, fuel: 4},
	gguf.Q6K: {code: 6, bits: 6, factors: 16, fuel: 5},
}

// A stripLayout has the offsets in bytes of a quantised strip's parts.
type stripLayout struct{ mins, scales, minScales, tiles, end int }

func (f stripFormat) layout(terms, blocks int) (l stripLayout) {
	l.mins = blocks * f.factors * stripColumns
	l.scales = l.mins + blocks*f.mins*stripColumns
	l.minScales = l.scales + blocks*2*stripColumns
	l.tiles = l.minScales
	if f.mins > 0 {
		l.tiles += blocks * 2 * stripColumns
	}
	l.end = l.tiles + terms/tileTerms*f.bits*planeBytes
	return l
}

// stripsOf returns the strips of a matrix whose type is supported.
func stripsOf(t *gguf.Tensor) *deferredBlock {
	format := stripFormats[t.Type]
	terms, columns := t.Dims[0], t.Dims[1]
	blockTerms, blockBytes := t.Type.BlockSize()
	rowBytes := terms / blockTerms * blockBytes
	strips := &deferredBlock{units: divideUp(columns, stripColumns), unitBytes: stripColumns * rowBytes}
	if format.bits > 0 {
		strips.unitBytes = format.layout(terms, terms/blockTerms).end
	}
	strips.fill = func(to []byte, first int) {
		clear(to)
		for column := first * stripColumns; column < min(columns, (first+len(to)/strips.unitBytes)*stripColumns); column++ {
			strip := to[(column/stripColumns-first)*strips.unitBytes:]
			row := t.Data[column*rowBytes:][:rowBytes]
			if format.bits > 0 {
				format.putBlocks(strip, column%stripColumns, t.Type, row)
				continue
			}
			for term := range terms {
				copy(strip[(term*stripColumns+column%stripColumns)*blockBytes:], row[term*blockBytes:][:blockBytes])
			}
		}
	}
	return strips
}

// putBlocks adds one column to a quantised strip.
func (f stripFormat) putBlocks(strip []byte, column int, t gguf.Type, row []byte) {
	blockTerms, blockBytes := t.BlockSize()
	blocks := len(row) / blockBytes
	at := f.layout(blocks*blockTerms, blocks)
	var b gguf.Block
	for n := range blocks {
		b.Decode(t, row[n*blockBytes:])
		for term := 0; term < blockTerms; term += tileTerms {
			f.putCodes(strip[at.tiles+(n*blockTerms+term)/tileTerms*f.bits*planeBytes:], column, b.Codes[term:][:tileTerms])
		}
		for i, factor := range b.Factors[:f.factors] {
			strip[(n*f.factors+i)*stripColumns+column] = byte(factor)
		}
		for i, minimum := range b.Mins[:f.mins] {
			strip[at.mins+(n*f.mins+i)*stripColumns+column] = byte(-minimum)
		}
		binary.LittleEndian.PutUint16(strip[at.scales+2*(n*stripColumns+column):], b.Scale)
		if f.mins > 0 {
			binary.LittleEndian.PutUint16(strip[at.minScales+2*(n*stripColumns+column):], b.MinScale)
		}
	}
}

// putCodes adds one column to a tile.
func (f stripFormat) putCodes(tile []byte, column int, codes []byte) {
	for term, code := range codes {
		i := uint(term/2*2*stripColumns + 2*column + term%2)
		if f.bits == 8 {
			tile[i] = code
			continue
		}
		tile[i%(tileCodes/2)] |= code & 15 << (i / (tileCodes / 2) * 4)
		for bit := uint(4); bit < uint(f.bits); bit++ {
			tile[bit*planeBytes+i%planeBytes] |= code >> bit & 1 << (i / planeBytes)
		}
	}
}
