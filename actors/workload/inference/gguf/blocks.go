package gguf

import (
	"encoding/binary"
	"fmt"
)

// A Type is the encoding of a tensor's elements.
type Type uint32

// These types are supported.
const (
	F32 Type = 0
	F16 Type = 1
	Q40 Type = 2
	Q50 Type = 6
	Q80 Type = 8
	Q4K Type = 12
	Q6K Type = 14
)

// Supported names the supported types, for messages.
const Supported = "F32, F16, Q8_0, Q4_0, Q5_0, Q4_K and Q6_K"

var typeNames = map[Type]string{
	F32: "F32", F16: "F16", Q40: "Q4_0", 3: "Q4_1", Q50: "Q5_0", 7: "Q5_1", Q80: "Q8_0", 9: "Q8_1", 10: "Q2_K", 11: "Q3_K", Q4K: "Q4_K",
	13: "Q5_K", Q6K: "Q6_K", 15: "Q8_K", 16: "IQ2_XXS", 17: "IQ2_XS", 18: "IQ3_XXS", 19: "IQ1_S", 20: "IQ4_NL", 21: "IQ3_S", 22: "IQ2_S",
	23: "IQ4_XS", 24: "I8", 25: "I16", 26: "I32", 27: "I64", 28: "F64", 29: "IQ1_M", 30: "BF16", 34: "TQ1_0", 35: "TQ2_0", 39: "MXFP4",
}

func (t Type) String() string {
	if name, ok := typeNames[t]; ok {
		return name
	}
	return fmt.Sprintf("type %d", uint32(t))
}

// blocks has the size of the units in which each supported type stores a row.
var blocks = map[Type]struct{ elements, bytes int }{
	F32: {elements: 1, bytes: 4},
	F16: {elements: 1, bytes: 2},
	Q40: {elements: 32, bytes: 18},
	Q50: {elements: 32, bytes: 22},
	Q80: {elements: 32, bytes: 34},
	Q4K: {elements: 256, bytes: 144},
	Q6K: {elements: 256, bytes: 210},
}

// BlockSize returns the numbers of elements and of bytes in a block of a supported type.
func (t Type) BlockSize() (elements, bytes int) { return blocks[t].elements, blocks[t].bytes }

// A Block has the fields of a quantised block. Scale and MinScale are the bits of float16 numbers. An element is:
//
//	Q8_0: Scale * int8(Codes[i])
//	Q4_0: Scale * (Codes[i] - 8)
//	Q5_0: Scale * (Codes[i] - 16)
//	Q4_K: Scale * Factors[i/32] * Codes[i] - MinScale * Mins[i/32]
//	Q6_K: Scale * Factors[i/16] * (Codes[i] - 32)
type Block struct {
	Scale, MinScale uint16
	Factors         [16]int8
	Mins            [8]int8
	Codes           [256]byte
}

// Decode reads a block of a supported, quantised type from the start of data.
func (b *Block) Decode(t Type, data []byte) {
	b.Scale = binary.LittleEndian.Uint16(data)
	switch t {
	case Q80:
		copy(b.Codes[:], data[2:34])
	case Q40:
		splitNibbles(b.Codes[:], data[2:18])
	case Q50:
		splitNibbles(b.Codes[:], data[6:22])
		high := binary.LittleEndian.Uint32(data[2:])
		for i := range 32 {
			b.Codes[i] |= byte(high>>i&1) << 4
		}
	case Q4K:
		b.decodeQ4K(data)
	case Q6K:
		b.decodeQ6K(data)
	}
}

// splitNibbles writes the low halves of some bytes, and then their high halves.
func splitNibbles(codes, data []byte) {
	for i, x := range data {
		codes[i] = x & 15
		codes[len(data)+i] = x >> 4
	}
}

func (b *Block) decodeQ4K(data []byte) {
	b.MinScale = binary.LittleEndian.Uint16(data[2:])
	// Twelve bytes hold sixteen numbers of 6 bits. The last eight have their top bits in the bytes of the first eight.
	packed := data[4:16]
	for i := range 4 {
		b.Factors[i] = int8(packed[i] & 63)
		b.Mins[i] = int8(packed[4+i] & 63)
		b.Factors[4+i] = int8(packed[8+i]&15 | packed[i]>>6<<4)
		b.Mins[4+i] = int8(packed[8+i]>>4 | packed[4+i]>>6<<4)
		splitNibbles(b.Codes[64*i:], data[16+32*i:][:32])
	}
}

func (b *Block) decodeQ6K(data []byte) {
	low, high := data[:128], data[128:192]
	for half := range 2 {
		codes := b.Codes[128*half:][:128]
		splitNibbles(codes, low[64*half:][:64])
		for i := range codes {
			codes[i] |= high[32*half+i%32] >> (i / 32 * 2) & 3 << 4
		}
	}
	for i, x := range data[192:208] {
		b.Factors[i] = int8(x)
	}
	b.Scale = binary.LittleEndian.Uint16(data[208:])
}
