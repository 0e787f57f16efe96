package infercmd

import (
	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/gateway/client/inference"
	"github.com/shardy-network/orchestrator/gateway/client/inference/boxes"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
)

func addBoxFlags(f *inference.Request, c *cobra.Command) {
	fl := c.Flags()
	fl.BoolVar(&f.Boxes, "boxes", false, "decode the outputs of an object detector to boxes in the coordinates of each image")
	fl.Float64Var(&f.Box.MinScore, "min-score", boxes.DefaultMinScore, "lowest score of a box")
	fl.Float64Var(&f.Box.GivenIoU, "iou", boxes.DefaultIoU, "intersection over union above which only the better of two boxes of one class is kept; for a network that removes duplicates itself, it applies only if it is given")
	fl.StringVar(&f.Box.Format, "box-format", "", "meaning of a detector's outputs: "+boxes.FormatNames()+" (default: recognised from the network)")
	fl.StringVar(&f.Box.Units, "box-units", "", "unit of a detector's coordinates: pixels, or fractions of the input's size (default: from --box-format)")
}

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

func addTokenFlags(t *inference.TokenOptions, c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&t.Tokenizer, "tokenizer", "", "the network's tokenizer.json from Hugging Face; "+
		"--input then has one text per line, row or JSON document, or a pair in two --columns")
	f.StringVar(&t.Pooling, "pool", "", "combine the vectors of a text's tokens into one embedding: "+
		"mean, cls, max, last or none (default: from --model-config; for a pool of workers, see --worker-pool)")
	f.BoolVar(&t.Normalize, "normalize", false,
		"scale each text's embedding to a length of 1 (default: from --model-config)")
	f.IntVar(&t.MaxTokens, "max-tokens", 0, "truncate each text to this many tokens, including special tokens "+
		"(default: the limit of --model-config, the tokenizer or the network)")
}

func addTableFlags(o *dataset.TableOptions, c *cobra.Command) {
	f := c.Flags()
	f.StringSliceVar(&o.Columns, "columns", nil, "columns of a table that supply the inputs, in order: names, positions from 1, or ranges such as 2-5 (default: those named after the inputs, otherwise all)")
	f.StringVar(&o.IDColumn, "id-column", "", "name or position of the column of a table that identifies each sample in the results")
	f.StringVar(&o.Header, "header", "", "whether the first row of a table names its columns: yes or no (default: detected, and refused if ambiguous)")
	f.StringVar(&o.Decimal, "decimal", "", "decimal mark of a table, which may then have thousands separators: point or comma (default: detected, and refused if ambiguous)")
}
