package infercmd

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/inference"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// Command returns the "shardy infer" command.
func Command(a *core.App) *cobra.Command {
	f := inference.Request{Top: -1}
	c := &cobra.Command{
		Use:   "infer MODEL",
		Short: "Run an ONNX neural network on images, texts or numbers, or describe it",
		Args:  cobra.ExactArgs(1),
		Long: "Run a neural network in ONNX format. With --input, the workers compute every sample, and the results are verified\n" +
			"bit for bit. Without --input, describe the network and list everything that keeps it from being computed.\n\n" +
			"Samples can be images (a PNG, JPEG, WebP or TIFF file, or a directory of them), NumPy arrays (.npy, .npz), rows of a CSV file,\n" +
			"or texts with --tokenizer. For a language model in GGUF format, use shardy generate.",
		Example: "  shardy infer mobilenet.onnx\n" +
			"  shardy infer mobilenet.onnx --input photos/ --pixels imagenet --classes names.txt -o labels.csv\n" +
			"  shardy infer yolo.onnx --input photos/ --boxes -o boxes.jsonl\n" +
			"  shardy infer minilm.onnx --tokenizer tokenizer.json --input sentences.txt --pool mean -o embeddings.npy\n" +
			"  shardy infer reranker.onnx --tokenizer tokenizer.json --input pairs.csv --columns query,passage\n" +
			"  shardy infer upscaler.onnx --input photos/ --pixels 0..1 --format png -o large/\n" +
			"  shardy infer iris.onnx --input flowers.csv --format json",
	}
	c.RunE = a.RunE(func(ctx context.Context, args []string) error {
		if err := startRecording(&f, a, c, args); err != nil {
			return err
		}
		return execute(ctx, a, args[0], &f)
	})
	addFlags(&f, c)
	return c
}

// execute computes or describes the network in a file.
func execute(ctx context.Context, a *core.App, model string, f *inference.Request) error {
	if err := f.Validate(); err != nil {
		return err
	}
	n, err := inference.OpenNetwork(a.Workspace(), model, f.NetworkOptions)
	if err != nil {
		return err
	}
	defer n.Close()
	if f.Input == "" {
		return describe(a, model, n, f)
	}
	if a.JSON && f.ToStdout() {
		return core.Usagef("--json requires an output file: use --output FILE")
	}
	f.Connect = connector(a)
	result, err := inference.Infer(ctx, a.Workspace(), n, f)
	if err != nil || f.Replay != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(result)
	}
	a.Logf("%s computed and verified", phrase.Count(result.Samples, "sample"))
	return nil
}

// connector returns the function that connects to the orchestrator.
func connector(a *core.App) func() (*submit.Remote, error) {
	return func() (*submit.Remote, error) {
		api, err := a.Dial()
		if err != nil {
			return nil, err
		}
		return workcmd.Remote(a, api), nil
	}
}

// describe prints a description of the network. It returns an error unless that is known to be computable.
func describe(a *core.App, model string, n *inference.Network, f *inference.Request) error {
	d, err := n.Describe(a.Workspace(), f)
	if err != nil {
		return err
	}
	if a.JSON {
		err = a.PrintJSON(d)
	} else {
		err = a.PrintFields(n.DescriptionFields(d)...)
	}
	if err != nil || d.Computable {
		return err
	}
	if len(d.Obstacles) == 0 {
		return core.Usagef("cannot tell whether %s runs: give the shapes of its samples with --size or --input", model)
	}
	return core.Exitf(core.ExitRefused, "%s has %s", model, phrase.Count(len(d.Obstacles), "obstacle"))
}

func addFlags(f *inference.Request, c *cobra.Command) {
	fl := c.Flags()
	fl.StringVar(&f.Input, "input", "",
		"samples: an image, a directory of images, a NumPy array, a CSV file or a file of texts; - for stdin")
	core.HiddenFlag(c, &f.Hidden)
	core.OutputOrDirFlag(c, &f.Output, "output", "o", "-",
		"output file, or - for stdout; a directory with --format png", f.WritesDirectory)
	fl.StringVar(&f.Format, "format", "",
		"output format: csv, tsv, json, npy, npz or png (default: from the output file's extension, otherwise csv)")
	fl.StringVar(&f.OutputPixels, "output-pixels", "",
		"how the png format converts values: 0..1, -1..1 or 0..255 for black to white, minmax, sigmoid, or classes "+
			"(default: from the network and --pixels)")
	fl.StringArrayVar(&f.Sizes, "size", nil,
		"shape of an input with dynamic dimensions, for example 1x3x224x224, NAME=1x3x224x224, or 1x3x48xW for "+
			"the width that each image needs (may be repeated; default: from the samples or --model-config)")
	fl.StringArrayVar(&f.Fixed, "set", nil,
		"set an input to the same value for all samples, as NAME=NUMBER, for example a sampling rate (may be repeated)")
	fl.StringSliceVar(&f.Outputs, "outputs", nil,
		"compute only these outputs of the network, as `NAME,NAME` (default: all)")
	fl.StringVar(&f.ConfigDir, "model-config", "",
		"directory of Hugging Face's files such as modules.json and preprocessor_config.json, or none "+
			"(default: that of the model, the parent of onnx/, or that of the tokenizer)")
	fl.IntVar(&f.Top, "top", -1,
		"write only this many highest-scoring classes per sample; 0 writes all values; -1 means 1 for an image classifier, otherwise 0")
	fl.StringVar(&f.Classes, "classes", "", "file of class names, one per line")
	fl.BoolVar(&f.Text, "text", false, "decode the output as a line of text (CTC), using the letters in --classes")
	addTableFlags(&f.Table, c)
	addImageFlags(&f.ImageOptions, c)
	addBoxFlags(f, c)
	addTokenFlags(&f.Tokens, c)
	fl.Uint32Var(&f.MaxBadSamples, "max-failures", 0,
		"maximum number of samples that may be broken or fail, and be omitted from the output")
	fl.IntVar(&f.Stages, "stages", 0,
		"split the network into this many pipeline stages, each with its own weights (0: as many as are needed to fit a job's memory)")
	fl.Uint64Var(&f.JobMiB, "memory", inference.DefaultJobMemory>>20,
		"maximum memory of a job, in MiB; a network that needs more is split into stages")
	fl.IntVar(&f.ChunkSamples, "chunk-samples", 0,
		"number of samples per chunk, as far as a job can take them (default: from the network, the input and the connected workers)")
	fl.BoolVar(&f.GPU, "card", false,
		"compile a quantised network to a kernel for GPUs (graphics cards); workers without a GPU take longer to run it")
	fl.StringVar(&f.Name, "name", "", "name of the pipeline (default: the model's file name)")
	cmdline.GroupFlags(c, cmdline.CommonGroup, "input", "output", "format", "top", "classes")
	cmdline.GroupFlags(c, "Model", "model-config", "size", "set", "outputs", "stages", "memory", "chunk-samples", "card")
	cmdline.GroupFlags(c, "Image", "hidden", "text", "pixels", "colors", "fit", "background", "mean", "std", "output-pixels")
	cmdline.GroupFlags(c, "Object Detection", "boxes", "min-score", "iou", "box-format", "box-units")
	cmdline.GroupFlags(c, "Text", "tokenizer", "pool", "normalize", "max-tokens")
	cmdline.GroupFlags(c, "Table", "columns", "id-column", "header", "decimal")
	workcmd.AddPipelineFlags(&f.Options, c, "worker-pool")
	workcmd.AddProvenanceFlag(&f.Request, c)
	cmdline.GroupFlags(c, "Submission", "max-failures", "name")
	describeFuel(fl, "the network")
	f.Given = fl.Changed
}

// describeFuel replaces the help of --fuel, whose default is calculated from the source.
func describeFuel(fl *pflag.FlagSet, source string) {
	fuel := fl.Lookup("fuel")
	fuel.Usage = "maximum fuel per chunk; one unit is about one instruction (default: calculated from " + source + ")"
	fuel.DefValue = "0" // pflag leaves this default out of the help.
}
