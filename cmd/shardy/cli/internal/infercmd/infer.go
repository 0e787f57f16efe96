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

func Command(a *core.App) *cobra.Command {
	f := inferFlags{top: -1}
	c := &cobra.Command{
		Use: "infer MODEL", Short: "Run a neural network over pictures or numbers, or say what it is", Args: cobra.ExactArgs(1),
		Long: "Infer reads a network in the ONNX format. Without --input it says what the network is, and whether it can be\n" +
			"computed. With --input it has every sample computed by the workers, verified bit for bit.\n\n" +
			"Samples are pictures (PNG, JPEG: a file or a folder), NumPy arrays (.npy, .npz), or rows of numbers (CSV).",
		Example: "  shardy infer mobilenet.onnx\n" +
			"  shardy infer mobilenet.onnx --input photos/ --pixels imagenet --classes names.txt -o labels.csv\n" +
			"  shardy infer iris.onnx --input flowers.csv --format json",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			if f.stages < 0 || f.stages > maxStages {
				return core.Usagef("--stages %d: want 1 to %d", f.stages, maxStages)
			}
			if f.gpu && f.stages > 1 {
				return core.Usagef("--card and --stages exclude each other: a kernel is the whole network")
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
	fl.StringVar(&f.Input, "input", "", "samples: a picture, a folder of pictures, a NumPy array or a table; - for a table on stdin")
	core.HiddenFlag(c, &f.Hidden)
	core.OutputFlag(c, &f.Output, "output", "o", "-", "file to write, - for stdout")
	fl.StringVar(&f.format, "format", "", "csv, json or npy (default: as the output's name ends, else csv)")
	fl.StringArrayVar(&f.sizes, "size", nil, "size of an input that the network leaves open, for example 1x3x224x224 or NAME=1x3x224x224; may be repeated")
	fl.StringArrayVar(&f.fixed, "set", nil, "NAME=NUMBER: an input that is the same for all samples, for example a sampling rate; may be repeated")
	fl.IntVar(&f.top, "top", -1, "write only the N largest numbers of a sample, as classes (-1: 1 for pictures if the network gives one row of numbers; 0: all numbers)")
	fl.StringVar(&f.classes, "classes", "", "file with the names of the classes, one a line")
	fl.BoolVar(&f.text, "text", false, "the network reads lines of text (CTC): write what it read, with the letters of --classes")
	addImageFlags(&f.ImageOptions, c)
	fl.IntVar(&f.stages, "stages", 0, "cut the network into so many stages of a pipeline, each with its own weights (0: as many as the memory of a job demands)")
	fl.BoolVar(&f.gpu, "card", false, "compute a quantised network as a kernel, which graphics cards run; other workers take longer for it")
	fl.StringVar(&f.Name, "name", "", "name of the pipeline (default: the network's file)")
	f.WorkFlags.AddFlags(c)
	f.Changed = fl.Changed
	return c
}

// network is a model, and its plan or why there is none.
type Network struct {
	file            string
	weightFiles     []string // beside it
	bytes           int
	model           *onnx.Model
	plan            *plan.Plan // of all stages together: what goes in, what comes out, and how much work it is
	stages          []stage
	planErr         error
	sizes           map[string][]int // of the inputs, as the user says
	pixels          *plan.Pixels     // nil: inputs are numbers
	requestedStages int              // stages; 0: as many as there must be
	jobMemory       uint64           // memory of a job
}

// openNetwork reads a model. Only a file that is none is an error: what cannot be computed can still be described.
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
		n.planErr = fmt.Errorf("the network has %s of weights, at most %s are supported", core.FormatBytes(uint64(weights)), core.FormatBytes(maxWeights))
		return n, nil
	}
	if err := n.attachWeights(); err != nil {
		return nil, core.Exitf(core.ExitRefused, "%s: %w", file, err)
	}
	n.sizes = dims
	n.makePlan(nil)
	return n, nil
}

// readSizes reads --size: NAME=1x3x48x320, or without a name when there is one input.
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
			return nil, core.Usagef("--size %s: the network has %d inputs, name one, as in --size %s=%s", s, len(inputs), inputs[0].Name, s)
		}
		if dims[name] != nil {
			return nil, core.Usagef("--size: %s has two sizes", name)
		}
		for part := range strings.SplitSeq(strings.ReplaceAll(text, "×", "x"), "x") {
			n, err := strconv.Atoi(strings.TrimSpace(part))
			if err != nil || n < 1 {
				return nil, core.Usagef("--size %s: want whole numbers with x between them, as in 1x3x224x224", s)
			}
			dims[name] = append(dims[name], n)
		}
	}
	return dims, nil
}

// fixInputs makes weights of the inputs that --set gives a number.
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
			return core.Usagef("--set %s: the network has no such input left", s)
		}
		if len(inputs) == 1 {
			return core.Usagef("--set %s: then the network has no inputs", s)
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

// attachWeights reads the files beside a model in which it keeps its weights.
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
				return fmt.Errorf("its weights are in %q, which is not beside it", w.File)
			}
			path := filepath.Join(filepath.Dir(file), w.File)
			info, err := os.Stat(path)
			switch {
			case err != nil:
				return fmt.Errorf("its weights are in another file, %s, which is not there: it belongs beside the model", w.File)
			case !info.Mode().IsRegular() || info.Size() > 2*maxWeights:
				return fmt.Errorf("its weights are in %s, which has %s: at most %s are supported", w.File, core.FormatBytes(uint64(info.Size())), core.FormatBytes(maxWeights))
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

// described is what infer prints with --json and without --input.
type networkDescription struct {
	Producer   string            `json:"producer"`
	Opset      int64             `json:"opset"`
	Inputs     []portDescription `json:"inputs"`
	Outputs    []portDescription `json:"outputs"`
	Operators  map[string]int    `json:"operators"`
	Parameters int64             `json:"parameters"`
	Computable bool              `json:"computable"`
	Why        string            `json:"why,omitempty"` // it is not
	Operations int64             `json:"operations,omitempty"`
	Memory     uint64            `json:"memory_bytes,omitempty"` // of the stage that needs most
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
	fields := []any{"made by", d.Producer}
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
		return a.PrintFields(append(fields, "cannot be computed", d.Why)...)
	}
	fields = append(fields, "one sample", fmt.Sprintf("%s operations, %s of memory", formatCount(d.Operations), core.FormatBytes(d.Memory)))
	if len(n.stages) > 1 {
		fields = append(fields, "stages", n.formatStages())
	}
	if d.Card {
		fields = append(fields, "cards", "can compute it: see --card")
	} else {
		fields = append(fields, "cards", "cannot compute it: "+d.WhyNoCard)
	}
	return a.PrintFields(fields...)
}

// countOperators counts those of the branches of If, too.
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

// amountText is a large number as people say it.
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

// refusal says why a network cannot be computed, as the command's error.
func (n *Network) planError() error {
	if p, ok := errors.AsType[*plan.Error](n.planErr); ok && strings.Contains(p.Detail, "--size") {
		return core.Usagef("%w", n.planErr)
	}
	return core.Exitf(core.ExitRefused, "%s: %w", n.file, n.planErr)
}

// keepBest has the workers say for each column only which class is the best one, and its score: a thousandth of what they would send.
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
