package plan

import (
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
)

type settings = map[string]any

// validModels has valid attributes for operators of ai.onnx.ml, for an input with two features.
var validModels = map[string]settings{
	"TreeEnsembleClassifier": {
		"nodes_treeids": []int{0, 0, 0, 0, 0}, "nodes_nodeids": []int{0, 1, 2, 3, 4}, "nodes_featureids": []int{0, 1, 0, 0, 0},
		"nodes_modes": []string{"BRANCH_LEQ", "BRANCH_GT", "LEAF", "LEAF", "LEAF"}, "nodes_values": []float32{1, 2, 0, 0, 0},
		"nodes_truenodeids": []int{1, 3, 0, 0, 0}, "nodes_falsenodeids": []int{2, 4, 0, 0, 0}, "base_values": []float32{1},
		"class_treeids": []int{0, 0}, "class_nodeids": []int{2, 3}, "class_ids": []int{0, 1}, "class_weights": []float32{1, 1},
		"classlabels_int64s": []int{4, 5}, "post_transform": "NONE",
	},
	"TreeEnsembleRegressor": {
		"nodes_treeids": []int{0}, "nodes_nodeids": []int{0}, "nodes_featureids": []int{0}, "nodes_modes": []string{"LEAF"},
		"nodes_values": []float32{0}, "nodes_truenodeids": []int{0}, "nodes_falsenodeids": []int{0}, "n_targets": 1,
		"target_treeids": []int{0}, "target_nodeids": []int{0}, "target_ids": []int{0}, "target_weights": []float32{1},
	},
	"TreeEnsemble": {
		"tree_roots": []int{0}, "nodes_modes": onnxtest.Ints(0, 6), "nodes_featureids": []int{0, 1}, "nodes_splits": onnxtest.Floats([]int{2}, 1, 0),
		"nodes_truenodeids": []int{1, 0}, "nodes_trueleafs": []int{0, 1}, "nodes_falsenodeids": []int{0, 1}, "nodes_falseleafs": []int{1, 1},
		"membership_values": onnxtest.Floats([]int{2}, 3, float32(math.NaN())), "n_targets": 1, "aggregate_function": 1,
		"leaf_targetids": []int{0, 0}, "leaf_weights": onnxtest.Floats([]int{2}, 1, 2),
	},
	"LinearClassifier": {"coefficients": []float32{1, 2}, "intercepts": []float32{0}, "classlabels_ints": []int{0, 1}},
	"LinearRegressor":  {"coefficients": []float32{1, 2}, "intercepts": []float32{0}, "targets": 1},
	"SVMClassifier": {
		"classlabels_ints": []int{0, 1}, "vectors_per_class": []int{1, 1}, "support_vectors": []float32{1, 2, 3, 4}, "coefficients": []float32{1, -1},
		"rho": []float32{0}, "prob_a": []float32{1}, "prob_b": []float32{0}, "kernel_type": "RBF", "kernel_params": []float32{1, 0, 3},
	},
	"SVMRegressor":      {"n_supports": 1, "support_vectors": []float32{1, 2}, "coefficients": []float32{1}, "rho": []float32{0}, "one_class": 1},
	"Scaler":            {"offset": []float32{1, 2}, "scale": []float32{1, 2}},
	"Imputer":           {"imputed_value_floats": []float32{1, 2}},
	"FeatureVectorizer": {"inputdimensions": []int{3}},
	"OneHotEncoder":     {"cats_int64s": []int{1, 2}},
	"LabelEncoder":      {"keys_floats": []float32{1, 2}, "values_strings": []string{"a", "b"}},
	"ZipMap":            {"classlabels_strings": []string{"a", "b"}},
}

// planChanged plans a valid model after replacing some of its attributes.
func planChanged(t testing.TB, op string, changes settings) (*Plan, error) {
	t.Helper()
	all := maps.Clone(validModels[op])
	maps.Copy(all, changes)
	m, err := onnx.Read(onnxtest.Graph{
		Opsets: map[string]int64{"ai.onnx.ml": 3}, Inputs: []onnxtest.Port{onnxtest.In("x", 1, 2)}, Outputs: []onnxtest.Port{onnxtest.In("y")},
		Nodes: []onnxtest.Node{{Op: "ai.onnx.ml:" + op, In: "x", Out: "y", Attributes: all}},
	}.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	return Make(m, nil)
}

func TestInvalidModelsOfTablesAreRefused(t *testing.T) {
	t.Parallel()
	for op := range validModels {
		if _, err := planChanged(t, op, nil); err != nil {
			t.Errorf("%s: %v", op, err)
		}
	}
	const trees = "TreeEnsembleClassifier"
	for _, c := range []struct {
		op, attribute string
		value         any
		want          string
	}{
		{trees, "nodes_truenodeids", []int{1, 1, 0, 0, 0}, "form a cycle"},
		{trees, "nodes_truenodeids", []int{1, 0, 0, 0, 0}, "must be its root"},
		{trees, "nodes_falsenodeids", []int{2, 9, 0, 0, 0}, "tree 0 refers to node 9"},
		{trees, "class_treeids", []int{0, 7}, "tree 7 refers to node 3"},
		{trees, "nodes_nodeids", []int{0, 1, 2, 3, 3}, "two nodes with the number 3"},
		{trees, "nodes_featureids", []int{0, 2, 0, 0, 0}, "tests feature 2, but the input has 2"},
		{trees, "nodes_values", []float32{1}, "nodes_values has 1 values, want 5"},
		{trees, "nodes_modes", []string{"BRANCH_NEAR", "LEAF", "LEAF", "LEAF", "LEAF"}, `"BRANCH_NEAR" is not supported`},
		{trees, "class_ids", []int{0, 2}, "class or target 2, but the model has 2"},
		{trees, "base_values", []float32{1, 2, 3}, "base_values has 3 values, want 2"},
		{trees, "classlabels_strings", []string{"a", "b"}, "only one of the attributes"},
		{"TreeEnsemble", "nodes_trueleafs", []int{0, 0}, "form a cycle"},
		{"TreeEnsemble", "nodes_falsenodeids", []int{0, 2}, "refers to node or leaf 2"},
		{"TreeEnsemble", "membership_values", onnxtest.Floats([]int{1}, 3), "must end with NaN"},
		{"LinearClassifier", "coefficients", []float32{1, 2, 3}, "3 coefficients, but 2 features"},
		{"SVMClassifier", "vectors_per_class", []int{2, 1}, "does not match 3 vectors"},
		{"SVMClassifier", "prob_b", []float32{}, "prob_b has 0 values, want 1"},
		{"Scaler", "scale", []float32{1, 2, 3}, "scale has 3 values, want 2"},
		{"LabelEncoder", "keys_floats", []float32{1}, "1 keys for 2 values"},
		{"ZipMap", "classlabels_strings", []string{"a", "a"}, `"a" occurs twice`},
	} {
		if _, err := planChanged(t, c.op, settings{c.attribute: c.value}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with %s=%v: got %v, want %q", c.op, c.attribute, c.value, err, c.want)
		}
	}
}

// chainOfBranches returns a tree in which both children of each branch are the next node. It has
// 2^(n-1) paths.
func chainOfBranches(n int) settings {
	zeros, modes := make([]int, n), slices.Repeat([]string{"BRANCH_LT"}, n)
	modes[n-1] = "LEAF"
	return settings{
		"nodes_treeids": zeros, "nodes_nodeids": inOrder(n), "nodes_featureids": zeros, "nodes_modes": modes, "nodes_values": make([]float32, n),
		"nodes_truenodeids": inOrder(n + 1)[1:], "nodes_falsenodeids": inOrder(n + 1)[1:], "target_nodeids": []int{n - 1},
	}
}

func TestWorkOfTreeCoversLongestPath(t *testing.T) {
	t.Parallel()
	const nodes = 50_000
	p, err := planChanged(t, "TreeEnsembleRegressor", chainOfBranches(nodes))
	if err != nil {
		t.Fatal(err)
	}
	if p.Work < nodes || len(p.Bytes) > 21*nodes {
		t.Errorf("the plan has the work %d and %d bytes for %d nodes", p.Work, len(p.Bytes), nodes)
	}
}

// damaged returns an attribute in which one element or the length is changed, or another value.
func (c *chooser) damaged(v any) any {
	numbers := []int{0, 1, 2, 3, 4, 5, -1, math.MaxInt32, math.MaxInt, math.MinInt}
	switch v := v.(type) {
	case int:
		return numbers[c.of(len(numbers))]
	case []int:
		if c.of(8) > 0 {
			v = slices.Clone(v)
			v[c.of(len(v))] = numbers[c.of(len(numbers))]
			return v
		}
	case []float32:
		if c.of(4) > 0 {
			return make([]float32, c.of(7))
		}
	}
	if c.of(2) == 0 {
		return c.tensor()
	}
	return c.setting()
}

// FuzzModelsOfTables checks that damaged attributes give a plan or an *Error.
func FuzzModelsOfTables(f *testing.F) {
	all := slices.Sorted(maps.Keys(validModels))
	for i := range all {
		f.Add([]byte{byte(i), 1, byte(i), 3, 5, 7, 2, 4, 6})
	}
	f.Fuzz(func(t *testing.T, choices []byte) {
		c := chooser(choices)
		op, changes := all[c.of(len(all))], settings{}
		names := strings.Fields(operators["ai.onnx.ml:"+op].attributes)
		for range 1 + c.of(3) {
			name := names[c.of(len(names))]
			changes[name] = c.damaged(validModels[op][name])
		}
		if _, err := planChanged(t, op, changes); err != nil && !errors.As(err, new(*Error)) {
			t.Fatalf("untyped error: %v", err)
		}
	})
}
