package inference

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime/debug"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/modelconfig"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/textmodel"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

const maxTokenizerBytes = 256 << 20

// TokenOptions apply to samples that are texts.
type TokenOptions struct {
	Tokenizer string // a tokenizer.json, or its directory
	Pooling   string // a [textmodel.Pooling], or "none"; by default that of the model's configuration
	Normalize bool   // scale each embedding to a length of 1
	MaxTokens int    // 0 selects the model's limit
}

// noPooling is the value of --pool that overrides the model's configuration.
const noPooling = "none"

func isPooling(name string) bool { return slices.Contains(textmodel.Poolings, textmodel.Pooling(name)) }

// tokenizerFile returns the file that --tokenizer names or contains.
func (t TokenOptions) tokenizerFile() string {
	if isDir(t.Tokenizer) {
		return filepath.Join(t.Tokenizer, "tokenizer.json")
	}
	return t.Tokenizer
}

// checkTokenOptions refuses flags that need --tokenizer, or that contradict it.
func (f *Request) checkTokenOptions() error {
	t := f.Tokens
	// In other commands, --pool restricts work to a pool of workers. Work must not be submitted
	// without that restriction because the flag was taken for something else.
	if f.IsGiven("pool") && (t.Tokenizer == "" || !isPooling(t.Pooling) && t.Pooling != noPooling) {
		return submit.Usagef("--pool %s: want mean, cls, max, last or none, together with --tokenizer; "+
			"to restrict the work to a pool of workers, use --worker-pool", t.Pooling)
	}
	switch {
	case t.Tokenizer == "" && (t.Normalize || f.IsGiven("max-tokens")):
		return submit.Usagef("--normalize and --max-tokens require --tokenizer")
	case t.Tokenizer == "":
		return nil
	case f.IsGiven("max-tokens") && t.MaxTokens < 1:
		return submit.Usagef("--max-tokens %d: want a positive number", t.MaxTokens)
	case isPooling(t.Pooling) && len(f.Outputs) > 1:
		return submit.Usagef("--pool %s writes only the embedding: name one output with --outputs, not %d", t.Pooling, len(f.Outputs))
	case f.Input == "":
		return submit.Usagef("--tokenizer requires --input, a file of texts")
	}
	for _, name := range append([]string{"size", "card", "text", "boxes"}, imageOptions...) {
		if f.IsGiven(name) {
			return submit.Usagef("--%s cannot be combined with --tokenizer", name)
		}
	}
	return nil
}

// suggestTokenizer adds advice to an error about the samples if the network takes tokens.
func (n *Network) suggestTokenizer(err error) error {
	_, badInput := errors.AsType[*dataset.InputError](err)
	if badInput && slices.ContainsFunc(plan.Inputs(n.model), func(v onnx.Value) bool { return v.Name == "input_ids" }) {
		return fmt.Errorf("%w; if the samples are texts, set --tokenizer to the network's tokenizer.json", err)
	}
	return err
}

// A textNetwork is a network whose samples are texts.
type textNetwork struct {
	*Network
	text   *textmodel.Model
	config modelconfig.Text
}

// inferTexts is the counterpart of Infer for --tokenizer.
func inferTexts(ctx context.Context, ws *submit.Workspace, network *Network, f *Request) (_ Result, err error) {
	if isDir(f.Input) {
		return Result{}, submit.Usagef("--input %s is a directory, but --tokenizer needs one file of texts", f.Input)
	}
	corpus, err := dataset.OpenCorpus(f.Input, ws.In, f.Table)
	if err != nil {
		return Result{}, err
	}
	defer func() { err = errors.Join(err, corpus.Close()) }()
	ws.AddNotes(corpus.Notes...)
	n, err := newTextNetwork(ws, network, f, corpus.Texts)
	if err != nil {
		return Result{}, err
	}
	options := f.resultOptions()
	if err := n.chooseOutputs(ws, f, options); err != nil {
		return Result{}, err
	}
	s, err := n.readTexts(ctx, ws, corpus, int(f.MaxBadSamples))
	if err != nil {
		return Result{}, err
	}
	writer, err := dataset.NewResultWriter(n.plan.Outputs, options)
	if err != nil {
		return Result{}, err
	}
	defer func() { err = errors.Join(err, writer.Close()) }()
	return n.run(ctx, ws, s, writer, f)
}

// newTextNetwork reads the tokenizer and the configuration. texts is the number of texts in a sample.
func newTextNetwork(ws *submit.Workspace, n *Network, f *Request, texts int) (*textNetwork, error) {
	file := f.Tokens.tokenizerFile()
	data, err := ws.ReadInput(file, maxTokenizerBytes)
	if err != nil {
		return nil, err
	}
	tokenizer, err := textmodel.ParseTokenizer(data)
	if err != nil {
		return nil, submit.Refusedf("%s: %w", file, err)
	}
	debug.FreeOSMemory() // The garbage from a multilingual vocabulary is as large as a small model.
	config, err := configFiles(ws, n.file, f).Text()
	if err != nil {
		return nil, configError(err)
	}
	warn(ws, config.Warnings...)
	options := textmodel.Options{Texts: texts, MaxTokens: f.Tokens.MaxTokens, Config: config}
	model, err := textmodel.New(n.model, tokenizer, options)
	if err != nil {
		return nil, submit.Usagef("%s: %w", n.file, err)
	}
	n.hasSamples = true
	return &textNetwork{Network: n, text: model, config: config}, nil
}

// planLengths plans the network with one variant for each length.
func (n *textNetwork) planLengths(lengths ...int) error {
	n.model, n.variants = n.text.Network, n.text.Sizes(lengths...)
	n.makePlan(nil)
	return n.planError()
}

// readTexts checks all texts, plans the network for their lengths, and returns them as samples.
func (n *textNetwork) readTexts(
	ctx context.Context, ws *submit.Workspace, corpus *dataset.Corpus, maxFailures int,
) (*dataset.Samples, error) {
	texts := n.text.NewTexts()
	err := corpus.Scan(ctx, maxFailures, texts.Add)
	if err != nil {
		return nil, err
	}
	ws.AddNotes(texts.Notes()...)
	padding := true
	if n.text.FixedLength == 0 {
		if padding, err = n.ignoresPadding(ctx, texts.NewPaddingTest()); err != nil {
			return nil, err
		}
	}
	lengths := texts.Group(padding)
	if !padding {
		ws.AddNotes(fmt.Sprintf("padding could change the results of %s, so it is planned for every length that occurs (%d)", n.file, len(lengths)))
	}
	if err := n.planLengths(lengths...); err != nil {
		return nil, fmt.Errorf("with %d tokens, which --max-tokens can lower: %w", slices.Max(lengths), err)
	}
	tokens, padded := texts.Tokens()
	ws.Logf("%s and %.1f%% padding, in %s", phrase.Count(int(tokens), "token"), 100*float64(padded)/float64(tokens), phrase.Count(len(lengths), "length"))
	n.variantOf = texts.Variant
	s := corpus.Samples(func(to []byte, i int, text []string) ([]byte, error) {
		return texts.AppendSample(to, n.stages[0].plan, i, text)
	})
	reportSkipped(ws, s, "text")
	return s, nil
}

// ignoresPadding computes the start of a text on this machine, with and without padding, and reports
// whether the results are the same.
func (n *textNetwork) ignoresPadding(ctx context.Context, test *textmodel.PaddingTest) (bool, error) {
	err := n.planLengths(test.Lengths()...)
	if err != nil {
		return false, err
	}
	data, err := n.computeLocally(ctx, test.Samples(n.stages[0].plan))
	if err != nil {
		return false, submit.Refusedf("%s cannot compute the first text: %w", n.file, err)
	}
	var results [2][]float32
	_, err = dataset.NewSplitter(n.plan.Outputs, func(i int, outputs []dataset.Tensor) error {
		for _, t := range outputs {
			results[i] = append(results[i], t.Floats()...)
		}
		return nil
	}).Write(data)
	return test.Passes(results[0], results[1]), err
}

// variantCosts returns the costs of samples that each have the variant n.variantOf.
func (n *Network) variantCosts() costFunc {
	costs := make([][]cost, len(n.variants))
	for _, s := range n.stages {
		for i, p := range s.plan.Variants {
			costs[i] = append(costs[i], (&stage{plan: p}).cost())
		}
	}
	return func(i int) []cost { return costs[n.variantOf(i)] }
}
