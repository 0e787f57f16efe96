package dataset

import (
	"cmp"
	"fmt"
	"image"
	"math/bits"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/inference/raster"
)

// OpenImagePort returns an input for images whose width the model leaves open. An open side has the size 0, unless size
// is not zero and supplies it. The second result is false for any other input.
func OpenImagePort(v onnx.Value, size image.Point) (plan.Port, bool) {
	p := plan.Port{Name: v.Name, Type: v.Type, Encoding: plan.EncodingOf(v.Type), Dims: rowShape(v)}
	if len(p.Dims) != 4 || p.Dims[0] != 1 {
		return p, false
	}
	if p.Dims[1] == 0 && p.Dims[3] != 1 && p.Dims[3] != 3 {
		p.Dims[1] = 3 // Optimum leaves the number of channels open too.
	}
	t, err := newImageTarget([]plan.Port{p})
	if err != nil || t.canvas.Size.X > 0 {
		return p, false
	}
	p.Dims = t.dims(image.Pt(size.X, cmp.Or(t.canvas.Size.Y, size.Y)))
	return p, true
}

// dims returns the shape of the network's input for a canvas of the given size.
func (t *ImageTarget) dims(size image.Point) []int {
	if t.channelsLast {
		return []int{1, size.Y, size.X, t.canvas.Channels}
	}
	return []int{1, t.canvas.Channels, size.Y, size.X}
}

// Dims returns the shape of sample i, for an input from [OpenImagePort]. It depends on no other sample.
func (t *ImageTarget) Dims(i int) []int { return t.dims(t.canvasOf(i).Size) }

// maxWidthRatio limits an open width, as a multiple of the height. A rule or a scan line would otherwise be enlarged
// beyond the memory of a job, and stop the run.
const maxWidthRatio = 128

func (t *ImageTarget) canvasOf(i int) raster.Canvas {
	c := t.canvas
	size := t.files[i].header.Size
	switch {
	case c.Size.Y == 0:
		c.Size = size
	case c.Size.X == 0:
		width := (size.X*c.Size.Y + size.Y - 1) / size.Y
		c.Size.X = widthClass(min(max(width, c.Size.Y/2, 1), maxWidthRatio*c.Size.Y))
	}
	return c
}

// widthClass rounds a width up to a multiple of 8, and above 128 to one of eight steps per doubling, because each
// width must be planned.
func widthClass(width int) int {
	step := max(8, 1<<bits.Len(uint(width-1))/16)
	return (width + step - 1) / step * step
}

func formatSize(size image.Point) string {
	switch {
	case size.Y == 0:
		return "each image's own size"
	case size.X == 0:
		return fmt.Sprintf("a height of %d and the width that each image needs", size.Y)
	}
	return fmt.Sprintf("%d x %d", size.X, size.Y)
}

// The factors by which the aspect ratios of an image and of the input may differ without a warning. Networks are
// trained on photographs of up to 2:1 in a square, but a line of text must keep all its letters, at a legible size.
const (
	maxMismatch            = 2
	maxLineMismatch        = 1.3
	maxCroppedLineMismatch = 1.02
)

// fitsBadly reports whether fitting removes, distorts or shrinks so much of sample i that its result is doubtful.
func (t *ImageTarget) fitsBadly(i int) bool {
	c := t.canvasOf(i)
	size := t.files[i].header.Size
	wider := float64(size.X) * float64(c.Size.Y) / (float64(size.Y) * float64(c.Size.X))
	mismatch := max(wider, 1/wider)
	lines := t.options.Lines
	switch {
	case lines && wider > maxLineMismatch:
		return true
	case c.Fit == raster.Pad || c.Fit == raster.Letterbox:
		return !lines && mismatch > maxMismatch && (size.X > c.Size.X || size.Y > c.Size.Y)
	case lines && c.Fit != raster.Stretch:
		return mismatch > maxCroppedLineMismatch || c.Fit == raster.ImageNet
	}
	return mismatch > maxMismatch
}

// Warnings lists the settings that are not applied or are only assumed, and the images that fit badly.
func (t *ImageTarget) Warnings() []string {
	var bad []*imageFile
	for i := range t.files {
		if t.fitsBadly(i) {
			bad = append(bad, &t.files[i])
		}
	}
	if bad == nil {
		return t.warnings
	}
	effect := "cuts off much of"
	switch t.canvas.Fit {
	case raster.Stretch:
		effect = "badly distorts"
	case raster.Pad, raster.Letterbox:
		effect = "badly shrinks"
	}
	remedy := "divide them, or choose another --fit or --size"
	if t.options.Lines && t.canvas.Size.X > 0 {
		remedy = "omit --size if the network takes any width, or else divide long lines and use --fit pad"
	}
	names := listOf(len(bad), func(i int) string {
		return fmt.Sprintf("%q (%s)", bad[i].name, formatSize(bad[i].header.Size))
	})
	return append(slices.Clone(t.warnings), fmt.Sprintf("--fit %s %s %d of %s, whose results may be wrong: %s; %s",
		t.canvas.Fit, effect, len(bad), phrase.Count(len(t.files), "image"), names, remedy))
}
