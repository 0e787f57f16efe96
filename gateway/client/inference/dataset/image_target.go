package dataset

import (
	"encoding/binary"
	"image"
	"math"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/raster"
)

// An ImageTarget converts the images of a run to the size, layout and value range that a network expects.
type ImageTarget struct {
	files        []imageFile // one per sample
	port         plan.Port
	canvas       raster.Canvas // a side of 0 depends on the image
	channelsLast bool
	bgr          bool
	deep         bool // some images have 16 bits, and the network's input can hold them
	normalisation

	options  ImageOptions
	choices  []string // for String
	warnings []string // about the choices
}

// normalisation maps black to low and white to low+span, and then standardises each channel.
type normalisation struct {
	low, span       float32
	mean, deviation []float32 // in the order of the network's channels
}

// linear returns the function level*by + shift that normalises the levels 0 to 255 of a channel.
func (n normalisation) linear(channel int) (by, shift float32) {
	return n.span / 255 / n.deviation[channel], (n.low - n.mean[channel]) / n.deviation[channel]
}

// newImageTarget returns a target with the size and layout of a network's only input.
func newImageTarget(inputs []plan.Port) (*ImageTarget, error) {
	if len(inputs) != 1 {
		return nil, inputErrorf("the network has %d inputs (%s), but images require a network with one input: give the others with --set", len(inputs), formatPorts(inputs))
	}
	t := &ImageTarget{port: inputs[0]}
	dims := t.port.Dims
	if len(dims) == 4 && dims[0] == 1 {
		dims = dims[1:]
	}
	switch {
	case len(dims) == 3 && (dims[0] == 1 || dims[0] == 3):
		t.canvas = raster.Canvas{Channels: dims[0], Size: image.Pt(dims[2], dims[1])}
	case len(dims) == 3 && (dims[2] == 1 || dims[2] == 3):
		t.canvas, t.channelsLast = raster.Canvas{Channels: dims[2], Size: image.Pt(dims[1], dims[0])}, true
	default:
		return nil, inputErrorf("input %s has shape %s, which is not one image with 1 or 3 channels: use a NumPy array or a CSV table", t.port.Name, FormatDims(t.port.Dims))
	}
	return t, nil
}

// ImageSize returns the width and height of a network's only input, or an error if that is not an image.
func ImageSize(inputs []plan.Port) (image.Point, error) {
	t, err := newImageTarget(inputs)
	if err != nil {
		return image.Point{}, err
	}
	return t.canvas.Size, nil
}

// Pixels returns the normalisation that the plan has to apply to the samples. It returns nil if images have 16
// bits: the samples are then normalised already, and have the encoding of the network's input.
func (t *ImageTarget) Pixels() *plan.Pixels {
	if t.deep {
		return nil
	}
	p := &plan.Pixels{Axis: len(t.port.Dims) - 3}
	if t.channelsLast {
		p.Axis = len(t.port.Dims) - 1
	}
	for c := range t.canvas.Channels {
		by, shift := t.linear(c)
		p.By, p.Shift = append(p.By, by), append(p.Shift, shift)
	}
	return p
}

// encode converts the result of [raster.Canvas.Render] to a sample.
func (t *ImageTarget) encode(levels []float32) []byte {
	channels, width := t.canvas.Channels, t.port.Encoding.Bytes()
	if !t.deep {
		width = 1
	}
	pixels := len(levels) / channels
	sample := make([]byte, width*len(levels))
	for c := range channels {
		from, first, step := c, c*pixels, 1
		if t.bgr {
			from = channels - 1 - c
		}
		if t.channelsLast {
			first, step = c, channels
		}
		by, shift := t.linear(c)
		for i := range pixels {
			level, to := levels[i*channels+from], sample[width*(first+i*step):]
			if width == 1 {
				to[0] = byte(level + 0.5)
			} else {
				t.put(to, float64(float64(level)*float64(by))+float64(shift))
			}
		}
	}
	return sample
}

// put stores a value in the encoding of the network's input.
func (t *ImageTarget) put(to []byte, v float64) {
	if t.port.Type.Whole() {
		v = math.Round(v)
	}
	switch t.port.Encoding {
	case plan.Float32:
		binary.LittleEndian.PutUint32(to, math.Float32bits(float32(v)))
	case plan.Float64:
		binary.LittleEndian.PutUint64(to, math.Float64bits(v))
	case plan.Int64:
		binary.LittleEndian.PutUint64(to, uint64(int64(v)))
	}
}
