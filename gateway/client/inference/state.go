package inference

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/phrase"
)

// stateAffixes matches the parts that distinguish the names of a state before and after a step, as in h0 and hn, state
// and stateN, cache_in and new_cache, r1i and r1o, or past_key_values.0.key and present.0.key.
var stateAffixes = regexp.MustCompile(
	`^(past_key_values|past|present|previous|prev|next|new|initial|final|input|output|in|out)[._]?|` +
		`[._]?(input|output|in|out|next|new|prev|[0nio])$`,
)

// stateInputs returns the inputs that seem to hold a recurrent state: those that initialise a recurrent layer, and
// those that return as an output with a similar name. The first input counts only in the former case, because a network
// that changes its samples may name its output after them.
func stateInputs(m *onnx.Model) (names []string) {
	stem := func(name string) string { return stateAffixes.ReplaceAllString(strings.ToLower(name), "") }
	returned := map[string]bool{}
	for _, v := range m.Graph.Outputs {
		name := stem(v.Name)
		returned[name] = strings.ContainsFunc(name, unicode.IsLetter)
	}
	initial := initialStates(m.Graph)
	inputs := plan.Inputs(m)
	for i, v := range inputs {
		returns := returned[stem(v.Name)] || returned[strings.ToLower(v.Name)]
		if len(inputs) > 1 && initial[v.Name] || i > 0 && returns && !v.Type.Whole() {
			names = append(names, v.Name)
		}
	}
	return names
}

// initialStates returns the values whose elements become the initial state of a recurrent layer.
func initialStates(graph *onnx.Graph) map[string]bool {
	initial := map[string]bool{}
	for _, g := range slices.Backward(slices.Collect(graph.Graphs())) {
		for _, node := range slices.Backward(g.Nodes) {
			var in [7]string // omitted inputs are empty
			copy(in[:], node.Inputs)
			switch node.Op {
			case "LSTM", "GRU", "RNN", "DynamicQuantizeLSTM":
				initial[in[5]] = true
				initial[in[6]] = true
			case "Cast", "Gather", "Identity", "Reshape", "Slice", "Split", "Squeeze", "Transpose", "Unsqueeze":
				if slices.ContainsFunc(node.Outputs, func(name string) bool { return initial[name] }) {
					initial[in[0]] = true
				}
			}
		}
	}
	return initial
}

func (n *Network) stateWarnings() []string {
	if n.states == nil {
		return nil
	}
	return []string{fmt.Sprintf("the network seems to keep a recurrent state in %s, which is not carried from one "+
		"sample to the next: each sample starts from the given value, so the results differ from those of a stream",
		phrase.Clip(strings.Join(n.states, ", "), 200))}
}
