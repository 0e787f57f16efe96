package dataset

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"image"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/modelconfig"
	"github.com/shardy-network/orchestrator/gateway/client/inference/raster"
)

// ImageOptions controls how images are converted to network input. The fields hold the values of the flags of
// "shardy infer", and their zero values select the defaults.
type ImageOptions struct {
	Pixels, Colors, Fit, Background string
	Mean, Deviation                 []float32 // in the order of the network's channels
	MaxFailures                     int       // the number of broken files that may be skipped
	Boxes                           bool      // the network is a detector
	Lines                           bool      // the network reads lines of text
	ToImages                        bool      // the results are written as images

	// Config is from the model's files, and Family is usual for such a network. A flag takes precedence over Config,
	// that over the model's metadata, and that over Family.
	Config, Family modelconfig.Image
}

// configure sets the value range, channel order, fit and background, and records where each choice comes from.
func (t *ImageTarget) configure(metadata map[string]string, o ImageOptions) (err error) {
	t.options = o
	t.warnings = slices.Clone(o.Config.Warnings)
	t.canvas.Background, err = parseBackground(o.Background)
	if err != nil {
		return err
	}
	sources := []modelconfig.Image{o.Config, fromMetadata(metadata), o.Family}
	if err := cmp.Or(t.chooseFit(o), t.chooseColors(o, sources)); err != nil {
		return err
	}
	return t.chooseValues(o, sources)
}

func fromMetadata(metadata map[string]string) modelconfig.Image {
	ranges := map[string]string{"normalized_0_1": "0..1", "normalized_1_1": "-1..1", "nominalrange_0_255": "0..255"}
	m := modelconfig.Image{Source: "metadata", Pixels: ranges[metadataValue(metadata, "Image.NominalPixelRange")]}
	if strings.HasPrefix(metadataValue(metadata, "Image.BitmapPixelFormat"), "bgr") {
		m.Colors = "bgr"
	}
	return m
}

func (t *ImageTarget) chooseFit(o ImageOptions) error {
	c := &t.canvas
	c.Filter = o.Config.Filter
	source := "default"
	switch {
	case o.Fit != "":
		c.Fit = raster.Fit(o.Fit)
		source = "--fit"
	case o.Config.Fit != "" && c.Size.X > 0:
		c.Fit = o.Config.Fit
		c.Scaled = o.Config.Scaled
		source = o.Config.Source
	case o.Family.Fit != "":
		c.Fit = o.Family.Fit
		source = o.Family.Source
	case o.ToImages || c.Size.X == 0:
		c.Fit = raster.Stretch
	case o.Pixels == "imagenet":
		c.Fit = raster.ImageNet
	default:
		c.Fit = raster.Crop
	}
	if !slices.Contains(raster.Fits, c.Fit) {
		return inputErrorf("--fit %s: want crop, stretch, pad, letterbox or imagenet", o.Fit)
	}
	if want := o.Config.Size; want.X > 0 && want != c.Size {
		t.warnings = append(t.warnings, fmt.Sprintf("%s is for images of %s, but the network receives %s",
			o.Config.Source, formatSize(want), formatSize(c.Size)))
		c.Scaled = image.Pt((c.Scaled.X*c.Size.X+want.X-1)/want.X, (c.Scaled.Y*c.Size.Y+want.Y-1)/want.Y)
	}
	fit := fmt.Sprintf("%s to %s", c.Fit, formatSize(c.Size))
	if c.Scaled.X > 0 && c.Scaled != c.Size {
		fit = fmt.Sprintf("%s to %s and keep the central %s", c.Fit, formatSize(c.Scaled), formatSize(c.Size))
	}
	t.choices = append(t.choices, fmt.Sprintf("%s (%s), %s", fit, source, c.Filter))
	return nil
}

func (t *ImageTarget) chooseColors(o ImageOptions, sources []modelconfig.Image) error {
	chosen := modelconfig.Image{Source: "default", Colors: "rgb"}
	if o.Colors != "" {
		chosen = modelconfig.Image{Source: "--colors", Colors: strings.ToLower(o.Colors)}
	} else if i := slices.IndexFunc(sources, func(m modelconfig.Image) bool { return m.Colors != "" }); i >= 0 {
		chosen = sources[i]
	}
	if chosen.Colors != "rgb" && chosen.Colors != "bgr" {
		return inputErrorf("--colors %s: want rgb or bgr", o.Colors)
	}
	t.bgr = chosen.Colors == "bgr"
	if t.canvas.Channels > 1 {
		t.choices = append(t.choices, chosen.Colors+" ("+chosen.Source+")")
	}
	return nil
}

// valueSource returns the source of the range. A mean is relative to its range, so no other source supplies one.
func (t *ImageTarget) valueSource(o ImageOptions, sources []modelconfig.Image) (modelconfig.Image, error) {
	if o.Pixels != "" {
		return modelconfig.Image{Source: "--pixels", Pixels: o.Pixels}, nil
	}
	for _, m := range sources {
		assumed := m.Source == o.Family.Source
		switch {
		case m.Pixels == "":
		case t.port.Type.Whole() && (assumed || m.Source == o.Config.Source): // Such a network normalises its input.
		case assumed && (o.Mean != nil || o.Deviation != nil):
		case assumed:
			t.warnings = append(t.warnings, m.Warnings...)
			return m, nil
		default:
			return m, nil
		}
	}
	switch {
	case t.port.Type.Whole():
		return modelconfig.Image{Source: "default for integers", Pixels: "0..255"}, nil
	case o.Mean != nil || o.Boxes:
		return modelconfig.Image{Source: "default", Pixels: "0..1"}, nil
	}
	return modelconfig.Image{}, inputErrorf("the model does not specify its range of pixel values: " +
		"set --pixels to 0..1, -1..1, 0..255 or imagenet (for torchvision models)")
}

func (t *ImageTarget) chooseValues(o ImageOptions, sources []modelconfig.Image) error {
	m, err := t.valueSource(o, sources)
	if err != nil {
		return err
	}
	o.Pixels = m.Pixels
	choice := "pixels " + m.Pixels
	choose := func(flag string, given, configured []float32) []float32 {
		values := given
		if given != nil {
			m.Source += ", --" + flag
		} else {
			values = t.inChannelOrder(configured)
		}
		if values != nil {
			choice += fmt.Sprintf(", %s %v", flag, values)
		}
		return values
	}
	o.Mean = choose("mean", o.Mean, m.Mean)
	o.Deviation = choose("std", o.Deviation, m.Deviation)
	t.choices = append(t.choices, choice+" ("+m.Source+")")
	if err := t.setNormalisation(o); err != nil {
		return err
	}
	return t.checkWholeValues(o.Pixels)
}

// inChannelOrder converts values for red, green and blue to the network's order, or to one value if they are equal.
func (t *ImageTarget) inChannelOrder(rgb []float32) []float32 {
	if len(rgb) > 0 && slices.Min(rgb) == slices.Max(rgb) {
		return rgb[:1]
	}
	values := slices.Clone(rgb)
	if t.bgr {
		slices.Reverse(values)
	}
	return values
}

// String describes how the images are prepared, and the source of each choice.
func (t *ImageTarget) String() string { return strings.Join(t.choices, "; ") }

// metadataValue looks up a key regardless of its case, and returns the value in lower case.
func metadataValue(metadata map[string]string, key string) string {
	for k, v := range metadata {
		if strings.EqualFold(k, key) {
			return strings.ToLower(v)
		}
	}
	return ""
}

func (t *ImageTarget) setNormalisation(o ImageOptions) (err error) {
	t.low, t.span = 0, 1
	switch o.Pixels {
	case "0..1":
	case "-1..1":
		t.low, t.span = -1, 2
	case "0..255":
		t.span = 255
	case "0..65535":
		t.span = 65535
	case "imagenet":
		if o.Mean != nil || o.Deviation != nil || t.canvas.Channels != 3 {
			return inputErrorf("--pixels imagenet requires three colour channels and cannot be combined with --mean or --std")
		}
		o.Mean, o.Deviation = []float32{0.485, 0.456, 0.406}, []float32{0.229, 0.224, 0.225}
		if t.bgr {
			slices.Reverse(o.Mean)
			slices.Reverse(o.Deviation)
		}
	default:
		return inputErrorf("--pixels %s: want 0..1, -1..1, 0..255, 0..65535 or imagenet", o.Pixels)
	}
	if t.mean, err = perChannel("mean", o.Mean, 0, t.canvas.Channels); err != nil {
		return err
	}
	if slices.Contains(o.Deviation, 0) {
		return inputErrorf("--std must not be 0")
	}
	t.deviation, err = perChannel("std", o.Deviation, 1, t.canvas.Channels)
	return err
}

// perChannel expands the values of a flag to one for each channel.
func perChannel(flag string, values []float32, fallback float32, channels int) ([]float32, error) {
	for _, v := range values {
		if math.IsNaN(float64(v)) || math.IsInf(float64(v), 0) {
			return nil, inputErrorf("--%s %v: want a finite number", flag, v)
		}
	}
	switch len(values) {
	case 0:
		return slices.Repeat([]float32{fallback}, channels), nil
	case 1:
		return slices.Repeat(values, channels), nil
	case channels:
		return values, nil
	}
	return nil, inputErrorf("--%s has %d values, but the network has %d colour channels", flag, len(values), channels)
}

// checkWholeValues refuses a normalisation whose results an integer input cannot hold.
func (t *ImageTarget) checkWholeValues(pixels string) error {
	if !t.port.Type.Whole() {
		return nil
	}
	limits, bounded := map[onnx.Type][2]float32{
		onnx.Bool: {0, 1}, onnx.Uint8: {0, 255}, onnx.Int8: {-128, 127}, onnx.Uint16: {0, 65535}, onnx.Int16: {-32768, 32767},
	}[t.port.Type]
	for c := range t.canvas.Channels {
		by, black := t.linear(c)
		white := black + float32(255*by)
		whole := by == float32(int(by)) && black == float32(int(black))
		if !whole || bounded && (min(black, white) < limits[0] || max(black, white) > limits[1]) {
			remedy := "--pixels 0..255"
			if t.port.Type == onnx.Int8 {
				remedy += " --mean 128"
			}
			return inputErrorf("input %s is %s and cannot hold the pixel values from %v to %v that result from --pixels %s: use %s",
				t.port.Name, t.port.Type, black, white, pixels, remedy)
		}
	}
	return nil
}

// parseBackground parses the value of --background.
func parseBackground(text string) (rgb [3]uint8, err error) {
	switch strings.ToLower(text) {
	case "", "white":
		return [3]uint8{255, 255, 255}, nil
	case "black":
		return rgb, nil
	}
	if b, err := hex.DecodeString(strings.TrimPrefix(text, "#")); err == nil && len(b) == len(rgb) {
		return [3]uint8(b), nil
	}
	parts := strings.Split(text, ",")
	valid := len(parts) == len(rgb)
	for i := 0; valid && i < len(rgb); i++ {
		level, err := strconv.ParseUint(strings.TrimSpace(parts[i]), 10, 8)
		rgb[i], valid = uint8(level), err == nil
	}
	if !valid {
		return rgb, inputErrorf("--background %s: want white, black, or red, green and blue as in 255,128,0 or #ff8000", text)
	}
	return rgb, nil
}
