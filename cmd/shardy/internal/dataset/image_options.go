package dataset

import (
	"cmp"
	"encoding/hex"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/raster"
)

// ImageOptions controls how images are converted to network input. The fields hold the values of the flags of
// "shardy infer", and their zero values select the defaults.
type ImageOptions struct {
	Pixels, Colors, Fit, Background string
	Mean, Deviation                 []float32 // in the order of the network's channels
	MaxFailures                     int       // the number of broken files that may be skipped
	Boxes                           bool      // use the defaults for a detector
}

// configure sets the value range, channel order, fit and background from the options and the model's metadata.
func (t *ImageTarget) configure(metadata map[string]string, o ImageOptions) (err error) {
	switch colors := strings.ToLower(o.Colors); colors {
	case "":
		t.bgr = strings.HasPrefix(metadataValue(metadata, "Image.BitmapPixelFormat"), "bgr")
	case "rgb", "bgr":
		t.bgr = colors == "bgr"
	default:
		return inputErrorf("--colors %s: want rgb or bgr", o.Colors)
	}
	switch t.canvas.Fit = raster.Fit(o.Fit); {
	case slices.Contains(raster.Fits, t.canvas.Fit):
	case o.Fit != "":
		return inputErrorf("--fit %s: want crop, stretch, pad, letterbox or imagenet", o.Fit)
	case o.Boxes:
		t.canvas.Fit = raster.Letterbox
	case o.Pixels == "imagenet":
		t.canvas.Fit = raster.ImageNet
	default:
		t.canvas.Fit = raster.Crop
	}
	if t.canvas.Background, err = parseBackground(o.Background); err != nil {
		return err
	}
	ranges := map[string]string{"normalized_0_1": "0..1", "normalized_1_1": "-1..1", "nominalrange_0_255": "0..255"}
	switch o.Pixels = cmp.Or(o.Pixels, ranges[metadataValue(metadata, "Image.NominalPixelRange")]); {
	case o.Pixels != "":
	case t.port.Type.Whole():
		o.Pixels = "0..255"
	case o.Mean != nil || o.Boxes:
		o.Pixels = "0..1"
	default:
		return inputErrorf("the model does not specify its range of pixel values: set --pixels to 0..1, -1..1, 0..255 or imagenet (for torchvision models)")
	}
	if err := t.setNormalisation(o); err != nil {
		return err
	}
	return t.checkWholeValues(o.Pixels)
}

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
		white := black + 255*by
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
