package infercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
	"github.com/shardy-network/orchestrator/actors/network/plan"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/dataset"
)

type inferFlags struct {
	workcmd.RunFlags
	dataset.ImageOptions
	sizes   []string
	fixed   []string
	format  string
	top     int
	classes string
	text    bool
	stages  int
	gpu     bool
}

// Command returns the "shardy infer" command.
func Command(a *core.App) *cobra.Command {
	f := inferFlags{top: -1}
	c := &cobra.Command{
		Use: "infer MODEL", Short: "Run an ONNX neural network on images or numbers, or describe it", Args: cobra.ExactArgs(1),
		Long: "Run a neural network in ONNX format. With --input, the workers compute every sample, and the results are verified\n" +
			"bit for bit. Without --input, describe the network and report whether it is supported.\n\n" +
			"Samples can be images (a PNG or JPEG file, or a directory of them), NumPy arrays (.npy, .npz) or rows of a CSV file.",
		Example: "  shardy infer mobilenet.onnx\n" +
			"  shardy infer mobilenet.onnx --input photos/ --pixels imagenet --classes names.txt -o labels.csv\n" +
			"  shardy infer iris.onnx --input flowers.csv --format json",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			if f.stages < 0 || f.stages > maxStages {
				return core.Usagef("--stages %d: want 1 to %d", f.stages, maxStages)
			}
			if f.gpu && f.stages > 1 {
				return core.Usagef("--card cannot be combined with --stages: a kernel contains the whole network")
			}
			n, err := OpenNetwork(a, args[0], f.sizes, f.fixed, f.stages)
			if err != nil {
				return err
			}
			if f.Input == "" {
				return describeNetwork(a, n)
			}
			return infer(ctx, a, n, &f)
		}),
	}
	fl := c.Flags()
	fl.StringVar(&f.Input, "input", "", "samples: an image, a directory of images, a NumPy array or a CSV file; - for stdin")
	core.HiddenFlag(c, &f.Hidden)
	core.OutputFlag(c, &f.Output, "output", "o", "-", "output file, or - for stdout")
	fl.StringVar(&f.format, "format", "", "output format: csv, json or npy (default: from the output file's extension, otherwise csv)")
	fl.StringArrayVar(&f.sizes, "size", nil, "shape of an input with dynamic dimensions, for example 1x3x224x224 or NAME=1x3x224x224 (may be repeated)")
	fl.StringArrayVar(&f.fixed, "set", nil, "set an input to the same value for all samples, as NAME=NUMBER, for example a sampling rate (may be repeated)")
	fl.IntVar(&f.top, "top", -1, "write only this many highest-scoring classes per sample; 0 writes all values; -1 means 1 for an image classifier, otherwise 0")
	fl.StringVar(&f.classes, "classes", "", "file of class names, one per line")
	fl.BoolVar(&f.text, "text", false, "decode the output as a line of text (CTC), using the letters in --classes")
	addImageFlags(&f.ImageOptions, c)
	fl.IntVar(&f.stages, "stages", 0, "split the network into this many pipeline stages, each with its own weights (0: as many as are needed to fit a job's memory)")
	fl.BoolVar(&f.gpu, "card", false, "compile a quantised network to a kernel for GPUs (graphics cards); workers without a GPU take longer to run it")
	fl.StringVar(&f.Name, "name", "", "name of the pipeline (default: the model's file name)")
	f.AddNoReuseFlag(c)
	f.WorkFlags.AddFlags(c)
	fuel := fl.Lookup("fuel")
	// pflag leaves a default of "0" out of the help.
	fuel.Usage, fuel.DefValue = "maximum fuel per chunk; one unit is about one instruction (default: calculated from the network)", "0"
	f.Changed = fl.Changed
	return c
}

// A Network is an ONNX model with its execution plan, or with the reason why it could not be
// planned.
type Network struct {
	file            string
	weightFiles     []string // paths of external weight files
	bytes           int
	model           *onnx.Model
	plan            *plan.Plan // summary of all stages: inputs, outputs and total work
	stages          []stage
	planErr         error
	sizes           map[string][]int // input shapes from --size
	pixels          *plan.Pixels     // pixel normalisation; nil unless the input is images
	requestedStages int              // 0 means as many as necessary
	jobMemory       uint64           // memory available to a job, in bytes
}

// OpenNetwork reads and plans a model. An unsupported model is not an error, because it can still
// be described; an invalid file is.
func OpenNetwork(a *core.App, file string, sizes, fixed []string, stages int) (*Network, error) {
	data, err := a.ReadInput(file, onnx.MaxBytes)
	if err != nil {
		return nil, err
	}
	n, err := NewNetwork(file, data, sizes, fixed, stages)
	if err != nil {
		return nil, err
	}
	for _, path := range n.weightFiles {
		if err := a.DeclareInput(path); err != nil {
			return nil, err
		}
	}
	return n, nil
}

// NewNetwork is like [OpenNetwork], but takes the contents of the model file. sizes, fixed and stages are the values of
// --size, --set and --stages.
func NewNetwork(file string, data []byte, sizes, fixed []string, stages int) (n *Network, err error) {
	n = &Network{file: file, bytes: len(data), requestedStages: stages, jobMemory: defaultJobMemory}
	if n.model, err = onnx.Read(data); err != nil {
		return nil, core.Exitf(core.ExitRefused, "%s: %w", file, err)
	}
	dims, err := parseSizes(n.model, sizes)
	if err != nil {
		return nil, err
	}
	if err := setConstantInputs(n.model, fixed, dims); err != nil {
		return nil, err
	}
	if weights := n.model.Graph.Parameters() * 4; weights > maxWeights {
		n.planErr = fmt.Errorf("the network has %s of weights; the limit is %s", core.FormatBytes(uint64(weights)), core.FormatBytes(maxWeights))
		return n, nil
	}
	if err := n.attachWeights(); err != nil {
		return nil, core.Exitf(core.ExitRefused, "%s: %w", file, err)
	}
	n.sizes = dims
	n.makePlan(nil)
	return n, nil
}

// parseSizes parses the values of --size, such as NAME=1x3x48x320. The name is optional if the
// model has one input.
func parseSizes(m *onnx.Model, sizes []string) (map[string][]int, error) {
	dims := map[string][]int{}
	inputs := plan.Inputs(m)
	for _, s := range sizes {
		name, text := "", s
		if i := strings.LastIndexByte(s, '='); i >= 0 {
			name, text = s[:i], s[i+1:]
		} else if len(inputs) == 1 {
			name = inputs[0].Name
		} else {
			return nil, core.Usagef("--size %s: the network has %d inputs, so name one, as in --size %s=%s", s, len(inputs), inputs[0].Name, s)
		}
		if dims[name] != nil {
			return nil, core.Usagef("--size: input %s is given twice", name)
		}
		for part := range strings.SplitSeq(strings.ReplaceAll(text, "×", "x"), "x") {
			n, err := strconv.Atoi(strings.TrimSpace(part))
			if err != nil || n < 1 {
				return nil, core.Usagef("--size %s: want positive integers separated by x, as in 1x3x224x224", s)
			}
			dims[name] = append(dims[name], n)
		}
	}
	return dims, nil
}

// setConstantInputs turns the inputs that --set names into constant weights.
func setConstantInputs(m *onnx.Model, fixed []string, sizes map[string][]int) error {
	for _, s := range fixed {
		i := strings.LastIndexByte(s, '=')
		number, err := strconv.ParseFloat(s[i+1:], 64)
		if i < 0 || err != nil {
			return core.Usagef("--set %s: want NAME=NUMBER", s)
		}
		name, inputs := s[:i], plan.Inputs(m)
		at := slices.IndexFunc(inputs, func(v onnx.Value) bool { return v.Name == name })
		if at < 0 {
			return core.Usagef("--set %s: the network has no such input, or it is already set", s)
		}
		if len(inputs) == 1 {
			return core.Usagef("--set %s: this would leave the network without inputs", s)
		}
		dims := []int64{}
		for j, d := range inputs[at].Dims {
			n := max(d.Size, 1)
			if given := sizes[name]; len(given) == len(inputs[at].Dims) {
				n = int64(given[j])
			}
			dims = append(dims, n)
		}
		delete(sizes, name)
		if m.Graph.Weights[name], err = onnx.Filled(inputs[at].Type, dims, number); err != nil {
			return core.Usagef("--set %s: %w", s, err)
		}
	}
	return nil
}

// attachWeights loads the model's external weight files, which must be in or below the model's
// directory.
func (n *Network) attachWeights() error {
	file, m := n.file, n.model
	loaded := map[string][]byte{}
	for _, name := range slices.Sorted(maps.Keys(m.Graph.Weights)) {
		w := m.Graph.Weights[name]
		if w.File == "" {
			continue
		}
		data, ok := loaded[w.File]
		if !ok {
			if !filepath.IsLocal(w.File) {
				return fmt.Errorf("the external weight file %q is outside the model's directory", w.File)
			}
			path := filepath.Join(filepath.Dir(file), w.File)
			info, err := os.Stat(path)
			switch {
			case err != nil:
				return fmt.Errorf("the external weight file %s is missing: put it next to the model", w.File)
			case !info.Mode().IsRegular() || info.Size() > 2*maxWeights:
				return fmt.Errorf("the external weight file %s (%s) must be a regular file with at most %s of weights", w.File, core.FormatBytes(uint64(info.Size())), core.FormatBytes(maxWeights))
			}
			if data, err = os.ReadFile(path); err != nil {
				return err
			}
			loaded[w.File], n.weightFiles = data, append(n.weightFiles, path)
		}
		if err := w.Attach(name, data); err != nil {
			return err
		}
	}
	return nil
}

// networkDescription is the --json output of "infer" without --input.
type networkDescription struct {
	Producer   string            `json:"producer"`
	Opset      int64             `json:"opset"`
	Inputs     []portDescription `json:"inputs"`
	Outputs    []portDescription `json:"outputs"`
	Operators  map[string]int    `json:"operators"`
	Parameters int64             `json:"parameters"`
	Computable bool              `json:"computable"`
	Why        string            `json:"why,omitempty"` // why the network is not computable
	Operations int64             `json:"operations,omitempty"`
	Memory     uint64            `json:"memory_bytes,omitempty"` // memory of the stage that needs the most
	Stages     int               `json:"stages,omitempty"`
	Card       bool              `json:"card"`
	WhyNoCard  string            `json:"why_no_card,omitempty"`
}

type portDescription struct {
	Name  string `json:"name"`
	Type  string `json:"type"`
	Shape string `json:"shape"`
}

func describeNetwork(a *core.App, n *Network) error {
	d := networkDescription{
		Producer: n.model.Producer, Opset: n.model.Opset, Operators: map[string]int{}, Parameters: n.model.Graph.Parameters(),
		Computable: n.planErr == nil, Inputs: []portDescription{}, Outputs: []portDescription{},
	}
	for _, v := range plan.Inputs(n.model) {
		d.Inputs = append(d.Inputs, portDescription{v.Name, v.Type.String(), plan.Shape(v)})
	}
	for _, v := range n.model.Graph.Outputs {
		d.Outputs = append(d.Outputs, portDescription{v.Name, v.Type.String(), plan.Shape(v)})
	}
	countOperators(n.model.Graph, d.Operators)
	if n.planErr != nil {
		d.Why = n.planErr.Error()
	} else {
		d.Operations, d.Stages = n.plan.Operations, len(n.stages)
		for _, s := range n.stages {
			d.Memory = max(d.Memory, s.memory)
		}
		if err := n.checkGPUSupport(); err != nil {
			d.WhyNoCard = err.Error()
		}
		d.Card = d.WhyNoCard == ""
	}
	if a.JSON {
		return a.PrintJSON(d)
	}
	fields := []any{"producer", d.Producer}
	for _, p := range d.Inputs {
		fields = append(fields, "input", fmt.Sprintf("%s: %s, %s", p.Name, p.Type, p.Shape))
	}
	for i, p := range d.Outputs {
		if n.plan != nil {
			p.Shape = dataset.FormatDims(n.plan.Outputs[i].Dims)
		}
		fields = append(fields, "output", fmt.Sprintf("%s: %s, %s", p.Name, p.Type, p.Shape))
	}
	ops := slices.SortedFunc(maps.Keys(d.Operators), func(x, y string) int {
		return cmp.Or(cmp.Compare(d.Operators[y], d.Operators[x]), cmp.Compare(x, y))
	})
	for i, op := range ops {
		ops[i] = fmt.Sprintf("%d %s", d.Operators[op], op)
	}
	fields = append(fields, "operators", strings.Join(ops, ", "), "parameters", formatCount(d.Parameters))
	if n.planErr != nil {
		return a.PrintFields(append(fields, "unsupported", d.Why)...)
	}
	fields = append(fields, "per sample", fmt.Sprintf("%s operations, %s of memory", formatCount(d.Operations), core.FormatBytes(d.Memory)))
	if len(n.stages) > 1 {
		fields = append(fields, "stages", n.formatStages())
	}
	if d.Card {
		fields = append(fields, "gpu", "supported: see --card")
	} else {
		fields = append(fields, "gpu", "not supported: "+d.WhyNoCard)
	}
	return a.PrintFields(fields...)
}

// countOperators adds the operators of g to count, including those in subgraphs such as the
// branches of If.
func countOperators(g *onnx.Graph, count map[string]int) {
	for _, n := range g.Nodes {
		count[n.Op]++
		for _, a := range n.Attributes {
			if a.Graph != nil {
				countOperators(a.Graph, count)
			}
		}
	}
}

// formatCount formats a large number with a scale word, as in "3.49 million".
func formatCount(n int64) string {
	for _, unit := range []struct {
		size float64
		name string
	}{{1e12, "trillion"}, {1e9, "billion"}, {1e6, "million"}} {
		if v := float64(n) / unit.size; v >= 1 {
			return fmt.Sprintf("%.3g %s", v, unit.name)
		}
	}
	return strconv.FormatInt(n, 10)
}

// planError converts n.planErr to the command's error. An error that --size can fix is a usage
// error.
func (n *Network) planError() error {
	if p, ok := errors.AsType[*plan.Error](n.planErr); ok && strings.Contains(p.Detail, "--size") {
		return core.Usagef("%w", n.planErr)
	}
	return core.Exitf(core.ExitRefused, "%s: %w", n.file, n.planErr)
}

// ReduceToTopClass extends the model so that it outputs only the best class and its score for each
// column. For text recognition, this makes the workers' output about a thousand times smaller.
func (n *Network) ReduceToTopClass() {
	g := *n.model.Graph
	row, last := g.Outputs[0].Name, &onnx.Attribute{Kind: onnx.Int, Int: -1}
	node := func(op, out string, attributes map[string]*onnx.Attribute) {
		g.Nodes = append(g.Nodes[:len(g.Nodes):len(g.Nodes)], &onnx.Node{Op: op, Inputs: []string{row}, Outputs: []string{out}, Attributes: attributes})
	}
	node("ArgMax", row+" class", map[string]*onnx.Attribute{"axis": last})
	node("ReduceMax", row+" score", map[string]*onnx.Attribute{"axes": {Kind: onnx.Ints, Ints: []int64{-1}}})
	g.Outputs = []onnx.Value{{Name: row + " class"}, {Name: row + " score"}}
	model := *n.model
	model.Graph, n.model = &g, &model
}
