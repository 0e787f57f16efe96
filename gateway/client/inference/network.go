package inference

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// A Network is an ONNX model with its execution plan, or with the reason why it could not be
// planned.
type Network struct {
	file            string
	bytes           int
	model           *onnx.Model
	plan            *plan.Plan // summary of all stages: inputs, outputs and total work
	stages          []stage
	whole           *plan.Network // the network before it was split into stages
	twoCopies       bool          // a job holds a shared plan twice; see fitToOrchestrator
	planErr         error
	sizes           map[string][]int // input shapes from --size
	pixels          *plan.Pixels     // pixel normalisation; nil unless the input is images
	requestedStages int              // 0 means as many as necessary
	local           Runner           // evaluates the constant parts of the network, and has its open files
	jobMemory       uint64           // memory available to a job, in bytes
	maxOutput       uint64           // the value of --max-output
	// variants, if not nil, replaces sizes with the input shapes of each variant of the plan. variantOf
	// returns the variant of a sample.
	variants  []map[string][]int
	variantOf func(sample int) int
	// batchSize, if not 0, is the number of samples that the stages compute at once. The ports of plan
	// are those of one sample all the same.
	batchSize     int
	wholeBatchErr error // why the input does not consist of whole batches
	hasSamples    bool  // the plan is for the samples of --input

	states []string // the inputs that seem to hold a recurrent state
}

// NetworkOptions holds the values of --size, --set, --outputs, --stages and --memory.
type NetworkOptions struct {
	Sizes, Fixed, Outputs []string
	Stages                int
	JobMiB                uint64 // 0 selects the default

	declare func(file string) error // if set, it may refuse each external weight file before that is accessed
}

// OpenNetwork reads and plans a model. An unsupported model is not an error, because it can still
// be described; an invalid file is.
func OpenNetwork(ws *submit.Workspace, file string, o NetworkOptions) (*Network, error) {
	files := new(MappedFiles)
	data, err := readModel(ws, files, file, onnx.MaxBytes)
	if err != nil {
		return nil, err
	}
	o.declare = ws.DeclareInput
	var n *Network
	err = files.Use(func() (err error) {
		n, err = newNetwork(ws, file, data, files, o)
		return err
	})
	if err != nil {
		_ = files.Close() // They were only read.
		return nil, err
	}
	return n, nil
}

// readModel returns the contents of a model file, which it adds to files.
func readModel(ws *submit.Workspace, files *MappedFiles, file string, limit int64) ([]byte, error) {
	info, err := os.Stat(file)
	if file == "-" || err != nil || !info.Mode().IsRegular() {
		return ws.ReadInputWith(files.Spool, file, limit)
	}
	if info.Size() > limit {
		return nil, submit.Usagef("%s exceeds the size limit of %s", file, submit.FormatBytes(uint64(limit)))
	}
	if err := ws.DeclareInput(file); err != nil {
		return nil, err
	}
	return files.Open(file)
}

// Close closes the model's files. The network must not be used afterwards.
func (n *Network) Close() error { return n.local.Files.Close() }

// NewNetwork is like [OpenNetwork], but takes the contents of the model file.
func NewNetwork(ws *submit.Workspace, file string, data []byte, o NetworkOptions) (*Network, error) {
	return newNetwork(ws, file, data, new(MappedFiles), o)
}

func newNetwork(
	ws *submit.Workspace, file string, data []byte, files *MappedFiles, o NetworkOptions,
) (n *Network, err error) {
	n = &Network{
		file:            file,
		bytes:           len(data),
		requestedStages: o.Stages,
		jobMemory:       cmp.Or(o.JobMiB<<20, DefaultJobMemory),
		local:           Runner{Files: files, CacheDir: ws.Cache("compiled")},
	}
	if gguf.Is(data) {
		return nil, submit.Refusedf("%s is a language model in GGUF format, not an ONNX network: run it with shardy generate", file)
	}
	if n.model, err = onnx.Read(data); err != nil {
		return nil, submit.Refusedf("%s: %w", file, err)
	}
	n.states = stateInputs(n.model)
	if n.sizes, err = parseSizes(n.model, o.Sizes); err != nil {
		return nil, err
	}
	if err := setConstantInputs(n.model, o.Fixed, n.sizes); err != nil {
		return nil, err
	}
	if err := selectOutputs(n.model, o.Outputs); err != nil {
		return nil, err
	}
	if count := n.model.Graph.Parameters(); count > maxParameters {
		n.planErr = fmt.Errorf("the network has %s parameters; the limit is %s",
			formatCount(count), formatCount(maxParameters))
		return n, nil
	}
	if err := n.declareWeights(o.declare); err != nil {
		return nil, err
	}
	if err := n.attachWeights(); err != nil {
		return nil, submit.Refusedf("%s: %w", file, err)
	}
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
		} else if len(inputs) == 0 {
			return nil, submit.Usagef("--size %s: the network has no inputs", s)
		} else {
			return nil, submit.Usagef("--size %s: the network has %d inputs, so name one, as in --size %s=%s", s, len(inputs), inputs[0].Name, s)
		}
		if dims[name] != nil {
			return nil, submit.Usagef("--size: input %s is given twice", name)
		}
		for part := range strings.SplitSeq(strings.ReplaceAll(text, "×", "x"), "x") {
			n, err := strconv.Atoi(strings.TrimSpace(part))
			if part != "W" && (err != nil || n < 1) {
				return nil, submit.Usagef("--size %s: want positive integers separated by x, as in 1x3x224x224", s)
			}
			dims[name] = append(dims[name], n)
		}
		if hasOpenWidth(s) {
			if err := narrowInput(m.Graph, name, dims[name]); err != nil {
				return nil, submit.Usagef("--size %s: %w", s, err)
			}
			delete(dims, name)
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
			return submit.Usagef("--set %s: want NAME=NUMBER", s)
		}
		name, inputs := s[:i], plan.Inputs(m)
		at := slices.IndexFunc(inputs, func(v onnx.Value) bool { return v.Name == name })
		if at < 0 {
			return submit.Usagef("--set %s: the network has no such input, or it is already set", s)
		}
		if len(inputs) == 1 {
			return submit.Usagef("--set %s: this would leave the network without inputs", s)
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
			return submit.Usagef("--set %s: %w", s, err)
		}
	}
	return nil
}

// selectOutputs reduces the model to the outputs that --outputs names, in that order.
func selectOutputs(m *onnx.Model, names []string) error {
	if len(names) == 0 {
		return nil
	}
	var all []string
	for _, v := range m.Graph.Outputs {
		all = append(all, v.Name)
	}
	var kept []onnx.Value
	for i, name := range names {
		at := slices.Index(all, name)
		switch {
		case at < 0:
			return submit.Usagef("--outputs: the network has no output %q; its outputs are %s", name, strings.Join(all, ", "))
		case slices.Contains(names[:i], name):
			return submit.Usagef("--outputs: %q is given twice", name)
		}
		kept = append(kept, m.Graph.Outputs[at])
	}
	m.Graph = m.Graph.WithOutputs(kept)
	return nil
}

// declareWeights passes each file that attachWeights reads to declare, which may be nil.
func (n *Network) declareWeights(declare func(file string) error) error {
	declared := map[string]bool{}
	for _, w := range n.model.Graph.Tensors() {
		if declare == nil || declared[w.File] || !filepath.IsLocal(w.File) {
			continue
		}
		declared[w.File] = true
		if err := declare(filepath.Join(filepath.Dir(n.file), w.File)); err != nil {
			return err
		}
	}
	return nil
}

// attachWeights loads the model's external weight files, which must be in or below the model's
// directory.
func (n *Network) attachWeights() error {
	file, m := n.file, n.model
	loaded := map[string][]byte{}
	for name, w := range m.Graph.Tensors() {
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
			case !info.Mode().IsRegular() || info.Size() > maxWeights:
				return fmt.Errorf("the external weight file %s (%s) must be a regular file with at most %s of weights", w.File, submit.FormatBytes(uint64(info.Size())), submit.FormatBytes(maxWeights))
			}
			if data, err = n.local.Files.Open(path); err != nil {
				return err
			}
			loaded[w.File] = data
		}
		if err := w.Attach(name, data); err != nil {
			return err
		}
	}
	return nil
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
