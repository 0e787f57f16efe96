package inference

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
)

func mlNode(op, out string, attributes ...any) onnxtest.Node {
	return node("ai.onnx.ml:"+op, "x", out, attributes...)
}

// predict runs a node of ai.onnx.ml on a slice of features, in rows of the given length. It returns
// the elements of each output as text, with four significant digits.
func predict(t *testing.T, r *Runner, n onnxtest.Node, columns int, x any) (string, error) {
	t.Helper()
	kind, count := onnx.Float32, 0
	switch x := x.(type) {
	case []float32:
		count = len(x)
	case []float64:
		kind, count = onnx.Float64, len(x)
	case []int64:
		kind, count = onnx.Int64, len(x)
	case []string:
		kind, count = onnx.String, len(x)
	}
	g := onnxtest.Graph{
		Opsets: map[string]int64{"ai.onnx.ml": 4}, Inputs: infertest.Ports{onnxtest.Typed("x", kind, count/columns, columns)},
		Nodes: infertest.Nodes{n}, Weights: infertest.Weights{"indices": onnxtest.Ints(2, 0)},
	}
	for name := range strings.FieldsSeq(n.Out) {
		g.Outputs = append(g.Outputs, onnxtest.In(name))
	}
	plans, err := planStages(t, r, g, 1)
	if err != nil {
		return "", err
	}
	if texts, ok := x.([]string); ok {
		var numbers []int64
		for _, s := range texts {
			numbers = append(numbers, int64(slices.Index(plans[0].Inputs[0].Strings, s)))
		}
		x = numbers
	}
	data, err := r.Run(t.Context(), plans[0], littleEndian(x))
	if err != nil {
		return "", err
	}
	return formatOutputs(plans[0].Outputs, data), nil
}

func formatOutputs(ports []plan.Port, data []byte) string {
	var all []string
	for _, p := range ports {
		all = append(all, p.Keys...)
		for range p.Count() {
			switch v := decodeNumber(p, data); {
			case p.Type == onnx.String:
				all = append(all, p.Strings[v.(int64)])
			case p.Encoding == plan.Int64:
				all = append(all, fmt.Sprint(v))
			default:
				all = append(all, fmt.Sprintf("%.4g", v))
			}
			data = data[p.Encoding.Bytes():]
		}
	}
	return strings.Join(all, " ")
}

// stump returns one tree that compares its only feature with 1. Its leaves have the given weights
// if the test is true and false. Later attributes replace earlier ones.
func stump(op, out string, yes, no float32, attributes ...any) onnxtest.Node {
	prefix := map[string]string{"TreeEnsembleClassifier": "class", "TreeEnsembleRegressor": "target"}[op]
	n := mlNode(op, out,
		"nodes_treeids", []int{0, 0, 0}, "nodes_nodeids", []int{0, 1, 2}, "nodes_featureids", []int{0, 0, 0}, "nodes_values", []float32{1, 0, 0},
		"nodes_modes", []string{"BRANCH_LEQ", "LEAF", "LEAF"}, "nodes_truenodeids", []int{1, 0, 0}, "nodes_falsenodeids", []int{2, 0, 0},
		prefix+"_treeids", []int{0, 0}, prefix+"_nodeids", []int{1, 2}, prefix+"_ids", []int{0, 0}, prefix+"_weights", []float32{yes, no})
	maps.Copy(n.Attributes, mlNode(op, out, attributes...).Attributes)
	return n
}

func TestTreeBranches(t *testing.T) {
	t.Parallel()
	var r Runner
	defer r.Close()
	for mode, want := range map[string]string{"LEQ": "1 1 0", "LT": "1 0 0", "GTE": "0 1 1", "GT": "0 0 1", "EQ": "0 1 0", "NEQ": "1 0 1"} {
		for missingIsTrue := range 2 {
			n := stump("TreeEnsembleRegressor", "y", 1, 0, "n_targets", 1,
				"nodes_modes", []string{"BRANCH_" + mode, "LEAF", "LEAF"}, "nodes_missing_value_tracks_true", []int{missingIsTrue, 0, 0})
			forMissing := " 0"
			if missingIsTrue == 1 || mode == "NEQ" {
				forMissing = " 1"
			}
			if got, err := predict(t, &r, n, 1, []float32{0, 1, 2, float32(math.NaN())}); got != want+forMissing {
				t.Errorf("%s, missing values %d: got %q, %v, want %q", mode, missingIsTrue, got, err, want+forMissing)
			}
		}
	}
}

func TestModelsOfTables(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var r Runner
	defer r.Close()
	type (
		floats = []float32
		ints   = []int
		texts  = []string
	)
	const classifier, both = "TreeEnsembleClassifier", "label scores"
	nan, ln3 := float32(math.NaN()), float32(math.Log(3))
	// The first tree gives 1 for the values 3 and 5, and otherwise 2. The second always gives 4.
	sets := func(aggregate int) onnxtest.Node {
		return mlNode("TreeEnsemble", "y", "n_targets", 1, "aggregate_function", aggregate, "tree_roots", ints{0, 1},
			"nodes_modes", onnxtest.Ints(6, 0), "nodes_featureids", ints{0, 0}, "nodes_splits", onnxtest.Floats(ints{2}, 0, 0),
			"nodes_truenodeids", ints{0, 2}, "nodes_trueleafs", ints{1, 1}, "nodes_falsenodeids", ints{1, 2}, "nodes_falseleafs", ints{1, 1},
			"membership_values", onnxtest.Floats(ints{3}, 3, 5, nan), "leaf_targetids", ints{0, 0, 0}, "leaf_weights", onnxtest.Floats(ints{3}, 1, 2, 4))
	}
	// The decision function is x, and it is positive for the first class.
	svm := []any{"classlabels_ints", ints{7, 8}, "vectors_per_class", ints{1, 1}, "support_vectors", floats{2, 1}, "coefficients", floats{1, -1}, "rho", floats{0}}
	oneVector := func(attributes ...any) onnxtest.Node {
		return mlNode("SVMRegressor", "y", append(attributes, "n_supports", 1, "support_vectors", floats{1, 1, 1, 1, 1}, "coefficients", floats{2}, "rho", floats{-1})...)
	}
	for name, c := range map[string]struct {
		node    onnxtest.Node
		columns int
		x       any
		want    string
	}{
		"probabilities of the second class": {stump(classifier, both, 0.5, 0.75, "classlabels_strings", texts{"no", "yes"}), 1, floats{0, 2}, "no yes 0.5 0.5 0.25 0.75"},
		"margins with a base value": {
			stump(classifier, both, -2*ln3, 0, "classlabels_int64s", ints{3, 7}, "base_values", floats{ln3}, "post_transform", "LOGISTIC"),
			1,
			floats{0, 2},
			"3 7 0.75 0.25 0.25 0.75",
		},
		"three classes": {
			stump(classifier, both, ln3, ln3, "classlabels_int64s", ints{4, 5, 6}, "class_ids", ints{2, 1}, "post_transform", "SOFTMAX"),
			1,
			floats{0, 2},
			"6 5 0.2 0.2 0.6 0.2 0.6 0.2",
		},
		"float64 threshold": {
			stump("TreeEnsembleRegressor", "y", 1, 2, "n_targets", 1, "nodes_values", floats{}, "nodes_values_as_tensor", onnxtest.Float64s(ints{3}, 1+2e-12, 0, 0)),
			1,
			[]float64{1 + 1e-12, 1 + 3e-12},
			"1 2",
		},
		"average of trees": {sets(0), 1, floats{3, 4, 5, nan}, "2.5 3 2.5 3"},
		"sum of trees":     {sets(1), 1, floats{3, 4}, "5 6"},
		"minimum of trees": {sets(2), 1, floats{3, 4}, "1 2"},
		"maximum of trees": {sets(3), 1, floats{3, 4}, "4 4"},

		"logistic regression": {
			mlNode("LinearClassifier", both, "classlabels_strings", texts{"a", "b"}, "coefficients", floats{1, 0, 0, 1}, "intercepts", floats{0, ln3}, "post_transform", "LOGISTIC"),
			2,
			[]int64{0, 0},
			"b 0.5 0.75",
		},
		"linear regression":      {mlNode("LinearRegressor", "y", "targets", 2, "coefficients", floats{1, 2, 3, 4}, "intercepts", floats{10, 20}), 2, floats{1, -2}, "7 15"},
		"SVM decisions":          {mlNode("SVMClassifier", both, svm...), 1, floats{3, -2}, "7 8 -3 3 2 -2"},
		"SVM with an even split": {mlNode("SVMClassifier", both, append(svm, "prob_a", floats{-1}, "prob_b", floats{3})...), 1, floats{3}, "7 0.5 0.5"},
		"polynomial kernel":      {oneVector("kernel_type", "POLY", "kernel_params", floats{0.5, 1, 2}), 5, floats{1, 0, 0, 1, 2}, "17"},
		"RBF kernel":             {oneVector("kernel_type", "RBF", "kernel_params", floats{ln3, 0, 0}), 5, floats{2, 1, 1, 1, 0}, "-0.7778"},
		"one-class SVM":          {oneVector("one_class", 1), 5, floats{1, 0, 0, 0, 0, 0, 0, 0, 0, 0}, "1 -1"},

		"Scaler":            {mlNode("Scaler", "y", "offset", floats{1, 2}, "scale", floats{10, 100}), 2, floats{2, 1}, "10 -100"},
		"Scaler in float64": {mlNode("Scaler", "y", "offset", floats{1}, "scale", floats{1e12}), 1, []float64{1 + 2e-12}, "2"},
		"Normalizer":        {mlNode("Normalizer", "y", "norm", "L2"), 2, floats{3, -4, 0, 0}, "0.6 -0.8 0 0"},
		"Binarizer":         {mlNode("Binarizer", "y", "threshold", float32(1)), 2, floats{1, 2}, "0 1"},
		"Imputer":           {mlNode("Imputer", "y", "imputed_value_floats", floats{7, 8}, "replaced_value_float", nan), 2, floats{nan, 1, 2, nan}, "7 1 2 8"},
		"OneHotEncoder":     {mlNode("OneHotEncoder", "y", "cats_strings", texts{"b", "a"}), 1, texts{"a", "new", "b"}, "0 1 0 0 1 0"},
		"LabelEncoder":      {mlNode("LabelEncoder", "y", "keys_floats", floats{nan, 0}, "values_strings", texts{"none", "zero"}), 1, floats{0, -nan, 1}, "zero none _Unused"},
		"old LabelEncoder":  {mlNode("LabelEncoder", "y", "classes_strings", texts{"b", "a"}), 1, texts{"a", "new"}, "1 -1"},
		"CategoryMapper":    {mlNode("CategoryMapper", "y", "cats_strings", texts{"a", "b"}, "cats_int64s", []int64{1 << 60, 1<<60 + 1}), 1, []int64{1<<60 + 1}, "b"},
		"FeatureVectorizer": {mlNode("FeatureVectorizer", "y", "inputdimensions", ints{3}), 2, []int64{1, 2, 3, 4}, "1 2 0 3 4 0"},
		"feature selection": {node("ai.onnx.ml:ArrayFeatureExtractor", "x indices", "y"), 3, floats{1, 2, 3}, "3 1"},
		"ZipMap":            {mlNode("ZipMap", "y", "classlabels_int64s", ints{-4, 9}), 2, floats{0.25, 0.75}, "-4 9 0.25 0.75"},
		"CDist":             {node("com.microsoft:CDist", "x x", "y", "metric", "euclidean"), 2, floats{0, 0, 3, 4}, "0 5 5 0"},
	} {
		if got, err := predict(t, &r, c.node, c.columns, c.x); got != c.want {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, c.want)
		}
	}
	_, err := predict(t, &r, mlNode("OneHotEncoder", "y", "cats_strings", texts{"a"}, "zeros", 0), 1, texts{"new"})
	if !errors.As(err, new(*SampleError)) {
		t.Errorf("an unknown category gave the error %v, want a failed sample", err)
	}
}

// The body is the one that skl2onnx exports for nearest neighbours.
func TestScanOverTrainingRowsIsNotUnrolled(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var r Runner
	defer r.Close()
	const rows = 20_000
	training, want := make([]float32, 2*rows), make([]float32, rows)
	for i := range rows {
		training[2*i], want[i] = float32(i%100), float32((i%100-3)*(i%100-3)+4*4)
	}
	body := onnxtest.Graph{
		Inputs: infertest.Ports{onnxtest.In("sample"), onnxtest.In("row")}, Outputs: infertest.Ports{onnxtest.In("same"), onnxtest.In("distance")},
		Nodes: infertest.Nodes{
			node("Identity", "sample", "same"), node("Sub", "sample row", "difference"), node("ReduceSumSquare", "difference axes", "distance", "keepdims", 0),
		},
	}
	got, err := operatorTest{
		dims: []any{1, 2}, x: []float32{3, 4}, nodes: infertest.Nodes{node("Scan", "x training", "last y", "body", body, "num_scan_inputs", 1)},
		weights: infertest.Weights{"training": onnxtest.Floats([]int{rows, 2}, training...), "axes": onnxtest.Ints(1)},
	}.run(t, &r)
	if !slices.Equal(got, littleEndian(want)) {
		t.Errorf("the distances are wrong (error: %v)", err)
	}
}
