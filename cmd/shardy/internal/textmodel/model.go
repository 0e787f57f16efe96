// Package textmodel adapts a neural network to samples that are texts. It recognises the network's
// inputs, appends the nodes that pool its output, and encodes each text for the variant of the plan
// that fits its length.
//
// Texts are padded on the right, to a length that depends on no other text.
package textmodel

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
	"github.com/shardy-network/orchestrator/actors/network/plan"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/tokenize"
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

	tokenizer   *tokenize.Tokenizer
	pooling     Pooling
	vocabulary  int    // rows in the table of token embeddings, or 0 if that was not found
	limit       int    // the number of tokens to which texts are truncated
	limitSource string // what sets the limit, for messages
}

// New checks that a network takes tokens. maxTokens is the value of --max-tokens, or 0.
func New(network *onnx.Model, t *tokenize.Tokenizer, maxTokens int) (*Model, error) {
	m := &Model{Network: network, tokenizer: t, vocabulary: vocabularySize(network.Graph)}
	if err := m.checkInputs(); err != nil {
		return nil, err
	}
	if _, known := t.PadID(); m.FixedLength > 0 && !known && !m.has(attentionMask) {
		return nil, fmt.Errorf("the network takes exactly %d tokens and no attention_mask, but the tokenizer has no padding token: save it with padding enabled", m.FixedLength)
	}
	if rows := positions(network.Graph); m.has(positionIDs) && rows%256 == robertaOffset {
		return nil, fmt.Errorf("the network has %d positions, so its position_ids may start at 0 or at %d: export it without that input", rows, robertaOffset)
	}
	if m.FixedLength > 0 && t.PadsLeft {
		return nil, fmt.Errorf("the network takes exactly %d tokens and the tokenizer pads on the left, which is not supported: export the network with a dynamic length", m.FixedLength)
	}
	return m, m.chooseLimit(maxTokens)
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

// chooseLimit sets the length at which texts are truncated. The flag replaces the tokenizer's limit,
// and neither may exceed the network's.
func (m *Model) chooseLimit(maxTokens int) error {
	m.limit, m.limitSource = cmp.Or(m.FixedLength, positions(m.Network.Graph)), "the network"
	if m.limit == 0 || m.limit > maxLength {
		m.limit, m.limitSource = maxLength, "shardy infer"
	}
	switch fromFile := m.tokenizer.MaxTokens; {
	case maxTokens > m.limit:
		return fmt.Errorf("--max-tokens %d: %s takes at most %d", maxTokens, m.limitSource, m.limit)
	case maxTokens > 0:
		m.limit, m.limitSource = maxTokens, "--max-tokens"
	case fromFile > 0 && fromFile < m.limit:
		m.limit, m.limitSource = fromFile, "the tokenizer file, which --max-tokens overrides"
	}
	if special := m.tokenizer.SpecialTokens(); m.limit <= special {
		return fmt.Errorf("the tokenizer adds %d special tokens, so no text fits in %d, the limit of %s", special, m.limit, m.limitSource)
	}
	return nil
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

// vocabularySize returns the number of rows of the table in which the network looks up input_ids,
// or 0 if there is none.
func vocabularySize(g *onnx.Graph) int {
	isIDs := map[string]bool{"input_ids": true}
	for _, n := range g.Nodes {
		switch {
		case len(n.Inputs) == 0 || len(n.Outputs) == 0:
		case n.Op == "Reshape" || n.Op == "Cast" || n.Op == "Identity":
			isIDs[n.Outputs[0]] = isIDs[n.Inputs[0]]
		case n.Op == "Gather" && len(n.Inputs) == 2 && isIDs[n.Inputs[1]] && tableRows(g, n.Inputs[0]) > 0:
			return tableRows(g, n.Inputs[0])
		}
	}
	return 0
}

func tableRows(g *onnx.Graph, name string) int {
	if t := g.Weights[name]; t != nil && len(t.Dims) == 2 {
		return int(t.Dims[0])
	}
	return 0
}

// positions returns the number of tokens for which the network has a position embedding, or 0 if it
// has no such table. It goes by the names that Hugging Face's models give the table. If it misses
// one, a text that is too long fails on the lookup.
func positions(g *onnx.Graph) (rows int) {
	counted := map[string]bool{} // the values that are derived from a CumSum
	for _, n := range g.Nodes {
		derived := n.Op == "CumSum" || slices.ContainsFunc(n.Inputs, func(name string) bool { return counted[name] })
		for _, name := range n.Outputs {
			counted[name] = derived && name != ""
		}
		if len(n.Inputs) == 0 || !strings.Contains(n.Inputs[0], "position_embedding") && !strings.Contains(n.Inputs[0], "wpe.weight") {
			continue
		}
		if derived { // RoBERTa and MPNet count the tokens, and start after the ID of their padding token.
			return max(tableRows(g, n.Inputs[0])-robertaOffset, 0)
		}
		rows = max(rows, tableRows(g, n.Inputs[0]))
	}
	return rows
}

// robertaOffset is the position of the first token in RoBERTa.
const robertaOffset = 2
