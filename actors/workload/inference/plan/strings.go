package plan

import "github.com/shardy-network/orchestrator/actors/workload/inference/onnx"

// stringTable numbers the strings that a network contains. Steps see only those numbers.
type stringTable struct {
	all     []string
	numbers map[string]int64
}

// constant returns a constant of type string, and adds its elements to the table.
func (t *stringTable) constant(texts []string, dims ...int) *value {
	numbers := make([]int64, len(texts))
	for i, s := range texts {
		n, ok := t.numbers[s]
		if !ok {
			n = int64(len(t.all))
			t.all, t.numbers[s] = append(t.all, s), n
		}
		numbers[i] = n
	}
	return intConstant(numbers, dims...).as(onnx.String)
}

// passesStrings reports whether the strings in a node's outputs may come from its inputs. Most
// operators for traditional machine learning return only strings from their attributes.
func passesStrings(n *onnx.Node) bool {
	return n.Domain != "ai.onnx.ml" || n.Op == "ArrayFeatureExtractor"
}
