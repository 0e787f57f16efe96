package puzzle

import (
	"encoding/binary"
	"math"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
)

// This file repeats the arithmetic of challenge.c, bit for bit, for single tiles and blocks.

const golden = 0x9E3779B97F4A7C15

func fold(hash, value uint64) uint64 {
	hash = (hash ^ value) * golden
	return hash ^ hash>>29
}

func seedOf(q challenge.Question) (seed uint64) {
	for i := 0; i < len(q.Nonce); i += 8 {
		seed = fold(seed, binary.LittleEndian.Uint64(q.Nonce[i:]))
	}
	return seed
}

// fill sets the cells to numbers in [-1, 1) from SplitMix64.
func fill(cells []float32, state uint64) {
	for i := range cells {
		state += golden
		z := (state ^ state>>30) * 0xBF58476D1CE4E5B9
		z = (z ^ z>>27) * 0x94D049BB133111EB
		z ^= z >> 31
		cells[i] = float32(int32(z>>40)-1<<23) / (1 << 23)
	}
}

// A product is a matrix product whose left factor has tileRows rows for each tile.
type product struct {
	seed    uint64
	columns [side][side]float32 // of the right factor
}

func newProduct(seed uint64) *product {
	p := &product{seed: seed}
	var row [side]float32
	for k := range uint64(side) {
		fill(row[:], seed+k*side*golden)
		for j, v := range row {
			p.columns[j][k] = v
		}
	}
	return p
}

func (p *product) digest(tile uint32) uint64 {
	hash := fold(p.seed, uint64(tile))
	var left, cells [tileRows * side]float32
	fill(left[:], hash)
	for j := range side {
		var s0, s1, s2, s3 float32
		for k, v := range &p.columns[j] {
			// The conversions forbid fused multiply-add, which rounds differently from WebAssembly.
			s0 += float32(left[k] * v)
			s1 += float32(left[side+k] * v)
			s2 += float32(left[2*side+k] * v)
			s3 += float32(left[3*side+k] * v)
		}
		for row, sum := range [tileRows]float32{s0, s1, s2, s3} {
			cells[row*side+j] = sum
		}
	}
	for i := 0; i < len(cells); i += 2 {
		hash = fold(hash, uint64(math.Float32bits(cells[i]))<<32|uint64(math.Float32bits(cells[i+1])))
	}
	return hash
}

// word returns one word of a block, for which it must compute all earlier ones.
func word(seed uint64, block uint32, offset uint64) uint64 {
	var words [blockWords]uint64
	last := fold(seed, uint64(block))
	words[0] = last
	for i := uint64(1); i <= offset; i++ {
		last = fold(last+words[(last>>32)*i>>32], i)
		words[i] = last
	}
	return last
}

// wordDigest adds the word again because fold alone can be inverted. A worker that knew the word could find it with a
// few bits of each.
func wordDigest(chain, word uint64) uint64 { return fold(chain, word) + word }

// wordDigests returns the targets of a memory puzzle that are in the given blocks.
func wordDigests(seed uint64, blocks []uint32) []uint64 {
	targets := make([]uint64, len(blocks))
	chain := seed
	for i, block := range blocks {
		w := word(seed, block, chain%blockWords)
		targets[i] = wordDigest(chain, w)
		chain = fold(chain, w)
	}
	return targets
}
