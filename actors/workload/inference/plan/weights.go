package plan

import (
	"encoding/binary"
	"errors"
	"io"
	"math"
)

// A deferredBlock is a block of weights that is computed from a stored constant whenever the plan is
// read. It consists of units that can be computed separately.
type deferredBlock struct {
	units, unitBytes int
	// fill sets all bytes of to, which holds whole units, starting with the given one.
	fill func(to []byte, first int)
}

// verbatimBlock returns a block that consists of data.
func verbatimBlock(data []byte) *deferredBlock {
	return &deferredBlock{units: len(data), unitBytes: 1, fill: func(to []byte, first int) { copy(to, data[first:]) }}
}

func (d *deferredBlock) words() int { return divideUp(d.units*d.unitBytes, 4) }

// read copies the block's bytes from the given offset on, as far as to has space.
func (d *deferredBlock) read(to []byte, offset int) {
	for len(to) > 0 && offset < d.units*d.unitBytes {
		first := offset / d.unitBytes
		skip := offset % d.unitBytes
		n := min(len(to)/d.unitBytes, d.units-first) * d.unitBytes
		if skip == 0 && n > 0 {
			d.fill(to[:n], first)
		} else {
			unit := make([]byte, d.unitBytes)
			d.fill(unit, first)
			n = copy(to, unit[skip:])
		}
		to = to[n:]
		offset += n
	}
}

// deferredAt adds a block to the weights, unless it is already there, and returns its location.
func (b *builder) deferredAt(d *deferredBlock) arg { return b.blockAt(weightBlock{deferred: d}) }

// content returns the block as a deferred one, whichever form it has.
func (w weightBlock) content() *deferredBlock {
	if w.deferred != nil {
		return w.deferred
	}
	return &deferredBlock{units: len(w.numbers), unitBytes: 4, fill: func(to []byte, first int) {
		for i, x := range w.numbers[first:][:len(to)/4] {
			binary.LittleEndian.PutUint32(to[4*i:], math.Float32bits(x))
		}
	}}
}

// allNumbers returns the block's words.
func (w weightBlock) allNumbers() []float32 {
	if w.deferred == nil {
		return w.numbers
	}
	data := make([]byte, 4*w.words())
	w.deferred.read(data, 0)
	return decodeAll(data, w.words(), 4, func(b []byte) float32 {
		return math.Float32frombits(binary.LittleEndian.Uint32(b))
	})
}

// An image is the encoding of a plan whose weights have not been written.
type image struct {
	head    []byte // everything before the weights
	weights weights
	size    int // in bytes
}

// Size returns the length in bytes of the plan's encoding.
func (p *Plan) Size() int64 { return int64(max(len(p.Bytes), p.image.size)) }

// ReadAt reads the plan's encoding, as [io.ReaderAt] specifies. If the plan has no Bytes, it reads the
// weights from the data that the model refers to.
func (p *Plan) ReadAt(to []byte, offset int64) (n int, err error) {
	if offset < 0 {
		return 0, errors.New("the offset in the plan is negative")
	}
	offset = min(offset, p.Size())
	if rest := p.Size() - offset; rest < int64(len(to)) {
		to = to[:rest]
		err = io.EOF
	}
	if p.Bytes != nil {
		return copy(to, p.Bytes[offset:]), err
	}
	p.image.read(to, int(offset))
	return len(to), err
}

func (m image) read(to []byte, offset int) {
	clear(to) // The gaps between the blocks are zero.
	copy(to, m.head[min(offset, len(m.head)):])
	for _, w := range m.weights {
		if start := len(m.head) + 4*w.at - offset; start < len(to) {
			w.content().read(to[max(start, 0):], max(-start, 0))
		}
	}
}

// withBytes sets the plan's Bytes, after which it no longer refers to the model.
func (p *Plan) withBytes() *Plan {
	p.Bytes = make([]byte, p.image.size)
	p.image.read(p.Bytes, 0)
	p.image = image{}
	return p
}
