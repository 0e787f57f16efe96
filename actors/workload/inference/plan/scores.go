package plan

import (
	"slices"
	"strconv"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// postTransforms lists the functions that a model can apply to its scores, as onnxruntime numbers
// them in TreeEnsemble. The specification has LOGISTIC and SOFTMAX the other way round.
var postTransforms = []string{"NONE", "LOGISTIC", "SOFTMAX", "SOFTMAX_ZERO", "PROBIT"}

// A binary classifier may compute only the score s of its second class. The completion specifies
// the score of the first; see write_scores in c/ml.c.
const (
	allScores  = iota
	complement // 1 - s
	negation   // -s
)

// scoreWork is the work of transforming one score.
const scoreWork = 4

func (c *call) postTransform(completion int) int {
	transform := c.choice("post_transform", postTransforms...)
	if completion != allScores && postTransforms[transform] == "PROBIT" {
		fail("post_transform PROBIT is not supported for a classifier with two classes")
	}
	return transform
}

// classLabels returns the labels of a classifier.
func (c *call) classLabels(integerAttribute string) *value {
	labels := c.requiredList(integerAttribute, "classlabels_strings")
	if labels.kind != onnx.Int64 && labels.kind != onnx.String {
		fail("the class labels have the type %s, but must be integers or strings", labels.kind)
	}
	return labels
}

// predict emits a step whose results are a matrix of scores and, if there are labels, the label of
// each row. It returns them in the order of the operators' outputs.
func (c *call) predict(op generalOp, scores result, labels *value, in []*value, parameters ...int) []*value {
	results := []result{scores}
	if labels != nil {
		results = append(results, result{kind: labels.kind, dims: scores.dims[:1]})
	}
	out := c.generalAll(op, results, in, parameters...)
	c.addGeneralWork(scoreWork * size(scores.dims))
	slices.Reverse(out)
	return out
}

func matrixResult(kind onnx.Type, rows, columns int) result {
	return result{kind: kind, dims: []int{rows, columns}}
}

// affine applies the attribute coefficients, which has a row for each intercept, to the rows of x.
func (c *call) affine(x, intercepts *value) *value {
	n, features, all := intercepts.dims[0], x.dims[1], c.floats("coefficients")
	if len(all) != n*features {
		fail("the model has %d coefficients, but %d features and %d scores need %d", len(all), features, n, n*features)
	}
	weights := transposed(floatConstant(all, n, features))
	if features > maxTerms {
		return c.generalBinary("Add", c.generalMatMul(x, weights), intercepts)
	}
	return c.binary("Add", c.product(x, weights), intercepts)
}

// linearScores returns the outputs of a linear model. The labels are nil for a regressor.
func (c *call) linearScores(raw, labels *value, completion int) []*value {
	scores := matrixResult(onnx.Float32, raw.dims[0], raw.dims[1])
	if completion != allScores {
		scores.dims[1] = 2
	}
	out := c.predict(opLinearScores, scores, labels, []*value{raw, labels}, c.postTransform(completion), completion)
	c.reserveScratch(8 * (raw.dims[1] + 1))
	return out
}

func (c *call) linearClassifier() []*value {
	labels := c.classLabels("classlabels_ints")
	classes, completion := labels.dims[0], allScores
	if classes < 2 {
		fail("the classifier has one class, but needs at least two")
	}
	if classes == 2 && len(c.floats("intercepts")) == 1 {
		classes, completion = 1, complement
	}
	return c.linearScores(c.affine(c.featureMatrix(0, onnx.Float32), c.floatList("intercepts", classes)), labels, completion)
}

func (c *call) linearRegressor() *value {
	targets := c.int("targets", 1)
	if n := len(c.floats("coefficients")); targets < 1 || targets > n {
		fail("the model cannot have %d targets with %d coefficients", targets, n)
	}
	intercepts := c.floatList("intercepts", targets, 0)
	if intercepts.dims[0] == 0 {
		intercepts = floatConstant(make([]float32, targets), targets)
	}
	return c.linearScores(c.affine(c.featureMatrix(0, onnx.Float32), intercepts), nil, allScores)[0]
}

// zipMap attaches the class labels to a matrix of scores; see Port.Keys.
func (c *call) zipMap() *value {
	labels, x := c.classLabels("classlabels_int64s"), *c.featureMatrix(0, onnx.Float32)
	if labels.dims[0] != x.dims[1] {
		fail("there are %d class labels for %d scores", labels.dims[0], x.dims[1])
	}
	x.keys = make([]string, labels.dims[0])
	seen := map[int64]bool{}
	for i, n := range labels.allInts() {
		if x.keys[i] = strconv.FormatInt(n, 10); labels.kind == onnx.String {
			x.keys[i] = c.strings.all[n]
		}
		if seen[n] {
			fail("the class label %q occurs twice", x.keys[i])
		}
		seen[n] = true
	}
	return &x
}
