package framing

import (
	"encoding/binary"
	"slices"
)

// TrailerMagic ends every trailer.
const TrailerMagic = "\xf3\x9e\x00shardy/seg1\xc7\x5a"

const (
	// TrailerSize is the length of an encoded trailer: its fields in order and little-endian, and then TrailerMagic.
	TrailerSize = 40 + len(TrailerMagic)
	// MaxOverhead is the most fuel that a segment uses beyond the increase of Used.
	MaxOverhead = 10_000_000_000
	// Endless is the MinLength of a segment that runs to the program's end.
	Endless = 1 << 61
)

// A Kind says what a body is.
type Kind uint32

// Inputs have the first two kinds, and outputs the last three.
const (
	Chunk    Kind = iota
	State         // the program's state, in a format that only the module knows
	Result        // the chunk's output
	TooLarge      // empty, because the state and its trailer would have exceeded MaxBytes
)

// A Trailer describes a body.
type Trailer struct {
	Kind       Kind
	BodyBytes  uint32
	Used       uint64 // the program's fuel since the start of the chunk
	StateBytes uint64 // for TooLarge, the size that the output would have had; otherwise 0
	Settings
}

// Settings are the same in a segment's input and output.
type Settings struct {
	MinLength   uint64 // in fuel
	FuelPerByte uint32 // lengthens the segments that have a large body
	MaxBytes    uint32 // limits an output of the kind State
}

// Length returns the fuel after which a segment with this input stops.
func (t Trailer) Length() uint64 { return max(t.MinLength, uint64(t.BodyBytes)*uint64(t.FuelPerByte)) }

// After returns a copy of body with the trailer at its end. It sets BodyBytes.
func (t Trailer) After(body []byte) []byte {
	t.BodyBytes = uint32(len(body))
	return slices.Concat(body, t.Encode())
}

// Encode returns the bytes of the trailer.
func (t Trailer) Encode() []byte {
	fields, _ := binary.Append(nil, binary.LittleEndian, t) // It fails only for a type without a fixed size.
	return append(fields, TrailerMagic...)
}

// CutTrailer splits an input or an output. ok is false unless it ends in a trailer that describes all the rest.
func CutTrailer(data []byte) (body []byte, t Trailer, ok bool) {
	t, ok = decodeTrailer(data)
	if !ok {
		return nil, t, false
	}
	end := len(data) - TrailerSize
	return data[:end], t, uint64(t.BodyBytes) == uint64(end)
}

// TrailerOf is like CutTrailer for content of the given size, of which only the end is at hand.
func TrailerOf(tail []byte, size uint64) (t Trailer, ok bool) {
	t, ok = decodeTrailer(tail)
	return t, ok && uint64(t.BodyBytes)+uint64(TrailerSize) == size
}

// IsRelocatable reports whether a state, given the end of its body, is the same in any larger memory. A module that
// differs only by having more memory can continue from it. States from before wasm.RewriterVersion 14 never are.
func IsRelocatable(body []byte) bool {
	const flag = 0x80
	return len(body) > 0 && body[len(body)-1]&flag != 0
}

func decodeTrailer(data []byte) (t Trailer, ok bool) {
	end := len(data) - TrailerSize
	if end < 0 || string(data[len(data)-len(TrailerMagic):]) != TrailerMagic {
		return t, false
	}
	_, err := binary.Decode(data[end:], binary.LittleEndian, &t)
	return t, err == nil
}
