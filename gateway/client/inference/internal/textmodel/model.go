// Package textmodel adapts a neural network to samples that are texts. It converts them to token IDs as a Hugging Face
// tokenizer.json specifies (tokenize.go). It also recognises the model's inputs, appends the nodes that pool its
// output, and encodes each text for the variant of the plan that fits its length.
// [Vocabulary] builds a tokenizer from the same parts for a language model's GGUF file (gguf.go).
//
// Texts are padded on the right, to a length that depends on no other text.
package textmodel

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/modelconfig"
)

// A role is the meaning of a network's input.
type role int

const (
	tokenIDs role = iota + 1
	attentionMask
	typeIDs
	positionIDs
	poolingMask // marks the tokens that are pooled
	tokenCount  // the number of tokens without padding
)

// The names of the inputs that this package adds to a network.
const (
	poolingMaskName = "pooling mask"
	tokenCountName  = "token count"
)

var roles = map[string]role{
	"input_ids": tokenIDs, "attention_mask": attentionMask, "input_mask": attentionMask,
	"token_type_ids": typeIDs, "segment_ids": typeIDs, "position_ids": positionIDs,
	poolingMaskName: poolingMask, tokenCountName: tokenCount,
}

// maxLength limits the number of tokens in a text if nothing else does.
const maxLength = 1 << 15

// A Model is a network together with its tokenizer.
type Model struct {
	// Network is the network to plan. [Model.Pool], [Model.CutToLength] and [Model.Normalize] replace
	// it with an extended copy.
	Network *onnx.Model
	// FixedLength is the number of tokens that the network requires, or 0 if it accepts any.
	FixedLength int

	tokenizer *Tokenizer
	pooling   Pooling
	options   Options
	tables
	limit       int    // the number of tokens to which texts are truncated
	limitSource string // what sets the limit, for messages
}

// Options says how texts are tokenised.
type Options struct {
	Texts     int              // per sample: 1, or 2 for pairs
	MaxTokens int              // the value of --max-tokens, or 0
	Config    modelconfig.Text // of which the limit, the side of truncation and the case apply here
}

// New checks that a network takes tokens.
func New(network *onnx.Model, t *Tokenizer, o Options) (*Model, error) {
	m := &Model{Network: network, tokenizer: t, options: o, tables: findTables(network.Graph)}
	if o.Config.TruncationFile != "" {
		t.TruncatesLeft = o.Config.TruncatesLeft
	}
	if o.Config.PadsLeft {
		t.PadsLeft = true
	}
	if err := t.CheckPairs(); err != nil && o.Texts == 2 {
		return nil, fmt.Errorf("the tokenizer cannot encode pairs: %w", err)
	}
	if err := m.checkInputs(); err != nil {
		return nil, err
	}
	if _, known := t.PadID(); m.FixedLength > 0 && !known && !m.has(attentionMask) {
		return nil, fmt.Errorf("the network takes exactly %d tokens and no attention_mask, but the tokenizer has no padding token: save it with padding enabled", m.FixedLength)
	}
	if rows := m.positions; m.has(positionIDs) && rows%256 == robertaOffset {
		return nil, fmt.Errorf("the network has %d positions, so its position_ids may start at 0 or at %d: export it without that input", rows, robertaOffset)
	}
	if m.FixedLength > 0 && t.PadsLeft {
		return nil, fmt.Errorf("the network takes exactly %d tokens and the tokenizer pads on the left, which is not supported: export the network with a dynamic length", m.FixedLength)
	}
	return m, m.chooseLimit(o.MaxTokens)
}

func (m *Model) has(r role) bool {
	return slices.ContainsFunc(plan.Inputs(m.Network), func(v onnx.Value) bool { return roles[v.Name] == r })
}

func (m *Model) checkInputs() error {
	var unknown []string
	for _, v := range plan.Inputs(m.Network) {
		switch r := roles[v.Name]; {
		case r == 0 || r > positionIDs:
			unknown = append(unknown, fmt.Sprintf("%q", v.Name))
		case v.Any:
		case len(v.Dims) != 2 || v.Dims[0].Size > 1:
			return fmt.Errorf("input %q has the shape %s, but a text needs 1xLENGTH: export the network with a dynamic batch size", v.Name, plan.Shape(v))
		default:
			m.FixedLength = max(m.FixedLength, int(v.Dims[1].Size))
		}
	}
	if len(unknown) > 0 {
		return fmt.Errorf("--tokenizer fills the inputs input_ids, attention_mask, token_type_ids and position_ids, but not %s: use --set, or export the network without them", strings.Join(unknown, ", "))
	}
	if !m.has(tokenIDs) {
		return fmt.Errorf("--tokenizer requires a network with the input %q", "input_ids")
	}
	return nil
}

// chooseLimit sets the length at which texts are truncated. The flag replaces the limit of a file,
// and neither may exceed the network's.
func (m *Model) chooseLimit(maxTokens int) error {
	m.limit, m.limitSource = cmp.Or(m.FixedLength, m.positions), "the network"
	if m.limit == 0 || m.limit > maxLength {
		m.limit, m.limitSource = maxLength, "shardy infer"
	}
	fromFile := cmp.Or(m.options.Config.MaxTokens, m.tokenizer.MaxTokens)
	file := cmp.Or(m.options.Config.MaxTokensFile, "the tokenizer file")
	switch {
	case maxTokens > m.limit:
		return fmt.Errorf("--max-tokens %d: %s takes at most %d", maxTokens, m.limitSource, m.limit)
	case maxTokens > 0:
		m.limit, m.limitSource = maxTokens, "--max-tokens"
	case fromFile > 0 && fromFile < m.limit:
		m.limit = fromFile
		m.limitSource = file + ", which --max-tokens overrides"
	}
	if special := m.tokenizer.SpecialTokens(m.options.Texts); m.limit <= special {
		return fmt.Errorf("the tokenizer adds %d special tokens, so no text fits in %d, the limit of %s", special, m.limit, m.limitSource)
	}
	return nil
}

// String describes how texts are tokenised.
func (m *Model) String() string {
	text := fmt.Sprintf("at most %d tokens (%s)", m.limit, m.limitSource)
	if m.options.Texts == 2 {
		text = "pairs of " + text
	}
	if m.tokenizer.TruncatesLeft {
		text += "; truncated on the left (" + cmp.Or(m.options.Config.TruncationFile, "the tokenizer file") + ")"
	}
	if file := m.options.Config.LowerCaseFile; file != "" {
		text += "; lower case (" + file + ")"
	}
	return text
}

// Sizes returns the shapes of the network's inputs for each of the given lengths.
func (m *Model) Sizes(lengths ...int) (all []map[string][]int) {
	for _, length := range lengths {
		sizes := map[string][]int{}
		for _, v := range plan.Inputs(m.Network) {
			switch roles[v.Name] {
			case poolingMask:
				sizes[v.Name] = []int{1, length, 1}
			case tokenCount:
				sizes[v.Name] = []int{1}
			default:
				sizes[v.Name] = []int{1, length}
			}
		}
		all = append(all, sizes)
	}
	return all
}

// robertaOffset is the position of the first token in RoBERTa.
const robertaOffset = 2
