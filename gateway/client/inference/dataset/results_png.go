package dataset

import (
	"bytes"
	"cmp"
	"fmt"
	"image"
	"image/png"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/phrase"
)

// pixelRanges has the values of black and white for the fixed ranges of --output-pixels.
var pixelRanges = map[string][2]float64{"0..1": {0, 1}, "-1..1": {-1, 1}, "0..255": {0, 255}}

// otherScalings describes the remaining values of --output-pixels.
var otherScalings = map[string]string{
	"minmax":  "each image's lowest value is black and its highest is white",
	"sigmoid": "the sigmoid of each value runs from black to white",
	"classes": "each grey level is the number of the channel with the highest value",
}

// A PNGWriter writes the only output of each sample as an image with 8 bits per channel.
type PNGWriter struct {
	// Save, if not nil, stores the file of a sample instead of [ResultWriter.Out].
	Save func(sample int, file []byte) error

	port         plan.Port
	operator     string
	scaling      string // a value of --output-pixels
	samples      *Samples
	channelsLast bool // preferred if the shape allows both orders
	bgr          bool

	out      io.Writer
	doubtful []int // the samples whose values do not suit the range
}

// A pixelLayout locates the pixels of an image in a tensor.
type pixelLayout struct {
	size                   image.Point
	channels               int
	pixelStep, channelStep int
}

func newPNGWriter(outputs []plan.Port, o ResultOptions) (*PNGWriter, error) {
	if _, isRange := pixelRanges[o.Pixels]; !isRange && o.Pixels != "" && otherScalings[o.Pixels] == "" {
		return nil, inputErrorf("--output-pixels %s: want 0..1, -1..1, 0..255, minmax, sigmoid or classes", o.Pixels)
	}
	if len(outputs) != 1 {
		return nil, inputErrorf("a PNG file holds one output, but the network has %s: choose one with --outputs",
			formatPorts(outputs))
	}
	return &PNGWriter{port: outputs[0], operator: o.Operator, scaling: o.Pixels}, nil
}

// Prepare chooses the scaling for the results of s, and describes it. It must be called before the first result.
func (w *PNGWriter) Prepare(s *Samples) (string, error) {
	w.samples = s
	if s.Images != nil {
		w.channelsLast = s.Images.channelsLast
		w.bgr = s.Images.bgr
	}
	l, err := w.layout(w.port.Dims)
	if err != nil {
		return "", err
	}
	source := "--output-pixels " + w.scaling
	if w.scaling == "" {
		w.scaling = w.defaultScaling(l)
		source = "default; see --output-pixels"
	}
	colors := map[int]string{1: "grey", 3: "rgb", 4: "rgb and alpha"}[l.channels]
	switch {
	case w.scaling == "classes" && l.channels > 1 && l.channels <= 256:
		colors = fmt.Sprintf("%d classes", l.channels)
	case w.scaling == "classes" || colors == "":
		return "", inputErrorf("output %q has %s, but a PNG file needs 1, 3 or 4, or 2 to 256 with "+
			"--output-pixels classes", w.port.Name, phrase.Count(l.channels, "channel"))
	case w.bgr:
		colors = strings.Replace(colors, "rgb", "bgr", 1)
	}
	r := pixelRanges[w.scaling]
	scaling := cmp.Or(otherScalings[w.scaling], fmt.Sprintf("%v is black and %v is white", r[0], r[1]))
	return fmt.Sprintf("%s, in the size of output %q; %s (%s)", colors, w.port.Name, scaling, source), nil
}

func (w *PNGWriter) defaultScaling(l pixelLayout) string {
	t := w.samples.Images
	switch {
	case l.channels == 2 || l.channels > 4 || l.channels > 1 && strings.HasSuffix(w.operator, "Softmax"):
		return "classes"
	case w.port.Type == onnx.Bool || w.operator == "Sigmoid":
		return "0..1"
	case w.port.Type.Whole():
		return "0..255"
	case w.operator == "Tanh":
		return "-1..1"
	case t != nil && t.canvas.Channels == l.channels: // An upscaler or a filter keeps the range of its input.
		by, black := t.linear(0)
		for name, r := range pixelRanges {
			if math.Abs(float64(black)-r[0])+math.Abs(float64(black+float32(255*by))-r[1]) < 0.02 {
				return name
			}
		}
	}
	return "0..1"
}

// layout interprets a shape as that of an image, with or without axes for the batch and the channels.
func (w *PNGWriter) layout(dims []int) (pixelLayout, error) {
	if len(dims) == 4 && dims[0] == 1 {
		dims = dims[1:]
	} else if len(dims) == 2 && dims[0] > 1 {
		dims = []int{1, dims[0], dims[1]}
	}
	if len(dims) != 3 || slices.Contains(dims, 0) || w.port.Variable || w.port.Type == onnx.String {
		return pixelLayout{}, inputErrorf("the output %s is not an image: choose another --format or other --outputs",
			formatPorts([]plan.Port{w.port}))
	}
	// The order is decided for the planned port, so that it is the same for images of all sizes.
	planned := append([]int{1}, w.port.Dims...)
	first := planned[len(planned)-3]
	last := planned[len(planned)-1]
	hasChannels := len(w.port.Dims) == 4 || first > 1
	if hasChannels && (last <= 4 && first > 4 || w.channelsLast && (last <= 4 || first > 4)) {
		return pixelLayout{size: image.Pt(dims[1], dims[0]), channels: dims[2], pixelStep: dims[2], channelStep: 1}, nil
	}
	size := image.Pt(dims[2], dims[1])
	return pixelLayout{size: size, channels: dims[0], pixelStep: 1, channelStep: size.X * size.Y}, nil
}

func (w *PNGWriter) open(out io.Writer) sink {
	w.out = out
	w.doubtful = nil
	return w
}

func (w *PNGWriter) write(i int, outputs []Tensor) error {
	l, err := w.layout(outputs[0].Dims)
	if err != nil {
		return err
	}
	values := outputs[0].Floats()
	if math.IsNaN(float64(slices.Max(values))) {
		return inputErrorf("the result of %s contains NaN, which a PNG file cannot hold: use another --format",
			w.samples.Describe(i))
	}
	if !w.suitsRange(values) {
		w.doubtful = append(w.doubtful, i)
	}
	m := w.render(values, l)
	if w.Save == nil {
		return png.Encode(w.out, m)
	}
	var file bytes.Buffer
	if err := png.Encode(&file, m); err != nil {
		return err
	}
	return w.Save(i, file.Bytes())
}

func (*PNGWriter) finish() error { return nil }

func (w *PNGWriter) render(values []float32, l pixelLayout) image.Image {
	if w.scaling == "classes" {
		return renderClasses(values, l)
	}
	level := w.levels(values)
	if l.channels == 1 {
		m := image.NewGray(image.Rectangle{Max: l.size})
		for i, v := range values {
			m.Pix[i] = level(v)
		}
		return m
	}
	order := []int{0, 1, 2, 3}
	if w.bgr {
		slices.Reverse(order[:3])
	}
	m := image.NewNRGBA(image.Rectangle{Max: l.size})
	for i := range l.size.X * l.size.Y {
		m.Pix[4*i+3] = 255
		for c, to := range order[:min(l.channels, len(order))] {
			m.Pix[4*i+to] = level(values[i*l.pixelStep+c*l.channelStep])
		}
	}
	return m
}

func renderClasses(scores []float32, l pixelLayout) image.Image {
	m := image.NewGray(image.Rectangle{Max: l.size})
	for i := range m.Pix {
		pixel := scores[i*l.pixelStep:]
		for c := range l.channels {
			if pixel[c*l.channelStep] > pixel[int(m.Pix[i])*l.channelStep] {
				m.Pix[i] = uint8(c)
			}
		}
	}
	return m
}

// levels returns the function that converts the values of one image.
func (w *PNGWriter) levels(values []float32) func(float32) uint8 {
	r := pixelRanges[w.scaling]
	if w.scaling == "minmax" {
		r = [2]float64{float64(slices.Min(values)), float64(slices.Max(values))}
	}
	return func(v float32) uint8 {
		share := (float64(v) - r[0]) / (r[1] - r[0])
		if w.scaling == "sigmoid" {
			share = 1 / (1 + math.Exp(-float64(v)))
		}
		if math.IsNaN(share) { // All values are equal.
			return 0
		}
		return uint8(math.Round(255 * min(max(share, 0), 1)))
	}
}

// suitsRange reports whether a fixed range is plausible. Upscalers overshoot at edges, so one value in a hundred may
// lie more than a tenth outside it. Integers may be labels, and must all fit.
func (w *PNGWriter) suitsRange(values []float32) bool {
	r, fixed := pixelRanges[w.scaling]
	if !fixed {
		return true
	}
	highest := float64(slices.Max(values))
	if w.port.Type.Whole() {
		return float64(slices.Min(values)) >= r[0] && highest <= r[1]
	}
	margin := (r[1] - r[0]) / 10
	outside := 0
	for _, v := range values {
		if float64(v) < r[0]-margin || float64(v) > r[1]+margin {
			outside++
		}
	}
	fractions := w.scaling == "0..255" && highest > 0 && highest < 2
	return 100*outside <= len(values) && !fractions
}

// Warnings names the written images whose values do not suit the range.
func (w *PNGWriter) Warnings() []string {
	if w.doubtful == nil {
		return nil
	}
	names := listOf(len(w.doubtful), func(i int) string { return quote(w.samples.Name(w.doubtful[i])) })
	return []string{fmt.Sprintf("the range %s clips many values or leaves them all black in %s: %s; %s",
		w.scaling, phrase.Count(len(w.doubtful), "image"), names, "choose other --output-pixels")}
}
