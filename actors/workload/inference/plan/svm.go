package plan

import "github.com/shardy-network/orchestrator/actors/workload/inference/onnx"

// kernelFunction is a function of two rows of features, numbered as in c/svm.c.
type kernelFunction int

const (
	linearKernel kernelFunction = iota
	polynomialKernel
	sigmoidKernel
	rbfKernel
	squaredDistance
	euclideanDistance
)

// couplingRounds limits the iterations that turn pairwise probabilities into those of the classes.
const couplingRounds = 100

// kernelValues computes the function for each row of x with each row of y.
func (c *call) kernelValues(f kernelFunction, x, y *value) *value {
	settings := c.floatList("kernel_params", 3, 0)
	if settings.dims[0] == 0 {
		settings = floatConstant(make([]float32, 3), 3)
	}
	out := c.general(opKernelValues, matrixResult(x.kind, x.dims[0], y.dims[0]), []*value{x, y, settings}, int(f))
	const featuresPerWork = 8 // in float32; the step uses SIMD only for that type
	perValue := scoreWork + x.dims[1]/featuresPerWork
	if x.kind == onnx.Float64 {
		perValue += x.dims[1] / 4
	}
	c.addGeneralWork(size(out.dims) * perValue)
	return out
}

// supportVectorValues applies the kernel of a support vector machine with n vectors to the input.
func (c *call) supportVectorValues(n int) *value {
	x, vectors := c.featureMatrix(0, onnx.Float32), c.floats("support_vectors")
	if n < 1 || n > len(vectors) || len(vectors) != n*x.dims[1] {
		fail("attribute support_vectors has %d values, which does not match %d vectors of %d features", len(vectors), n, x.dims[1])
	}
	f := kernelFunction(c.choice("kernel_type", "LINEAR", "POLY", "SIGMOID", "RBF"))
	return c.kernelValues(f, x, floatConstant(vectors, n, x.dims[1]))
}

func (c *call) svmRegressor() *value {
	c.choice("post_transform", "NONE")
	var x *value
	if n := c.int("n_supports", 0); n != 0 {
		x = c.supportVectorValues(n)
	} else {
		x = c.featureMatrix(0, onnx.Float32)
	}
	score := c.affine(x, c.floatList("rho", 1))
	if c.int("one_class", 0) == 0 {
		return score
	}
	return c.selected(c.binary("Greater", score, scalar(0)), scalar(1), scalar(-1), score.dims)
}

func (c *call) svmClassifier() []*value {
	labels := c.classLabels("classlabels_ints")
	classes := labels.dims[0]
	bounds := []int64{0} // The vectors of class i are those from bounds[i] to bounds[i+1].
	for i, n := range c.intList("vectors_per_class", classes, 0) {
		if n < 0 || n > maxSize {
			fail("a class cannot have %d support vectors", n)
		}
		bounds = append(bounds, bounds[i]+n)
	}
	vectors := clampInt(bounds[len(bounds)-1])
	if classes < 2 || classes == 2 && vectors == 0 {
		fail("a classifier with %d classes and %d support vectors is not supported", classes, vectors)
	}
	if vectors == 0 {
		intercepts := c.floatList("rho", 1).broadcastTo([]int{classes})
		return c.linearScores(c.affine(c.featureMatrix(0, onnx.Float32), intercepts), labels, allScores)
	}
	x, pairs := c.supportVectorValues(vectors), size([]int{classes, classes - 1})/2
	in := []*value{x, c.floatList("coefficients", (classes-1)*vectors), intConstant(bounds, len(bounds)), c.floatList("rho", pairs), labels}
	scores, completion, work := pairs, allScores, (classes-1)*vectors/4+scoreWork*pairs
	switch {
	case len(c.floats("prob_a"))+len(c.floats("prob_b")) > 0:
		in = append(in, c.floatList("prob_a", pairs), c.floatList("prob_b", pairs))
		scores, work = classes, work+couplingRounds*classes*(classes+2)
	case classes == 2 && c.text("post_transform", "NONE") == "NONE":
		scores, completion = 2, negation
	case classes == 2:
		scores, completion = 2, complement
	}
	out := c.predict(opPairwiseVote, matrixResult(onnx.Float32, x.dims[0], scores), labels, in, scores, c.postTransform(completion), completion)
	c.addGeneralWork(x.dims[0] * work)
	c.reserveScratch(8 * (2*classes + 1) * classes)
	return out
}

// distances lowers CDist.
func (c *call) distances() *value {
	requireSameType(c.arg(0), c.arg(1))
	x, y := c.featureMatrix(0, precision(c.arg(0))), c.featureMatrix(1, precision(c.arg(0)))
	if x.dims[1] != y.dims[1] {
		fail("shapes %v and %v are incompatible", x.dims, y.dims)
	}
	return c.kernelValues(squaredDistance+kernelFunction(c.choice("metric", "sqeuclidean", "euclidean")), x, y)
}
