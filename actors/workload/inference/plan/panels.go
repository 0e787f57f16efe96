package plan

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// storedPanels lays out a stored constant as the weights of a product; see packPanels. Each panel is a
// unit of a deferred block.
type storedPanels struct {
	w      *value // by output channel, input channel and kernel position
	groups int
}

// A panelWriter writes the n output channels from first on into to, which is zero. terms has the
// offset of each weight of a channel, relative to the channel's first.
type panelWriter func(to []byte, first, n int, terms []int)

// block returns a block with the given number of bytes for each output channel.
func (p storedPanels) block(channelBytes int, write panelWriter) *deferredBlock {
	each := p.w.dims[0] / p.groups
	perGroup := divideUp(each, panel)
	return &deferredBlock{units: p.groups * perGroup, unitBytes: panel * channelBytes, fill: func(to []byte, i int) {
		terms := make([]int, p.terms())
		channel := permuted(sliceAxis(p.w, 0, 0, 1), channelsLast(p.w.rank())...)
		channel.walk(func(term, at int) { terms[term] = at - channel.offset })
		for unit := range slices.Chunk(to, panel*channelBytes) {
			column := i % perGroup * panel
			clear(unit)
			write(unit, i/perGroup*each+column, min(panel, each-column), terms)
			i++
		}
	}}
}

func (p storedPanels) terms() int { return size(p.w.dims[1:]) }

// start returns the offset of an output channel's first weight.
func (p storedPanels) start(channel int) int { return p.w.offset + channel*p.w.strides[0] }

// unconverted returns the panels with the elements as the file has them.
func (p storedPanels) unconverted() *deferredBlock {
	data := p.w.stored.data
	width := p.w.stored.width
	stride := p.w.strides[0]
	return derive[*deferredBlock, int64](nil, "panels", p.w, [][]int64{{int64(p.groups)}}, func() *deferredBlock {
		return p.block(p.terms()*width, func(to []byte, first, n int, terms []int) {
			for i, term := range terms {
				row := to[i*panel*width:][:n*width]
				from := data[(p.start(first)+term)*width:]
				if stride == 1 {
					copy(row, from)
					continue
				}
				for j := range n {
					copy(row[j*width:][:width], from[j*stride*width:])
				}
			}
		})
	})
}

// floats returns the panels in float32, with each output channel multiplied by its scale.
func (p storedPanels) floats(scale []float64) *deferredBlock {
	s := p.w.stored
	parameters := [][]float64{{float64(p.groups)}}
	if !allEqual(scale, 1) {
		parameters = append(parameters, scale)
	} else if s.kind == onnx.Float32 && !s.toFloat16 {
		return p.unconverted()
	}
	return derive(nil, "float panels", p.w, parameters, func() *deferredBlock {
		return p.block(4*p.terms(), func(to []byte, first, n int, terms []int) {
			for i, term := range terms {
				for j := range n {
					x := float64(s.float(p.start(first+j)+term)) * scale[first+j]
					binary.LittleEndian.PutUint32(to[4*(i*panel+j):], math.Float32bits(float32(x)))
				}
			}
		})
	})
}

// pairs returns the panels of an integer product, as [integerProduct.packWeights] does. Each weight
// minus its channel's zero point, plus the offset, takes width bytes. The padding equals the offset,
// which must be 0 unless the width is 1.
func (p storedPanels) pairs(zeros []int64, offset int64, width int) *deferredBlock {
	in := p.w.dims[1]
	paddedIn := in + in%2
	parameters := [][]int64{zeros, {int64(p.groups), offset, int64(width)}}
	return derive(nil, "integer panels", p.w, parameters, func() *deferredBlock {
		return p.block(p.terms()/in*paddedIn*width, func(to []byte, first, n int, terms []int) {
			if offset != 0 && (n < panel || in < paddedIn) {
				copy(to, bytes.Repeat([]byte{byte(offset)}, len(to)))
			}
			for tap := range slices.Chunk(terms, in) {
				for c, term := range tap {
					row := to[(c/2*2*panel+c%2)*width:]
					p.putDifferences(row, width, p.start(first)+term, zeros[first:][:n], offset)
				}
				to = to[paddedIn*panel*width:]
			}
		})
	})
}

// putDifferences writes one term of a panel into every second element of row; see pairs.
func (p storedPanels) putDifferences(row []byte, width, at int, zeros []int64, offset int64) {
	data := p.w.stored.data
	stride := p.w.strides[0]
	flip := byte(0)
	if p.w.kind == onnx.Int8 { // Flipping the sign bit adds 128 to a signed byte.
		flip = 128
		offset -= 128
	}
	for j, zero := range zeros {
		x := int64(data[at+j*stride]^flip) - zero + offset
		if width == 1 {
			row[2*j] = byte(x)
		} else {
			binary.LittleEndian.PutUint16(row[4*j:], uint16(x))
		}
	}
}

// magnitudes returns, for each output channel of an integer product, the sum of the distances of its
// weights from its zero point. The constant must be a whole array, which is read in the file's order.
func (p storedPanels) magnitudes(zeros []int64) []int64 {
	s := p.w.stored
	sums := make([]int64, len(zeros))
	run := p.w.strides[0]
	for at := 0; at < len(s.data); {
		for o, zero := range zeros {
			for end := at + run; at < end; at++ {
				distance := s.integer(at) - zero
				sums[o] += max(distance, -distance)
			}
		}
	}
	return sums
}

// packChannels lays out one number for each output channel, with each group padded to whole panels.
func packChannels(groups, channels int, number func(o int) float32) []float32 {
	each := channels / groups
	out := make([]float32, groups*padded(each))
	for o := range channels {
		out[o/each*padded(each)+o%each] = number(o)
	}
	return out
}

func allEqual[T comparable](list []T, to T) bool {
	return !slices.ContainsFunc(list, func(x T) bool { return x != to })
}
