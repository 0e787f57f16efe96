package plan

import (
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// The operators of the domain ai.onnx.ml hold a trained model in their attributes. Their
// specification leaves much open, especially for two classes, so they follow onnxruntime, against
// which the exporters are tested.

// The general steps in c/ml.c, c/trees.c and c/svm.c.
const (
	opTreeEnsemble generalOp = 3<<8 + iota
	opLinearScores
	opKernelValues
	opPairwiseVote
	opNormalizeRows
	opBinarize
	opLookUp
	opEncodeOneHot
)

func addMachineLearningOperators() {
	const (
		nodes = `nodes_falsenodeids nodes_featureids nodes_hitrates nodes_missing_value_tracks_true nodes_modes nodes_truenodeids post_transform `
		trees = nodes + `base_values base_values_as_tensor nodes_hitrates_as_tensor nodes_nodeids nodes_treeids nodes_values nodes_values_as_tensor `
		svm   = `coefficients kernel_params kernel_type post_transform rho support_vectors `
	)
	for name, o := range map[string]operator{
		"TreeEnsembleClassifier": {(*call).treeClassifier, 1, 1, trees + `class_ids class_nodeids class_treeids class_weights class_weights_as_tensor
			classlabels_int64s classlabels_strings`},
		"TreeEnsembleRegressor": {one((*call).treeRegressor), 1, 1, trees + `aggregate_function n_targets target_ids target_nodeids target_treeids
			target_weights target_weights_as_tensor`},
		"TreeEnsemble": {one((*call).treeEnsemble), 1, 1, nodes + `aggregate_function leaf_targetids leaf_weights membership_values n_targets
			nodes_falseleafs nodes_splits nodes_trueleafs tree_roots`},
		"LinearClassifier": {(*call).linearClassifier, 1, 1, "classlabels_ints classlabels_strings coefficients intercepts multi_class post_transform"},
		"LinearRegressor":  {one((*call).linearRegressor), 1, 1, "coefficients intercepts post_transform targets"},
		"SVMClassifier":    {(*call).svmClassifier, 1, 1, svm + "classlabels_ints classlabels_strings prob_a prob_b vectors_per_class"},
		"SVMRegressor":     {one((*call).svmRegressor), 1, 1, svm + "n_supports one_class"},

		"Scaler":                {one((*call).scaler), 1, 1, "offset scale"},
		"Normalizer":            {one((*call).normalizer), 1, 1, "norm"},
		"Imputer":               {one((*call).imputer), 1, 1, "imputed_value_floats imputed_value_int64s replaced_value_float replaced_value_int64"},
		"Binarizer":             {one((*call).binarizer), 1, 1, "threshold"},
		"ArrayFeatureExtractor": {one((*call).arrayFeatureExtractor), 2, 2, ""},
		"FeatureVectorizer":     {one((*call).featureVectorizer), 1, maxInputs, "inputdimensions"},

		"OneHotEncoder":  {one((*call).oneHotEncoder), 1, 1, "cats_int64s cats_strings zeros"},
		"CategoryMapper": {one((*call).categoryMapper), 1, 1, "cats_int64s cats_strings default_int64 default_string"},
		"LabelEncoder": {one((*call).labelEncoder), 1, 1, `classes_strings default_float default_int64 default_string default_tensor
			keys_floats keys_int64s keys_strings keys_tensor values_floats values_int64s values_strings values_tensor`},
		"ZipMap": {one((*call).zipMap), 1, 1, "classlabels_int64s classlabels_strings"},
	} {
		generalOnly("ai.onnx.ml:"+name, o)
	}
	generalOnly("com.microsoft:CDist", operator{one((*call).distances), 2, 2, "metric"})
}

// features returns input i, which must be numbers in a fixed shape with at least one axis.
func (c *call) features(i int) *value {
	x := c.numbers(i)
	requireFixedShapes(x)
	if x.rank() == 0 || size(x.dims) == 0 {
		fail("input %d has the shape %v, but must have rows of features", i+1, x.dims)
	}
	return x
}

// featureMatrix returns input i as a matrix of the given type. A vector is a single row.
func (c *call) featureMatrix(i int, kind onnx.Type) *value {
	x := c.features(i)
	if x.rank() > 2 {
		fail("input %d has the shape %v, but must have one or two axes", i+1, x.dims)
	}
	if x.rank() == 1 {
		x = c.withFirstAxis(x)
	}
	return c.converted(x, kind)
}

// precision returns the type in which a model computes with the features x.
func precision(x *value) onnx.Type {
	if x.kind == onnx.Float64 {
		return onnx.Float64
	}
	return onnx.Float32
}

// list returns whichever of the named attributes is present and not empty, as a constant with one
// axis. The attribute may be a list or a tensor. It returns nil if there is none.
func (c *call) list(names ...string) (found *value) {
	for _, name := range names {
		var v *value
		switch a := c.node.Attributes[name]; {
		case a == nil:
			continue
		case a.Kind == onnx.Floats:
			v = floatConstant(a.Floats, len(a.Floats))
		case a.Kind == onnx.Ints:
			v = intConstant(a.Ints, len(a.Ints))
		case a.Kind == onnx.Texts:
			v = c.strings.constant(a.Texts, len(a.Texts))
		case a.Kind == onnx.Weight && a.Tensor != nil:
			v = c.decodeWeight("", a.Tensor)
			v = c.reshaped(v, []int{size(v.dims)})
		default:
			fail("attribute %s has the wrong type", name)
		}
		if v.dims[0] == 0 {
			continue
		}
		if found != nil {
			fail("only one of the attributes %s may be set", strings.Join(names, ", "))
		}
		found = v
	}
	return found
}

// requiredList is like list, but fails if there is no such attribute.
func (c *call) requiredList(names ...string) *value {
	v := c.list(names...)
	if v == nil {
		fail("attribute %s is missing or empty", strings.Join(names, " or "))
	}
	return v
}

// realList is like list, for numbers of any type.
func (c *call) realList(names ...string) []float64 {
	v := c.list(names...)
	if v == nil {
		return nil
	}
	if v.kind == onnx.String {
		fail("attribute %s has the wrong type", names[0])
	}
	return v.allDoubles()
}

// floatList returns a list attribute that has one of the given lengths, as a float32 constant.
func (c *call) floatList(name string, lengths ...int) *value {
	all := c.floats(name)
	requireLength(name, len(all), lengths...)
	return floatConstant(all, len(all))
}

func (c *call) floats(name string) []float32 {
	if a := c.attribute(name, onnx.Floats); a != nil {
		return a.Floats
	}
	return nil
}

// intList returns a list attribute that has one of the given lengths, or any length if none is
// given. The caller must not modify it.
func (c *call) intList(name string, lengths ...int) (all []int64) {
	if a := c.attribute(name, onnx.Ints); a != nil {
		all = a.Ints
	}
	requireLength(name, len(all), lengths...)
	return all
}

func requireLength(name string, n int, allowed ...int) {
	if len(allowed) > 0 && !slices.Contains(allowed, n) {
		fail("attribute %s has %d values, want %d", name, n, allowed[0])
	}
}
