package infercmd

import (
	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
)

// imageFlags has the names of the flags that addImageFlags adds.
var imageFlags = []string{"pixels", "colors", "fit", "background", "mean", "std"}

func addImageFlags(o *dataset.ImageOptions, c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&o.Pixels, "pixels", "",
		"range of pixel values that the network expects: 0..1, -1..1, 0..255, 0..65535 or imagenet "+
			"(default: from --model-config or the model's metadata)")
	f.StringVar(&o.Colors, "colors", "", "colour channel order: rgb or bgr "+
		"(default: from --model-config or the model's metadata, otherwise rgb)")
	f.StringVar(&o.Fit, "fit", "",
		"how to fit an image to the input: crop, stretch, pad (with black), letterbox (with grey) or imagenet "+
			"(default: from --model-config or --box-format, stretch for png results or an open width, "+
			"imagenet with --pixels imagenet, otherwise crop)")
	f.StringVar(&o.Background, "background", "white", "colour behind transparent pixels: white, black, R,G,B or #RRGGBB")
	f.Float32SliceVar(&o.Mean, "mean", nil, "mean to subtract from pixel values, one for all channels or one per channel in the order of --colors, for example 0.485,0.456,0.406")
	f.Float32SliceVar(&o.Deviation, "std", nil, "standard deviation to divide pixel values by after subtracting --mean")
}

// noteIgnoredImageFlags reports the flags for images that were given although the samples are something else.
func noteIgnoredImageFlags(a *core.App, f *inferFlags) {
	for _, name := range imageFlags {
		if f.Changed(name) {
			a.AddNotes("--" + name + " is ignored, because it applies only to images")
		}
	}
}

// readImageDirectory returns the images below --input, and reports the files that it has skipped.
func readImageDirectory(a *core.App, r *dataset.Reader, f *inferFlags) (*dataset.Samples, error) {
	files, names, err := ImageFiles(a, f.Input, f.Hidden)
	if err != nil {
		return nil, err
	}
	r.Images.MaxFailures = int(f.maxFailures)
	s, err := r.ReadImages(files, names)
	if err != nil {
		return nil, err
	}
	reportSkipped(a, s, "file")
	a.AddNotes(s.Notes...)
	return s, nil
}
